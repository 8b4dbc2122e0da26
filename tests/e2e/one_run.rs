//! A command with several phases is one unit, and every operator sees when it is unfinished.

use std::fs::{self, File};
use std::process::Command;

use etcdha_steps::RunResult;
use etcdha_testbed::{Bed, BedConfig, EtcdRelease, Output};
use etcdha_workflow::receipts::store::list;

use crate::cluster::Cluster;
use crate::guide::{self, Guide};
use crate::member_add::run::Run;
use crate::node_check::{SETTINGS, host_to_prepare};
use crate::operator::expect_code;
use crate::support::{PROGRAM, TIMEOUT};

const PAGE: &str = "emergency/doctor.md";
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
    let status = Guide::read(PAGE).command("status");
    let output = colleague(cluster, &guide::words(&status)).output().unwrap();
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
    let page = Guide::read(PAGE);
    let history = as_colleague(cluster, 0, &guide::words(&page.command("history"))).stdout;
    assert!(history.contains("unfinished"), "{history}");

    let [dry_run, resume] = page.commands("resume").try_into().unwrap();
    as_colleague(cluster, 0, &guide::words(&dry_run));
    assert!(status(cluster).contains("etcdha resume"));
    as_colleague(cluster, 0, &guide::words(&format!("{resume} --yes")));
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

#[tokio::test(flavor = "multi_thread")]
async fn what_one_operator_has_left_another_can_clear_up() {
    let hosts = ["m1", "m2", "m3"].map(host_to_prepare).into_iter();
    let bed = Bed::new(hosts.fold(BedConfig::new(PROGRAM), BedConfig::host)).unwrap();
    let cluster = Cluster::on(bed, EtcdRelease::V3_5).await.by_ssh();
    cluster.run_expecting(0, &["node", "prepare", "m3", "--yes"]);
    cluster.run_expecting(0, &["member", "add", "--yes"]);
    let file = cluster.file(EtcdRelease::V3_5, "");
    let second = cluster.host("m2").add_address().unwrap();
    let (address, leave) = (format!("--address={second}"), "--allow-quorum-risk");
    let update = ["member", "update", "m2", &address, leave, "--yes"];

    cluster.run_expecting(0, &update);
    another_machine_undoes_all_but_the_first_ones_file(&cluster);
    cluster.write_file(&file);

    // The member is recognized by its data, although the file has its old address.
    cluster.run_expecting(0, &update);
    cluster.write_file(&file);
    cluster.run_expecting(0, &["member", "remove", "m2", leave, "--yes"]);
    assert!(!cluster.host("m2").manifest_path("etcd.yaml").exists());
    cluster.run_expecting(0, &["member", "add", "m2", "--yes"]);

    former_members_are_cleaned_and_unprepared_in_one_run(&cluster, &file);
}

fn another_machine_undoes_all_but_the_first_ones_file(cluster: &Cluster) {
    let undo = ["undo", "--yes"];
    let own = colleague(cluster, &undo);
    let mut elsewhere = Command::new("unshare");
    let rename = r#"echo laptop >/proc/sys/kernel/hostname && exec "$@""#;
    elsewhere
        .args(["--uts", "sh", "-c", rename, "sh"])
        .arg(own.get_program())
        .args(undo)
        .env_clear()
        .envs(own.get_envs().map(|(name, value)| (name, value.unwrap())))
        .current_dir(&cluster.dir);
    let printed = expect_code(elsewhere, 4, &undo).stderr;
    assert!(printed.contains("on the hosts was undone"), "{printed}");
    let members = serde_json::to_string(&cluster.members()).unwrap();
    let peer_url = format!("https://{}:2380", cluster.host("m2").address());
    assert!(members.contains(&peer_url), "{members}");
}

fn former_members_are_cleaned_and_unprepared_in_one_run(cluster: &Cluster, file: &str) {
    let remove_while_down = |name| {
        cluster.host(name).kill_all();
        cluster.run_expecting(0, &["member", "remove", name, "--yes"]);
        cluster.host(name).start().unwrap();
    };
    let m3 = cluster.host("m3");
    remove_while_down("m3");
    let receipts = || list(&cluster.dir.join("state/receipts")).unwrap().len();
    let before = receipts();
    let plan = cluster.run_expecting(0, &["node", "clean", "m3", "--dry-run"]);
    assert!(
        plan.stdout.contains("; then revert node prepare"),
        "{plan:?}"
    );
    cluster.run_expecting(0, &["node", "clean", "m3", "--yes"]);
    assert!(!m3.manifest_path("etcd.yaml").exists() && !m3.path(SETTINGS).exists());
    assert_eq!(receipts(), before + 1);

    // A host that has left the cluster file is known from the receipts.
    cluster.run_expecting(0, &["member", "add", "m3", "--yes"]);
    remove_while_down("m3");
    cluster.write_file(file.split_once("- name: m3").unwrap().0);
    let advice = cluster.run_expecting(0, &["node", "clean", "--yes"]).stderr;
    assert!(advice.contains("etcdha node clean m3"), "{advice}");
    assert!(m3.manifest_path("etcd.yaml").exists());
    cluster.run_expecting(0, &["node", "clean", "m3", "--yes"]);
    assert!(!m3.manifest_path("etcd.yaml").exists());
}
