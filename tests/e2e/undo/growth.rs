//! Undoing `member add`.

use std::fs;
use std::time::{Duration, Instant};

use etcdha_testbed::etcd::connect;

use super::fixture::{Fixture, NAMES, copy};
use crate::support::TIMEOUT;

const GROW: [&str; 5] = ["member", "add", "m2", "m3", "--yes"];
const UNDO: [&str; 2] = ["undo", "--yes"];

/// Removes the one learner of the cluster, as somebody with etcdctl would.
async fn remove_learner(fixture: &Fixture) {
    let endpoint = &fixture.cluster.endpoints(&["m1"])[0];
    let tls = Some(&fixture.cluster.tls);
    let mut client = connect(endpoint, tls, TIMEOUT).await.unwrap();
    let listed = client.member_list().await.unwrap();
    let learner = listed.members().iter().find(|member| member.is_learner());
    let id = learner.unwrap().id();
    client.member_remove(id).await.unwrap();
}

/// Runs the growth and kills it as this step begins.
fn kill_at(fixture: &Fixture, step: &str) {
    let mut run = fixture.start(&GROW);
    run.wait_for(true, &[step]);
    run.kill();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_growth_is_undone_alone_on_a_full_disk_and_only_while_nobody_votes() {
    let fixture = Fixture::new().await;
    let cluster = &fixture.cluster;
    let writes = cluster.load(50).await;

    // No undo is possible while it runs. Its learner is removed, and the disk with its receipt is
    // full: it fails immediately and rolls everything back.
    let mut run = fixture.start(&GROW);
    run.wait_for(true, &["wait until started"]);
    fixture.expect(3, "[locked]", &UNDO);
    fixture.expect(3, "[locked]", &["resume", "--yes"]);
    fixture.fill_disk();
    remove_learner(&fixture).await;
    let begun = Instant::now();
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(1), "{text}");
    assert!(
        begun.elapsed() < Duration::from_secs(300),
        "the member's wait is 600 s"
    );
    assert_eq!(cluster.roles(), ["m1:voter"]);
    assert!(!fixture.has_member("m2") && !fixture.has_member("m3"));
    fixture.free_disk();

    // A run ended by a signal can be undone, and its receipt records that, even on a full disk.
    let mut run = fixture.start(&GROW);
    run.wait_for(true, &["promote m2"]);
    let (status, text) = run.terminate();
    assert_eq!(status.code(), Some(130), "{text}");
    assert!(
        text.contains("etcdha resume") && text.contains("etcdha undo"),
        "{text}"
    );
    fixture.fill_disk();
    fixture.expect(0, "steps were undone", &UNDO);
    assert_eq!(cluster.roles(), ["m1:voter"]);
    assert!(!fixture.has_member("m2") && !fixture.has_member("m3"));
    fixture.expect(0, "Nothing to do", &UNDO);
    fixture.free_disk();

    // An `undo` prompts for confirmation, which comes only after another run has finished the
    // growth.
    kill_at(&fixture, "write etcd.yaml");
    let elsewhere = cluster.dir.join("elsewhere");
    copy(&fixture.state, &elsewhere);
    let damaged = fixture.state.join("receipts/2020-01-01-member-add.json");
    fs::write(&damaged, "{\"apiVersion\": \"etcd").unwrap();
    let dry = fixture.expect(0, "promote m3", &["resume", "--dry-run"]);
    assert!(
        dry.stderr
            .contains("2020-01-01-member-add.json is not a receipt"),
        "{}",
        dry.stderr
    );
    let prompt = fixture.prompt("undo");
    fixture.expect(0, "", &["resume", "--yes"]);
    let (code, text) = prompt.yes();
    assert!(
        code == Some(3) && text.contains("[changed-meanwhile]"),
        "{code:?} {text}"
    );

    // The records of another machine still say that the growth was killed.
    let elsewhere = format!("--state-dir={}", elsewhere.display());
    fixture.expect(3, "m2 votes", &["undo", "--yes", &elsewhere]);

    // In the directory of another cluster nothing of this one is undone.
    let mut other = fs::read_to_string(cluster.dir.join("etcdha.yaml")).unwrap();
    for (index, name) in NAMES.iter().enumerate() {
        let address = format!("address: {}\n", cluster.host(name).address());
        other = other.replace(&address, &format!("address: 192.0.2.{}\n", index + 1));
    }
    fs::write(cluster.dir.join("other.yaml"), other).unwrap();
    let undo = ["--config=other.yaml", "undo", "--yes", &elsewhere];
    fixture.expect(0, "Nothing to do", &undo);

    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
    assert!(fixture.has_member("m2") && fixture.has_member("m3"));
    cluster.verify(&NAMES, &writes).await;
}
