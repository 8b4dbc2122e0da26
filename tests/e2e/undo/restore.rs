//! Undoing `restore`.

use etcdha_testbed::etcd::wait_healthy;

use super::fixture::{Fixture, NAMES};
use crate::support::TIMEOUT;

const RESTORE: [&str; 4] = ["restore", "etcd.db", "--replace-running", "--yes"];

async fn all_answer(fixture: &Fixture) {
    for endpoint in fixture.cluster.endpoints(&NAMES) {
        let tls = Some(&fixture.cluster.tls);
        wait_healthy(&endpoint, tls, TIMEOUT).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_blocks_undo_and_neither_needs_free_space_once_it_has_begun() {
    let fixture = Fixture::new().await;
    let cluster = &fixture.cluster;
    fixture.expect(0, "", &["member", "add", "m2", "m3", "--yes"]);
    let writes = cluster.load(50).await;
    fixture.expect(0, "", &["snapshot", "save", "etcd.db"]);

    let mut run = fixture.start(&RESTORE);
    run.wait_for(true, &["wait until no etcd runs"]);
    fixture.expect(3, "[locked]", &["undo", "--yes"]);
    run.kill();
    fixture.fill_disk();
    fixture.expect(0, "steps were undone", &["undo", "--yes"]);
    fixture.free_disk();
    all_answer(&fixture).await;
    cluster.verify(&NAMES, &writes).await;

    let mut run = fixture.start(&RESTORE);
    run.wait_for(true, &["wait until no etcd runs"]);
    fixture.fill_disk();
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(0), "{text}");
    all_answer(&fixture).await;
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
}
