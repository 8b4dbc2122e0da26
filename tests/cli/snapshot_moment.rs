//! `--at`, and the periods of `snapshot list` and `prune`, on segments that the tests write.

use std::collections::BTreeMap;
use std::fs;

use etcdha_formats::snapshot::segments::{
    Changes, Position, SegmentName, SegmentWriter, TimelineName, Window,
};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::harness::{Sandbox, expect};

/// It ends at revision 46.
const SNAPSHOT: &[u8] = include_bytes!("../data/snapshots/etcd-3.5-nocompact.snapshot.db");
const RECORD: &str = include_str!("../../fuzz/corpus/snapshot_record/proven.json");

/// The snapshot was taken at revision 46, and a revision has followed in every second.
fn time_of(revision: u8) -> Timestamp {
    let taken: Timestamp = "2026-02-03T04:05:06Z".parse().unwrap();
    taken + SignedDuration::from_secs(i64::from(revision) - 46)
}

fn put(sandbox: &Sandbox, name: &str, bytes: &[u8]) {
    let path = sandbox.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    etcdha_host::files::write_atomic(&path, bytes, 0o600).unwrap();
}

/// Writes a segment of the follower that began at `origin`, and returns its path.
fn segment(sandbox: &Sandbox, origin: u8, after: u8, last: u8) -> String {
    let mut writer = SegmentWriter::new(Position {
        revision: after.into(),
        digest: None,
    });
    for revision in after + 1..=last {
        // This is an mvccpb.KeyValue with a key of one byte.
        let event = vec![0x0a, 1, revision, 0x10, revision, 0x18, revision, 0x20, 1];
        let changes = Changes::of_events([(false, event)]).unwrap();
        let window = Window {
            since: time_of(revision - 1),
            arrived: time_of(revision),
        };
        writer.push(&changes[0], window, &BTreeMap::new());
    }
    let timeline = TimelineName {
        cluster: "cdf818194e3a8c32".to_owned(),
        origin: origin.into(),
        begun: time_of(origin),
    };
    let name = SegmentName {
        after: after.into(),
        last: last.into(),
        until: time_of(last),
        is_encrypted: false,
    };
    let path = format!("b/{}", name.path(&timeline));
    put(sandbox, &path, &writer.pack(&[]).unwrap());
    path
}

/// A snapshot, and the paths of three segments that continue it up to revision 76.
fn backup() -> (Sandbox, [String; 3]) {
    let sandbox = Sandbox::with_state();
    put(&sandbox, "b/prod.db", SNAPSHOT);
    sandbox.file("b/prod.db.json", RECORD);
    let segments = [46, 56, 66].map(|after| segment(&sandbox, 46, after, after + 10));
    (sandbox, segments)
}

fn revision(sandbox: &Sandbox, args: &str) -> Value {
    let run = expect(0, sandbox.run(&format!("snapshot status {args} -o json")));
    serde_json::from_str::<Value>(&run.stdout).unwrap()["revision"].clone()
}

#[test]
fn a_moment_is_chosen_by_revision_or_time_and_is_named() {
    let (sandbox, _) = backup();
    assert_eq!(revision(&sandbox, "b"), 46);
    assert_eq!(revision(&sandbox, "b --at latest"), 76);
    assert_eq!(revision(&sandbox, "b --at 46"), 46);
    assert_eq!(revision(&sandbox, "b/prod.db --at 60"), 60);
    assert_eq!(revision(&sandbox, "b --at 2026-02-03T04:05:20.9Z"), 60);
    let run = expect(
        0,
        sandbox.run("snapshot restore b --at 60 --data-dir etcd --yes"),
    );
    let moment = "The moment is revision 60 of 2026-02-03T04:05:20Z, from prod.db.";
    assert!(run.stderr.contains(moment), "{}", run.all());
    // The same moment is the same file, so a repeated restore has nothing to do.
    expect(
        0,
        sandbox.run("snapshot restore b --at 60 --data-dir etcd --yes"),
    );

    let run = expect(3, sandbox.run("snapshot verify b --at 77"));
    assert!(
        run.stderr.contains("[moment-not-restorable]"),
        "{}",
        run.all()
    );
    expect(2, sandbox.run("snapshot verify b --at yesterday"));
    // This variable belongs to schedules.
    expect(
        0,
        sandbox
            .variable("ETCDHA_AT", "03:00")
            .run("snapshot verify b"),
    );
}

#[test]
fn a_damaged_segment_is_reported_unless_another_follower_has_its_revisions() {
    let (sandbox, segments) = backup();
    let mut bytes = fs::read(sandbox.path().join(&segments[1])).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    put(&sandbox, &segments[1], &bytes);
    let run = expect(5, sandbox.run("snapshot verify b --at latest"));
    assert!(run.stderr.contains(&segments[1]), "{}", run.all());
    assert!(run.stderr.contains("--at 56"), "{}", run.all());
    assert_eq!(revision(&sandbox, "b --at 56"), 56);

    segment(&sandbox, 50, 50, 60);
    segment(&sandbox, 50, 60, 70);
    assert_eq!(revision(&sandbox, "b --at latest"), 76);
}

#[test]
fn a_drill_of_the_directory_takes_the_latest_moment_and_finds_a_damaged_segment() {
    let (sandbox, segments) = backup();
    let (etcd, script) = (
        sandbox.path().join("etcd"),
        "#!/bin/sh\necho etcd Version: 3.5.16\n",
    );
    etcdha_host::files::write_atomic(etcd, script.as_bytes(), 0o755).unwrap();
    let drill = "snapshot drill b --etcd-binary ./etcd --scratch . --dry-run";
    let plan = expect(0, sandbox.run(drill));
    assert!(plan.stdout.contains("revision 76"), "{}", plan.all());
    put(&sandbox, &segments[1], b"damaged");
    let run = expect(5, sandbox.run(drill));
    assert!(run.stderr.contains(&segments[1]), "{}", run.all());
}

#[test]
fn a_missing_segment_is_a_gap_that_is_listed_and_never_bridged() {
    let (sandbox, segments) = backup();
    fs::remove_file(sandbox.path().join(&segments[1])).unwrap();
    let run = expect(3, sandbox.run("snapshot verify b --at latest"));
    assert!(run.stderr.contains("--at 56"), "{}", run.all());
    let list = expect(0, sandbox.run("snapshot list b -o json"));
    let list: Value = serde_json::from_str(&list.stdout).unwrap();
    assert_eq!(list["periods"][0]["end"]["revision"], 56);
    assert_eq!(list["gaps"][0]["until"]["revision"], 76);
    let page = expect(0, sandbox.run("snapshot list b")).stdout;
    assert!(
        page.contains("restorable") && page.contains("gap"),
        "{page}"
    );
}

#[test]
fn pruning_removes_the_segments_before_the_oldest_recent_snapshot_in_one_step() {
    let (sandbox, segments) = backup();
    // Pruning goes by the record.
    let later = RECORD
        .replace(": 46,", ": 70,")
        .replace(":05:06Z", ":05:30Z");
    put(&sandbox, "b/later.db", SNAPSHOT);
    sandbox.file("b/later.db.json", &later);
    let left = || segments.each_ref().map(|path| sandbox.has(path));
    expect(0, sandbox.run("snapshot prune b --keep-last 2 --yes"));
    assert_eq!(left(), [true; 3]);
    let plan = expect(0, sandbox.run("snapshot prune b --keep-last 1 --dry-run"));
    assert!(plan.stdout.contains("remove 2 segments"), "{}", plan.all());
    expect(0, sandbox.run("snapshot prune b --keep-last 1 --yes"));
    assert_eq!(left(), [false, false, true]);
    assert!(!sandbox.has("b/prod.db"));
}
