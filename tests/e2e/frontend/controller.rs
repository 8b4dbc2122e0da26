//! `frontend run`.

use etcdha_testbed::wait;

use super::fixture::Fixture;
use super::programs::TLS_SERVER;
use crate::support::{TIMEOUT, binary};

#[test]
fn the_controller_tracks_health_repairs_reloads_and_leaves_its_rules_on_exit() {
    let fixture = Fixture::with(TLS_SERVER);
    let probe = "probe: {insecure: true}\n";
    let file = fixture.file("care", [1, 1, 1], "probe: {ca: /run/not-there-yet.crt}\n");
    let mut controller = fixture
        .worker()
        .spawn("care", &[binary(), "frontend", "run", "--config", &file])
        .unwrap();
    let wait_log = |what: &str| {
        wait::until_true(what, TIMEOUT, || {
            fixture.worker().log("care").contains(what)
        })
        .unwrap();
    };
    // It sets up what is missing, even if it can't run any health check.
    fixture.wait_in_use(&file, 3);
    wait_log("going on without this, until it can be used: ");
    fixture.file("care", [1, 1, 1], probe);
    wait_log("the new declaration is in force");

    // Killed, and back.
    fixture.host("m2").kill_all();
    fixture.wait_in_use(&file, 2);
    fixture.host("m2").start().unwrap();
    let again = fixture.serve("m2", TLS_SERVER);
    fixture.wait_in_use(&file, 3);

    // Cut off, and back.
    fixture.host("m3").cut().unwrap();
    fixture.wait_in_use(&file, 2);
    fixture.host("m3").heal().unwrap();
    fixture.wait_in_use(&file, 3);

    // A deleted table is restored.
    fixture.nft("delete table inet etcdha");
    fixture.wait_in_use(&file, 3);
    wait_log("repaired what somebody changed");

    // All dead: all are tried.
    drop(again);
    for name in ["m1", "m2", "m3"] {
        fixture.host(name).kill_all();
    }
    wait_log("no server is ready: trying those that answer, or all where none does");
    fixture.wait_in_use(&file, 3);
    fixture.host("m1").start().unwrap();
    let back = fixture.serve("m1", TLS_SERVER);
    fixture.wait_in_use(&file, 1);

    // A broken file changes nothing, a good one does.
    std::fs::write(&file, "kind: Frontend\n").unwrap();
    wait_log("the old configuration stays");
    fixture.file("care", [5, 1, 1], probe);
    wait::until_true("the new weight", TIMEOUT, || {
        fixture.listed().contains("0x80000005")
    })
    .unwrap();

    controller.signal(rustix::process::Signal::TERM);
    assert!(controller.wait().unwrap().success());
    assert!(fixture.listed().contains("numgen"));

    // A server that accepts connections but never responds fails the check.
    back.signal(rustix::process::Signal::STOP);
    let args = format!("check --config {file} --controller off --timeout 1s");
    let checked = fixture.frontend(5, &args).stdout;
    assert!(checked.contains("server-silent"), "{checked}");
}
