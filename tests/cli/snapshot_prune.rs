//! `etcdha snapshot prune` and `list`, on files.

use std::fs;

use crate::harness::{Sandbox, expect};

const SNAPSHOT: &[u8] = include_bytes!("../data/snapshots/etcd-3.5-auth.snapshot.db");
const RECORD: &str = include_str!("../../fuzz/corpus/snapshot_record/proven.json");

/// A snapshot of this day with its record.
fn save(sandbox: &Sandbox, day: u32, bytes: &[u8]) {
    let record = RECORD
        .replace(
            "2026-02-03T04:05:06Z",
            &format!("2026-02-{day:02}T00:00:00Z"),
        )
        .replace("24608", &bytes.len().to_string());
    sandbox.file(&format!("b/prod-{day:02}.db.json"), &record);
    let path = sandbox.path().join(format!("b/prod-{day:02}.db"));
    etcdha_host::files::write_atomic(&path, bytes, 0o600).unwrap();
}

fn snapshots(sandbox: &Sandbox) -> Vec<String> {
    let mut names = sandbox.files_below("b");
    names.retain(|name| !name.ends_with(".json"));
    names
}

#[test]
fn old_ones_go_with_their_records_and_the_newest_good_one_stays() {
    let sandbox = Sandbox::with_state();
    let mut damaged = SNAPSHOT.to_vec();
    damaged[20_000] ^= 1;
    for day in 1..=4 {
        save(&sandbox, day, SNAPSHOT);
    }
    save(&sandbox, 5, &damaged);
    sandbox.file("b/foreign.db", "not ours");

    let refused = expect(3, sandbox.run("snapshot prune b --yes"));
    assert!(
        refused.stderr.contains("[nothing-to-keep]"),
        "{}",
        refused.stderr
    );
    let dry = expect(0, sandbox.run("snapshot prune b --keep-last 1 --dry-run"));
    assert!(dry.stdout.contains("prod-01.db"), "{}", dry.stdout);
    assert_eq!(snapshots(&sandbox).len(), 6);

    // The newest has a flipped bit: the one before it stays, too.
    expect(0, sandbox.run("snapshot prune b --keep-last 1 --yes"));
    let left = ["foreign.db", "prod-04.db", "prod-05.db"];
    assert_eq!(snapshots(&sandbox), left);
    assert_eq!(sandbox.files_below("b").len(), 5);
    expect(0, sandbox.run("snapshot prune b --keep-last 1 --yes"));
    assert_eq!(snapshots(&sandbox), left);
}

#[test]
fn credentials_that_others_can_read_are_not_used() {
    let sandbox = Sandbox::with_state();
    sandbox.file(
        "s3",
        "[default]\naws_access_key_id=a\naws_secret_access_key=b\n",
    );
    let args =
        "snapshot list s3://backups/prod --s3-endpoint http://127.0.0.1:1 --s3-credentials s3";
    let result = expect(2, sandbox.run(args));
    assert!(result.stderr.contains("chmod 600 s3"), "{}", result.stderr);
}

#[test]
fn a_killed_prune_is_finished_and_list_reports_damage() {
    let sandbox = Sandbox::with_state();
    save(&sandbox, 1, SNAPSHOT);
    save(&sandbox, 2, SNAPSHOT);
    expect(0, sandbox.run("snapshot list b"));
    fs::remove_file(sandbox.path().join("b/prod-01.db")).unwrap();
    expect(0, sandbox.run("snapshot prune b --keep-last 1 --yes"));
    assert_eq!(sandbox.files_below("b"), ["prod-02.db", "prod-02.db.json"]);

    let cut = &SNAPSHOT[..SNAPSHOT.len() / 2];
    let path = sandbox.path().join("b/prod-02.db");
    etcdha_host::files::write_atomic(&path, cut, 0o600).unwrap();
    let list = expect(5, sandbox.run("snapshot list b"));
    assert!(list.stdout.contains("damaged"), "{}", list.stdout);
}

#[test]
fn a_future_snapshot_displaces_none_and_is_reported() {
    let sandbox = Sandbox::with_state();
    for day in 1..=3 {
        save(&sandbox, day, SNAPSHOT);
    }
    let ahead = sandbox
        .read("b/prod-01.db.json")
        .replace("2026-02-01", "9000-02-01");
    sandbox.file("b/prod-01.db.json", &ahead);
    let list = expect(0, sandbox.run("snapshot list b -o json"));
    assert!(list.stderr.contains("later than now"), "{}", list.stderr);
    let list: serde_json::Value = serde_json::from_str(&list.stdout).unwrap();
    let newest = list["snapshots"][2]["path"].as_str().unwrap();
    assert_eq!(newest, "[DIR]/b/prod-03.db");

    let pruned = expect(0, sandbox.run("snapshot prune b --keep-last 1 --yes"));
    assert!(
        pruned.stderr.contains("later than now"),
        "{}",
        pruned.stderr
    );
    assert_eq!(snapshots(&sandbox), ["prod-01.db", "prod-03.db"]);
    let found = expect(0, sandbox.run("snapshot status b"));
    assert!(found.stderr.contains("prod-03.db"), "{}", found.stderr);
}

#[test]
fn the_newest_of_a_directory_is_read_unless_it_may_be_another_cluster_s() {
    let sandbox = Sandbox::with_state();
    save(&sandbox, 1, SNAPSHOT);
    save(&sandbox, 2, SNAPSHOT);
    let restored = expect(0, sandbox.run("snapshot restore b --data-dir etcd --yes"));
    assert!(restored.all().contains("prod-02.db"), "{}", restored.all());
    assert!(sandbox.has("etcd/member/snap/db"));
    let result = expect(
        2,
        sandbox.run("snapshot restore etcd --data-dir again --yes"),
    );
    assert!(
        result.stderr.contains("data directory, not a snapshot"),
        "{}",
        result.stderr
    );

    let other = sandbox
        .read("b/prod-01.db.json")
        .replace("\"prod\"", "\"test\"");
    sandbox.file("b/prod-01.db.json", &other);
    let result = expect(2, sandbox.run("snapshot restore b --data-dir again --yes"));
    assert!(
        result.stderr.contains("several clusters"),
        "{}",
        result.stderr
    );
    assert!(!sandbox.has("again"));
    fs::create_dir(sandbox.path().join("none")).unwrap();
    let result = expect(1, sandbox.run("snapshot verify none"));
    assert!(
        result.stderr.contains("holds no snapshot"),
        "{}",
        result.stderr
    );
}
