//! The fault matrix of the membership commands: a fault is injected at each step, and running the
//! same command again finishes the job.
//!
//! One run injects one of five faults into each step. Five turns give every step every fault.

mod apiserver;
mod fixture;

use std::fs;

use etcdha_testbed::Host;
use fixture::Fixture;

use crate::cluster_recover::etcd_flag;
use crate::member_add::run::Run;
use crate::member_remove::assert_retired;
use crate::support::TIMEOUT;

const ALL: [&str; 5] = ["m1", "m2", "m3", "m4", "m5"];

fn lose_disk(host: &Host) {
    host.kill_all();
    fs::remove_dir_all(host.path("/var/lib/etcd/member")).unwrap();
    host.remove_manifest("etcd.yaml").unwrap();
    host.start().unwrap();
}

fn kill_at(fixture: &Fixture, line: &str, step: &str) {
    let args: Vec<_> = line.split(' ').collect();
    let mut run = Run::of(fixture.cluster.etcdha(&args), TIMEOUT);
    run.wait_for(false, &[step]);
    run.kill();
}

/// Defines a module with both tests for each turn.
macro_rules! turns {
    ($($name:ident = $turn:literal),*) => {$(
        mod $name {
            #[tokio::test(flavor = "multi_thread")]
            async fn members_join_move_and_are_replaced_whatever_fails() {
                super::join_move_and_replace($turn).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn members_leave_and_a_lost_cluster_is_recovered_whatever_fails() {
                super::leave_and_recover($turn).await;
            }
        }
    )*};
}

turns!(turn_0 = 0, turn_1 = 1, turn_2 = 2, turn_3 = 3, turn_4 = 4);

async fn join_move_and_replace(turn: usize) {
    let mut fixture = Fixture::new(3, turn).await;
    let closed =
        fixture
            .cluster
            .host("m5")
            .run(&["sh", "-c", "echo 0 >/proc/sys/net/ipv4/ip_forward"]);
    assert!(closed.unwrap().status.success());
    fixture.run_with_faults("node prepare m5", "m5", &["kernel settings", "ip_forward"]);
    let again = fixture
        .cluster
        .run_expecting(0, &["node", "prepare", "m5", "--yes"]);
    assert!(again.stderr.contains("Nothing to do"), "{again:?}");
    fixture.run_with_faults("node clean m5", "m5", &["sysctl.d", "ip_forward"]);
    let forwards = fixture
        .cluster
        .host("m5")
        .run(&["cat", "/proc/sys/net/ipv4/ip_forward"]);
    assert_eq!(forwards.unwrap().stdout.trim(), "0");

    kill_at(&fixture, "member add m4 --yes", "wait until started");
    fixture.cluster.run_expecting(0, &["abandon", "--yes"]);
    fixture.run_with_faults("member promote m4", "m4", &["promote"]);
    let steps = ["add learner", "promote", "state: existing"];
    fixture.run_with_faults("member add m5", "m5", &steps);
    fixture.verify(&ALL).await;
    fixture.cluster.wait_healthy();

    let address = fixture.cluster.host("m4").add_address().unwrap();
    let steps = [
        "certificates",
        "etcd.yaml",
        "tell the members",
        "cluster file",
    ];
    fixture.run_with_faults(
        &format!("member update m4 --address={address}"),
        "m4",
        &steps,
    );
    fixture.verify(&ALL).await;
    let members = fixture.cluster.members();
    assert_eq!(members[3]["peerUrls"][0], format!("https://{address}:2380"));
    let file = fs::read_to_string(fixture.cluster.dir.join("etcdha.yaml")).unwrap();
    assert!(file.contains(&format!("address: {address}\n")), "{file}");

    fixture.broken.push(members[2]["id"].clone());
    lose_disk(fixture.cluster.host("m3"));
    fixture.run_with_faults("member replace m3", "m3", &["remove member", "promote"]);
    fixture.verify(&ALL).await;
    assert_ne!(fixture.cluster.members()[2]["id"], members[2]["id"]);
    apiserver::run(&mut fixture).await;
}

async fn leave_and_recover(turn: usize) {
    let mut fixture = Fixture::new(5, turn).await;
    let cluster = &fixture.cluster;
    let lead = |name| cluster.run_expecting(0, &["member", "move-leader", name, "--yes"]);
    cluster.run_expecting(0, &["member", "add", "m1", "--yes"]);
    lead("m1");
    fixture.run_with_faults("member move-leader m2", "m2", &["move leadership"]);
    fixture.healthy_voters();
    lead("m2");
    kill_at(&fixture, "member remove m2 --yes", "move leadership");
    assert_eq!(cluster.members()[1]["remark"], "leaving");
    // The run may have recorded its next step before the kill, which leaves it unfinished.
    cluster.run_expecting(0, &["abandon", "--yes"]);
    lead("m2");
    let steps = ["move leadership", "remove member", "data aside"];
    fixture.run_with_faults("member remove m2", "m2", &steps);
    fixture.verify(&["m1", "m3", "m4", "m5"]).await;
    assert_retired(cluster.host("m2"));
    let refused = cluster.run_expecting(2, &["discover", "m2", "--dry-run"]);
    assert!(
        refused.stderr.contains("no service runs etcd"),
        "{refused:?}"
    );

    fixture.run_with_faults(
        "member replace m5 --with=m2",
        "m5",
        &["promote", "remove member"],
    );
    fixture.verify(&ALL[..4]).await;
    assert_retired(cluster.host("m5"));
    lead("m1");
    fixture.run_with_faults("member remove m4", "m4", &steps[1..]);
    let mut left = fixture.healthy_voters();
    left.sort();
    let left: Vec<_> = left.iter().map(String::as_str).collect();
    assert_eq!(left.len(), 3);
    for name in ALL.into_iter().filter(|name| !left.contains(name)) {
        assert_retired(cluster.host(name));
    }

    cluster.run_expecting(0, &["member", "add", "m5", "--yes"]);
    cluster.host("m5").kill_all();
    let removed = cluster.run_expecting(0, &["member", "remove", "m5", "--yes"]);
    assert!(
        removed.stdout.contains("etcdha node clean m5"),
        "{removed:?}"
    );
    cluster.host("m5").start().unwrap();
    fixture.run_with_faults("node clean m5", "m5", &steps[2..]);
    assert_retired(cluster.host("m5"));
    let writes = fixture.writer.report().acked;
    fixture.verify(&left).await;

    fixture.has_quorum = false;
    lose_disk(cluster.host(left[1]));
    cluster.host(left[2]).kill_all();
    let recover = format!("recover rescued.db {} --timeout=2s", etcd_flag());
    let refused = cluster.run_expecting(3, &recover.split(' ').collect::<Vec<_>>());
    assert!(
        refused.stderr.contains("[host-not-given-up]"),
        "{refused:?}"
    );
    let recover = format!("{recover} --without={}", left[2]);
    fixture.run_with_faults(&recover, left[0], &["etcd.yaml", "new data", "HashKV"]);
    cluster.assert_has_writes(left[0], &writes).await;
}
