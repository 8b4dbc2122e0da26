//! Snapshots compressed or encrypted by other programs: Debian's zstd, gzip and age.

#![expect(
    clippy::disallowed_methods,
    reason = "the programs of zstd, gzip and age are what it is held against"
)]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::harness::{Sandbox, expect};

const SNAPSHOT: &[u8] = include_bytes!("../data/snapshots/etcd-3.5-auth.snapshot.db");

pub(crate) fn shell(sandbox: &Sandbox, script: &str) {
    let ended = Command::new("sh")
        .args(["-euc", script])
        .current_dir(sandbox.path())
        .status();
    assert!(ended.unwrap().success(), "{script}");
}

/// A snapshot in every combination of compression and encryption, and the key to decrypt it.
fn packed() -> Sandbox {
    let sandbox = Sandbox::with_state();
    put(&sandbox, "plain.db", SNAPSHOT);
    shell(
        &sandbox,
        "umask 077; age-keygen -o id 2>/dev/null; age-keygen -o other 2>/dev/null
         to=$(age-keygen -y id)
         zstd -q plain.db -o a; zstd -q -19 --long=27 plain.db -o b; gzip -c plain.db > c
         cat plain.db | zstd -q -c > d; age -r \"$to\" -o e plain.db; age -r \"$to\" -o f a
         age -r \"$(age-keygen -y other)\" -r \"$to\" -o g c; gzip -c f > h",
    );
    sandbox
}

fn put(sandbox: &Sandbox, name: &str, bytes: &[u8]) {
    etcdha_host::files::write_atomic(sandbox.path().join(name), bytes, 0o600).unwrap();
}

fn mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

#[test]
fn every_reader_takes_what_others_have_packed_whatever_its_name() {
    let sandbox = packed();
    let plain = |command: &str| expect(0, sandbox.run(&format!("{command} plain.db"))).stdout;
    let commands = ["snapshot status", "snapshot inspect"];
    for command in commands {
        let expected = plain(command);
        for file in ["a", "b", "c", "d", "e", "f", "g", "h"] {
            let found = sandbox.run(&format!("{command} {file} --identity id"));
            assert_eq!(expect(0, found).stdout, expected, "{command} {file}");
        }
    }
    expect(0, sandbox.run("snapshot verify f --identity id"));
    let restore = "snapshot restore f --identity id --data-dir data --yes";
    expect(0, sandbox.run(restore));
    expect(
        0,
        sandbox.run("snapshot verify data/member/snap/db --skip-hash-check"),
    );
    // A second run finds the data already restored from the same snapshot.
    expect(0, sandbox.run(restore));
}

#[test]
fn a_missing_identity_is_reported_and_a_readable_one_is_refused() {
    let sandbox = packed();
    let result = expect(1, sandbox.run("snapshot status e"));
    assert!(
        result.stderr.contains("--identity FILE"),
        "{}",
        result.stderr
    );
    let result = expect(1, sandbox.run("snapshot status e --identity other"));
    assert!(
        result.stderr.contains("encrypted to others"),
        "{}",
        result.stderr
    );
    mode(&sandbox.path().join("id"), 0o640);
    let result = expect(2, sandbox.run("snapshot status e --identity id"));
    assert!(result.stderr.contains("chmod 600 id"), "{}", result.stderr);
    sandbox.file("notes", "# keys\nhush\n");
    mode(&sandbox.path().join("notes"), 0o600);
    let result = expect(2, sandbox.run("snapshot status e --identity notes"));
    assert!(result.stderr.contains("notes: line 2"), "{}", result.stderr);
    assert!(!result.stderr.contains("hush"), "{}", result.stderr);
}

#[test]
fn damage_and_bombs_end_with_5_and_nothing_is_left() {
    let sandbox = packed();
    for file in ["a", "c", "e", "f"] {
        let mut bytes = fs::read(sandbox.path().join(file)).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x40;
        put(&sandbox, "flipped", &bytes);
        let result = expect(5, sandbox.run("snapshot verify flipped --identity id"));
        assert!(
            result.stderr.contains("flipped is damaged"),
            "{}",
            result.stderr
        );
        bytes.truncate(middle);
        put(&sandbox, "cut", &bytes);
        expect(5, sandbox.run("snapshot status cut --identity id"));
    }
    // It decompresses to more than its record states.
    let record = include_str!("../../fuzz/corpus/snapshot_record/proven.json");
    sandbox.file("bomb.json", record);
    shell(&sandbox, "head -c 100000000 /dev/zero | zstd -q -c > bomb");
    fs::create_dir(sandbox.path().join("scratch")).unwrap();
    let result = expect(5, sandbox.run("snapshot verify bomb --scratch scratch"));
    assert!(
        result.stderr.contains("than the 24608 bytes"),
        "{}",
        result.stderr
    );
    assert!(sandbox.files_below("scratch").is_empty());
    let result = expect(1, sandbox.run("snapshot verify a --scratch nowhere"));
    assert!(result.stderr.contains("nowhere"), "{}", result.stderr);
}

#[test]
fn invalid_destinations_and_encodings_are_usage_errors() {
    let sandbox = Sandbox::with_state();
    for args in [
        "snapshot list s3://",
        "snapshot list gs://bucket",
        "snapshot save . --compress xz",
        "snapshot save . --compress zstd:99",
        "snapshot save . --recipient age1nobody",
        "snapshot list s3://etcd/prod",
        "snapshot list s3://etcd/prod --s3-endpoint minio:9000",
    ] {
        expect(2, sandbox.run(args));
    }
    let secret = "AGE-SECRET-KEY-1QQQQQQQQQ";
    let result = expect(
        2,
        sandbox.run(&format!("snapshot save . --recipient {secret}")),
    );
    assert!(result.stderr.contains("a secret key"), "{}", result.stderr);
    sandbox.file("creds", "[default]\naws_access_key_id = A\n");
    let result = expect(
        2,
        sandbox.run("snapshot list s3://etcd --s3-credentials creds"),
    );
    assert!(result.stderr.contains("chmod 600"), "{}", result.stderr);
}
