//! The kill matrix of the commands that change members: each step meets a fault, and the same command, run again, finishes the job.
//!
//! One run gives each step one of five faults. `scripts/matrix` runs the five turns that give it all, and adds the steps at an
//! apiserver, which take minutes.

mod apiserver;
mod stage;

use std::fs;

use etcdha_testbed::Host;

use crate::cluster_recover::etcd_flag;
use crate::member_add::run::Run;
use crate::member_remove::is_retired;
use crate::support::PATIENCE;
use stage::Stage;

const ALL: [&str; 5] = ["m1", "m2", "m3", "m4", "m5"];

fn lose_disk(host: &Host) {
    host.kill_all();
    fs::remove_dir_all(host.path("/var/lib/etcd/member")).unwrap();
    host.remove_manifest("etcd.yaml").unwrap();
    host.start().unwrap();
}

fn kill_at(stage: &Stage, line: &str, step: &str) {
    let words: Vec<_> = line.split(' ').collect();
    let mut run = Run::of(stage.cluster.etcdha(&words), PATIENCE);
    run.wait_for(false, &[step]);
    run.kill();
}

#[tokio::test(flavor = "multi_thread")]
async fn members_join_move_and_are_replaced_whatever_fails() {
    let mut stage = Stage::new(3).await;
    let closed =
        stage
            .cluster
            .host("m5")
            .run(&["sh", "-c", "echo 0 >/proc/sys/net/ipv4/ip_forward"]);
    assert!(closed.unwrap().status.success());
    stage.strike("node prepare m5", "m5", &["kernel settings", "ip_forward"]);
    let again = stage
        .cluster
        .run_expecting(0, &["node", "prepare", "m5", "--yes"]);
    assert!(again.stderr.contains("Nothing to do"), "{again:?}");
    stage.strike("node clean m5", "m5", &["sysctl.d", "ip_forward"]);
    let forwards = stage
        .cluster
        .host("m5")
        .run(&["cat", "/proc/sys/net/ipv4/ip_forward"]);
    assert_eq!(forwards.unwrap().stdout.trim(), "0");

    kill_at(&stage, "member add m4 --yes", "wait until started");
    stage.strike("member promote m4", "m4", &["promote"]);
    stage.strike("cluster grow --to=5", "m5", &["add learner", "promote"]);
    stage.prove(&ALL).await;

    let address = stage.cluster.host("m4").add_address().unwrap();
    let steps = [
        "certificates",
        "etcd.yaml",
        "tell the members",
        "cluster file",
    ];
    stage.strike(
        &format!("member update m4 --address={address}"),
        "m4",
        &steps,
    );
    stage.prove(&ALL).await;
    let members = stage.cluster.members();
    assert_eq!(members[3]["peerUrls"][0], format!("https://{address}:2380"));
    let file = fs::read_to_string(stage.cluster.dir.join("etcdha.yaml")).unwrap();
    assert!(file.contains(&format!("address: {address}\n")), "{file}");

    stage.broken.push(members[2]["id"].clone());
    lose_disk(stage.cluster.host("m3"));
    stage.strike("member replace m3", "m3", &["remove member", "promote"]);
    stage.prove(&ALL).await;
    assert_ne!(stage.cluster.members()[2]["id"], members[2]["id"]);
    if stage::turn().is_some() {
        apiserver::play(&mut stage).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_leave_and_a_lost_cluster_is_recovered_whatever_fails() {
    let mut stage = Stage::new(5).await;
    let cluster = &stage.cluster;
    let lead = |name| cluster.run_expecting(0, &["member", "move-leader", name, "--yes"]);
    lead("m1");
    stage.strike("member move-leader m2", "m2", &["move leadership"]);
    stage.working();
    lead("m2");
    kill_at(&stage, "member remove m2 --yes", "move leadership");
    assert_eq!(cluster.members()[1]["remark"], "leaving");
    lead("m2");
    let steps = ["move leadership", "remove member", "data aside"];
    stage.strike("member remove m2", "m2", &steps);
    stage.prove(&["m1", "m3", "m4", "m5"]).await;
    is_retired(cluster.host("m2"));
    let refused = cluster.run_expecting(3, &["init", "--from-host", "m2", "--dry-run"]);
    assert!(refused.stderr.contains("[member-removed]"), "{refused:?}");

    stage.strike(
        "member replace m5 --with=m2",
        "m5",
        &["promote", "remove member"],
    );
    stage.prove(&ALL[..4]).await;
    is_retired(cluster.host("m5"));
    lead("m1");
    stage.strike("cluster shrink --to=3", "m4", &steps[1..]);
    let mut left = stage.working();
    left.sort();
    let left: Vec<_> = left.iter().map(String::as_str).collect();
    assert_eq!(left.len(), 3);
    for name in ALL.into_iter().filter(|name| !left.contains(name)) {
        is_retired(cluster.host(name));
    }

    cluster.run_expecting(0, &["member", "add", "m5", "--yes"]);
    cluster.host("m5").kill_all();
    let removed = cluster.run_expecting(0, &["member", "remove", "m5", "--yes"]);
    assert!(
        removed.stdout.contains("etcdha node clean m5"),
        "{removed:?}"
    );
    cluster.host("m5").start().unwrap();
    stage.strike("node clean m5", "m5", &steps[2..]);
    is_retired(cluster.host("m5"));
    let writes = stage.writer.report().acked;
    stage.prove(&left).await;

    stage.has_quorum = false;
    lose_disk(cluster.host(left[1]));
    cluster.host(left[2]).kill_all();
    let recover = format!("cluster recover rescued.db {} --timeout=2s", etcd_flag());
    let refused = cluster.run_expecting(3, &recover.split(' ').collect::<Vec<_>>());
    assert!(
        refused.stderr.contains("[host-not-given-up]"),
        "{refused:?}"
    );
    let recover = format!("{recover} --without={}", left[2]);
    stage.strike(&recover, left[0], &["etcd.yaml", "new data", "HashKV"]);
    cluster.has_all(left[0], &writes).await;
}
