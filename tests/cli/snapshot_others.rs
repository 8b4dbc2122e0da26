//! Snapshots saved, named and archived by other tools, and files that only look like snapshots.

use std::fs;
use std::io::Write;
use std::path::Path;

use crate::harness::{Sandbox, expect};

const SNAPSHOT: &[u8] = include_bytes!("../data/snapshots/etcd-3.5-auth.snapshot.db");

fn write_file(sandbox: &Sandbox, name: &str, bytes: &[u8]) {
    let path = sandbox.path().join(name);
    etcdha_host::files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
    etcdha_host::files::write_atomic(&path, bytes, 0o600).unwrap();
}

fn sample(name: &str) -> Vec<u8> {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/snapshots");
    fs::read(data.join(name)).unwrap()
}

/// An archive of one file, as `tar czf` creates it.
fn tar_gz(name: &str, bytes: &[u8]) -> Vec<u8> {
    let mut header = [0; 512];
    header[..name.len()].copy_from_slice(name.as_bytes());
    header[100..108].copy_from_slice(b"0000600\0");
    header[124..136].copy_from_slice(format!("{:011o}\0", bytes.len()).as_bytes());
    header[136..148].copy_from_slice(b"00000000000\0");
    header[148..156].fill(b' ');
    header[156] = b'0';
    header[257..265].copy_from_slice(b"ustar\x0000");
    let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
    header[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    let mut archive = [&header, bytes].concat();
    archive.resize(archive.len().next_multiple_of(512) + 1024, 0);
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(&archive).unwrap();
    packed.finish().unwrap()
}

#[test]
fn k3s_and_archived_snapshots_are_listed_read_and_restored() {
    let sandbox = Sandbox::with_state();
    write_file(&sandbox, "b/etcd-snapshot-node1-1700000001", SNAPSHOT);
    write_file(&sandbox, "b/old.tar.gz", &tar_gz("x.db", SNAPSHOT));
    write_file(&sandbox, "b/coming.part", SNAPSHOT);
    write_file(
        &sandbox,
        "b/logs.tar.gz",
        &tar_gz("messages", b"no snapshot"),
    );
    let list = expect(0, sandbox.run("snapshot list b -o json"));
    let list: serde_json::Value = serde_json::from_str(&list.stdout).unwrap();
    let found = list["snapshots"].as_array().unwrap().iter();
    let found: Vec<_> = found
        .map(|it| (it["path"].as_str().unwrap(), &it["state"]))
        .collect();
    assert_eq!(
        found,
        [
            (
                "[DIR]/b/etcd-snapshot-node1-1700000001",
                &"unrecorded".into()
            ),
            ("[DIR]/b/old.tar.gz", &"unrecorded".into()),
        ]
    );
    assert_eq!(list["snapshots"][0]["takenAt"], "2023-11-14T22:13:21Z");
    expect(0, sandbox.run("snapshot verify b/old.tar.gz"));
    let restore = "snapshot restore b/old.tar.gz --data-dir etcd --yes";
    expect(0, sandbox.run(restore));
    assert!(sandbox.has("etcd/member/snap/db"));
}

#[test]
fn unsupported_formats_are_named_and_never_called_damaged() {
    let sandbox = Sandbox::with_state();
    for (name, bytes, expected) in [
        ("s.xz", &b"\xfd7zXZ\0\0\x04"[..], "xz -d"),
        (
            "s.db",
            b"<!DOCTYPE html><title>502 Bad Gateway",
            "an HTML page",
        ),
        ("e.db", b"<?xml version=\"1.0\"?><Error>", "an XML document"),
        ("s.db.json", b"{}", "the record beside it"),
    ] {
        write_file(&sandbox, name, bytes);
        for command in ["verify", "status", "restore --yes"] {
            let result = expect(1, sandbox.run(&format!("snapshot {command} {name}")));
            assert!(result.stderr.contains(expected), "{}", result.stderr);
            assert!(!result.all().contains("damaged"), "{}", result.all());
        }
    }
    let logs = tar_gz("messages", b"no snapshot");
    write_file(&sandbox, "logs.tar.gz", &logs);
    let result = expect(1, sandbox.run("snapshot verify logs.tar.gz"));
    assert!(
        result.stderr.contains("holds no snapshot"),
        "{}",
        result.stderr
    );
    write_file(&sandbox, "b/s.xz", b"\xfd7zXZ\0\0\x04");
    let list = expect(0, sandbox.run("snapshot list b"));
    assert!(list.all().contains("compressed with xz"), "{}", list.all());
}

#[test]
fn a_new_etcd_of_3_4_is_restored_and_a_damaged_free_list_is_not() {
    let sandbox = Sandbox::with_state();
    write_file(&sandbox, "new.db", &sample("etcd-3.4-fresh.snapshot.db"));
    expect(0, sandbox.run("snapshot verify new.db"));
    expect(
        0,
        sandbox.run("snapshot restore new.db --data-dir etcd --yes"),
    );
    write_file(&sandbox, "bad.db", &sample("damaged-freelist.db"));
    let result = expect(5, sandbox.run("snapshot status bad.db"));
    assert!(
        result.stderr.contains("list of free pages"),
        "{}",
        result.stderr
    );
}

#[test]
fn a_copy_of_a_member_s_database_is_said_to_lack_the_last_writes() {
    let sandbox = Sandbox::with_state();
    write_file(&sandbox, "db", &SNAPSHOT[..SNAPSHOT.len() - 32]);
    for (code, args) in [
        (0, "status db"),
        (5, "verify db"),
        (0, "verify db --skip-hash-check=true"),
        (5, "restore db --data-dir etcd --yes"),
        (0, "restore db --data-dir etcd --skip-hash-check --dry-run"),
    ] {
        let result = expect(code, sandbox.run(&format!("snapshot {args}")));
        let text = result
            .all()
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        assert!(text.contains("log alone"), "{args}: {text}");
        assert!(
            text.contains("etcdha recover rescued.db --save-only"),
            "{args}: {text}"
        );
    }
}
