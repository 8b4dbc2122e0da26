//! The first backups of a new cluster: nothing was written to etcd yet, the directory does not
//! exist, and the clock was once wrong.

use std::fs;

use etcdha_testbed::{EtcdRelease, capture};

use super::save::json;
use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn a_new_etcd_is_saved_into_directories_that_are_made() {
    let cluster = Cluster::single(EtcdRelease::V3_4).await;
    let directory = format!("{}/backup/etcd/", cluster.dir.display());
    let saved = json(&cluster.run_expecting(0, &["snapshot", "save", &directory, "-o", "json"]));
    assert_eq!(saved["proven"], true, "{saved}");
    assert!(
        saved["path"].as_str().unwrap().starts_with(&directory),
        "{saved}"
    );
    cluster.run_expecting(0, &["snapshot", "verify", &directory]);

    let run = || {
        let args = [
            "snapshot",
            "schedule",
            "run",
            "nightly",
            "--once",
            "--keep-last",
            "1",
        ];
        let mut command = cluster.etcdha(&args);
        let done = capture(command.current_dir(&cluster.dir)).unwrap();
        assert_eq!(
            done.status.code(),
            Some(0),
            "{}{}",
            done.stdout,
            done.stderr
        );
        done.stderr
    };
    run();
    let nightly = cluster.dir.join("nightly");
    let names = || {
        let entries = fs::read_dir(&nightly).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.filter(|name| name.ends_with(".db")).collect();
        names.sort();
        names
    };
    let first = names().remove(0);
    let ahead = "etcd-90000101T000000Z.db";
    fs::copy(nightly.join(&first), nightly.join(ahead)).unwrap();
    let record = fs::read_to_string(nightly.join(format!("{first}.json"))).unwrap();
    let mut record: serde_json::Value = serde_json::from_str(&record).unwrap();
    record["takenAt"] = "9000-01-01T00:00:00Z".into();
    fs::write(nightly.join(format!("{ahead}.json")), record.to_string()).unwrap();

    // Two snapshots within one second get distinct names too, and the newer one is kept.
    for _ in 0..2 {
        let before = names();
        assert!(run().contains("later than now"));
        let after = names();
        assert_eq!(after.len(), 2, "{after:?}");
        assert!(after.contains(&ahead.to_owned()), "{after:?}");
        assert_ne!(before, after);
    }
}
