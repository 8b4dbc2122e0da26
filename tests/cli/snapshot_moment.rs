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
    segment_in(sandbox, "b", [origin, after, last], &[])
}

/// Each revision puts a key that ends with the byte of its number, unless `deletions` has it with the keys
/// that it deletes.
fn segment_in(
    sandbox: &Sandbox,
    directory: &str,
    [origin, after, last]: [u8; 3],
    deletions: &[(u8, &[u8])],
) -> String {
    let mut writer = SegmentWriter::new(Position {
        revision: after.into(),
        digest: None,
    });
    for revision in after + 1..=last {
        // This is an mvccpb.KeyValue with the key `/` and one more byte.
        let event = |key| vec![0x0a, 2, b'/', key, 0x10, revision, 0x18, revision, 0x20, 1];
        let events = match deletions.iter().find(|(at, _)| *at == revision) {
            Some((_, keys)) => Vec::from_iter(keys.iter().map(|key| (true, event(*key)))),
            None => vec![(false, event(revision))],
        };
        let changes = Changes::of_events(events).unwrap();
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
    let path = format!("{directory}/{}", name.path(&timeline));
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

#[test]
fn a_typed_time_is_the_time_of_day_in_the_zone_of_this_machine() {
    let (sandbox, _) = backup();
    let sandbox = sandbox.variable("TZ", "CET-1CEST,M3.5.0,M10.5.0/3");
    let status = |at| sandbox.run_args(&["snapshot", "status", "b", "--at", at, "-o", "json"]);
    for at in ["Tue Feb  3 05:05:20 CET 2026", "2026/02/03 5:05:20 AM"] {
        let found: Value = serde_json::from_str(&expect(0, status(at)).stdout).unwrap();
        assert_eq!(found["revision"], 60, "{at}");
    }
    let run = expect(3, status("05:05:20 UTC"));
    assert!(run.stderr.contains("T05:05:20Z"), "{}", run.all());
    let run = expect(2, status("05:05:20 IST"));
    assert!(run.stderr.contains("write an offset"), "{}", run.all());
}

#[test]
fn one_deletion_is_taken_several_are_listed_and_none_is_said_to_be_none() {
    let (sandbox, _) = backup();
    let run = expect(3, sandbox.run("snapshot verify b --before-delete /"));
    let said = "the backups show no deletion of / since 2026-02-03 04:05:06Z";
    assert!(run.stderr.contains(said), "{}", run.all());

    segment_in(&sandbox, "b", [46, 76, 90], &[(80, &[50])]);
    assert_eq!(revision(&sandbox, "b --before-delete /"), 79);

    segment_in(&sandbox, "b", [46, 90, 99], &[(95, &[60, 61, 62, 63])]);
    let run = expect(3, sandbox.run("snapshot verify b --before-delete /"));
    for said in [
        "[moment-ambiguous]",
        "1 key at 2026-02-03 04:05:40Z: --at 79",
        "4 keys at 2026-02-03 04:05:55Z: --at 94",
    ] {
        assert!(run.stderr.contains(said), "{}", run.all());
    }
    assert_eq!(revision(&sandbox, "b --at 94"), 94);
}

/// A cluster of three mounted hosts, which keep their backups in `/srv/b`.
fn hosts() -> Sandbox {
    let sandbox = Sandbox::with_state();
    let mut file = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                    etcd: {version: 3.5.16}\nbackup: {location: /srv/b}\nmembers:\n"
        .to_owned();
    for number in 1..=3 {
        let root = sandbox.path().join(format!("m{number}"));
        fs::create_dir(&root).unwrap();
        let root = root.display();
        file += &format!("- {{name: m{number}, address: 192.0.2.{number}, root: {root}}}\n");
    }
    sandbox.file("etcdha.yaml", &file);
    sandbox
}

fn snapshot_on(sandbox: &Sandbox, host: &str, record: &str) {
    let path = format!("{host}/srv/b/{host}.db");
    put(sandbox, &path, SNAPSHOT);
    sandbox.file(&format!("{path}.json"), record);
}

#[test]
fn the_backups_of_all_hosts_are_searched_as_one() {
    let sandbox = hosts();
    snapshot_on(&sandbox, "m2", RECORD);
    segment_in(&sandbox, "m2/srv/b", [46, 46, 66], &[(60, &[50])]);
    // m1 has come furthest, but its follower has missed the deletion.
    snapshot_on(&sandbox, "m1", RECORD);
    segment_in(&sandbox, "m1/srv/b", [64, 64, 76], &[]);
    // m3 has started empty by itself, a minute later.
    let empty = RECORD
        .replace(": 46,", ": 2,")
        .replace(":05:06Z", ":06:06Z");
    snapshot_on(&sandbox, "m3", &empty);

    assert_eq!(revision(&sandbox, "--before-delete /"), 59);
    assert_eq!(revision(&sandbox, "--at 2026-02-03T04:05:15Z"), 55);
    assert_eq!(revision(&sandbox, "--at latest"), 76);
    let list = expect(0, sandbox.run("snapshot list")).stdout;
    assert!(
        list.contains("m1.db (m1)") && list.contains("m2.db (m2)"),
        "{list}"
    );
    assert!(!list.contains("m3.db"), "{list}");
}

#[test]
fn with_a_damaged_newest_snapshot_the_next_intact_one_is_named() {
    let sandbox = hosts();
    let mut flipped = SNAPSHOT.to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    put(&sandbox, "b/etcd-2026-02-01T00-00-00Z.db", SNAPSHOT);
    put(&sandbox, "b/etcd-2026-02-02T00-00-00Z.db", &flipped);
    for newest in [&flipped[..], &SNAPSHOT[..SNAPSHOT.len() / 2]] {
        put(&sandbox, "b/etcd-2026-02-03T00-00-00Z.db", newest);
        let run = expect(5, sandbox.run("restore b --replace-running --dry-run"));
        let advice = "instead of the directory: b/etcd-2026-02-01T00-00-00Z.db";
        assert!(run.stderr.contains(advice), "{}", run.all());
    }
    expect(
        0,
        sandbox.run("snapshot verify b/etcd-2026-02-01T00-00-00Z.db"),
    );
}
