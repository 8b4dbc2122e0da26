//! A command with several phases is one unit, and every operator sees when it is unfinished.

use std::fs::{self, File};
use std::process::Command;

use etcdha_plan::RunResult;
use etcdha_testbed::{EtcdRelease, Output};
use etcdha_workflow::receipts::store::list;

use crate::cluster::Cluster;
use crate::member_add::run::Run;
use crate::operator::expect_code;
use crate::support::TIMEOUT;

const REPLACE: [&str; 4] = ["member", "replace", "m3", "--yes"];

/// A second operator on the same machine, with a state directory of their own.
fn colleague(cluster: &Cluster, arguments: &[&str]) -> Command {
    let mut command = cluster.etcdha(arguments);
    command.env("ETCDHA_STATE_DIR", "colleague");
    command
}

fn as_colleague(cluster: &Cluster, code: i32, arguments: &[&str]) -> Output {
    expect_code(colleague(cluster, arguments), code, arguments)
}

/// What `status` tells the colleague, whatever its exit code.
fn status(cluster: &Cluster) -> String {
    let output = colleague(cluster, &["status"]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    Vec::from_iter(text.split_whitespace()).join(" ")
}

fn lose_disk_of_m3(cluster: &Cluster) {
    let m3 = cluster.host("m3");
    m3.kill_all();
    fs::remove_dir_all(m3.path("/var/lib/etcd/member")).unwrap();
    m3.remove_manifest("etcd.yaml").unwrap();
    m3.start().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_is_one_run_that_anybody_can_finish() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await.by_ssh();
    cluster.run_expecting(0, &["member", "add", "--yes"]);
    an_interrupted_run_blocks_others_until_it_is_resumed(&cluster);
    a_phase_that_is_refused_after_all_can_be_resumed(&cluster);
    an_abandoned_run_blocks_nothing(&cluster);
}

fn an_interrupted_run_blocks_others_until_it_is_resumed(cluster: &Cluster) {
    lose_disk_of_m3(cluster);
    let plan = cluster.run_expecting(0, &["member", "replace", "m3", "--dry-run", "-o", "json"]);
    let plan: serde_json::Value = serde_json::from_str(&plan.stdout).unwrap();
    let steps = plan["steps"].to_string();
    assert!(
        steps.contains("remove-member") && steps.contains("promote"),
        "{steps}"
    );

    let mut run = Run::of(cluster.etcdha(&REPLACE), TIMEOUT);
    run.wait_for(false, &["add learner"]);
    run.kill();
    let refused = as_colleague(cluster, 3, &["certs", "renew", "m1", "--yes"]).stderr;
    for words in [
        "[unfinished-run]",
        "etcdha member replace",
        "etcdha abandon",
    ] {
        assert!(refused.contains(words), "{refused}");
    }
    assert!(status(cluster).contains("etcdha resume"));

    as_colleague(cluster, 0, &["resume", "--yes"]);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
    assert!(!status(cluster).contains("unfinished"));
    let nothing = cluster.run_expecting(0, &["resume", "--yes"]).stderr;
    assert!(nothing.contains("Nothing to do"), "{nothing}");
}

fn a_phase_that_is_refused_after_all_can_be_resumed(cluster: &Cluster) {
    let m3 = cluster.host("m3");
    m3.kill_all();
    m3.remove_manifest("etcd.yaml").unwrap();
    m3.start().unwrap();
    // The first phase waits while the database is locked.
    let database = File::open(m3.path("/var/lib/etcd/member/snap/db")).unwrap();
    database.lock().unwrap();
    let foreign = m3.path("/var/lib/etcd/somebody's");
    let mut run = Run::of(cluster.etcdha(&REPLACE), TIMEOUT);
    run.wait_for(true, &["data aside"]);
    fs::write(&foreign, "").unwrap();
    drop(database);
    let (ended, printed) = run.end();
    assert_eq!(ended.code(), Some(4), "{printed}");
    for words in ["[data-dir-occupied]", "done already: remove m3"] {
        assert!(printed.contains(words), "{printed}");
    }
    assert!(!printed.contains("nothing was changed"), "{printed}");
    let receipts = list(&cluster.dir.join("state/receipts")).unwrap();
    let receipt = &receipts.last().unwrap().receipt;
    assert_eq!(receipt.command(), "member replace");
    assert_eq!(receipt.result, Some(RunResult::FailedPartlyApplied));

    fs::remove_file(foreign).unwrap();
    cluster.run_expecting(0, &["resume", "--yes"]);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
}

/// The run waits for a frozen host, for much longer than the test does.
fn an_abandoned_run_blocks_nothing(cluster: &Cluster) {
    lose_disk_of_m3(cluster);
    let patient = [&REPLACE[..], &["--ssh-timeout=1h"]].concat();
    let mut run = Run::of(cluster.etcdha(&patient), TIMEOUT);
    run.wait_for(false, &["add learner"]);
    run.while_suspended(|| cluster.host("m3").freeze().unwrap());
    let (ended, printed) = run.terminate();
    cluster.host("m3").thaw().unwrap();
    assert_eq!(ended.code(), Some(130), "{printed}");

    let renew = ["certs", "renew", "m1", "--yes"];
    as_colleague(cluster, 3, &renew);
    as_colleague(cluster, 0, &["abandon", "--dry-run"]);
    as_colleague(cluster, 3, &renew);
    as_colleague(cluster, 0, &["abandon", "--yes"]);
    cluster.run_expecting(0, &renew);
}
