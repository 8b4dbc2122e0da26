//! `frontend care`.

use etcdha_testbed::wait;

use super::programs::TLS_SERVER;
use super::stage::Stage;
use crate::support::{BINARY, PATIENCE};

#[test]
fn care_takes_the_dead_out_and_back_repairs_reloads_and_leaves_the_rules() {
    let stage = Stage::with(TLS_SERVER);
    let probe = "probe: {insecure: true}\n";
    let file = stage.file("care", [1, 1, 1], "probe: {ca: /run/not-there-yet.crt}\n");
    let mut care = stage
        .worker()
        .spawn("care", &[BINARY, "frontend", "care", "--config", &file])
        .unwrap();
    let told = |what: &str| {
        wait::until_true(what, PATIENCE, || stage.worker().log("care").contains(what)).unwrap();
    };
    // It sets up what is not there, even where it can't ask anybody for his health.
    stage.wait_in_use(&file, 3);
    told("going on without this, until it can be used: ");
    stage.file("care", [1, 1, 1], probe);
    told("the new declaration is in force");

    // Killed, and back.
    stage.host("m2").kill_all();
    stage.wait_in_use(&file, 2);
    stage.host("m2").start().unwrap();
    let again = stage.serve("m2", TLS_SERVER);
    stage.wait_in_use(&file, 3);

    // Cut off, and back.
    stage.host("m3").cut().unwrap();
    stage.wait_in_use(&file, 2);
    stage.host("m3").heal().unwrap();
    stage.wait_in_use(&file, 3);

    // What somebody deletes comes back.
    stage.nft("delete table inet etcdha");
    stage.wait_in_use(&file, 3);
    told("repaired what somebody changed");

    // All dead: all are tried.
    drop(again);
    for name in ["m1", "m2", "m3"] {
        stage.host(name).kill_all();
    }
    told("no server is ready: trying those that answer, or all where none does");
    stage.wait_in_use(&file, 3);
    stage.host("m1").start().unwrap();
    let back = stage.serve("m1", TLS_SERVER);
    stage.wait_in_use(&file, 1);

    // A broken file changes nothing, a good one does.
    std::fs::write(&file, "kind: Frontend\n").unwrap();
    told("the old one stays");
    stage.file("care", [5, 1, 1], probe);
    wait::until_true("the new weight", PATIENCE, || {
        stage.listed().contains("0x80000005")
    })
    .unwrap();

    care.signal(rustix::process::Signal::TERM);
    assert!(care.wait().unwrap().success());
    assert!(stage.listed().contains("numgen"));

    // Who takes connections and answers nobody passes no check.
    back.signal(rustix::process::Signal::STOP);
    let words = format!("check --config {file} --care off --timeout 1s");
    let checked = stage.front(5, &words).stdout;
    assert!(checked.contains("server-silent"), "{checked}");
}
