//! etcd 3.6, 3.7 and a release that does not exist yet. No package has their programs, so these
//! tests use files that real servers wrote (`tests/data/releases`).

use std::fs;
use std::path::{Path, PathBuf};

use etcdha_host::files::write_atomic;
use etcdha_model::Sha256;
use etcdha_testbed::Binaries;
use serde_json::Value;

use crate::harness::{Run, Sandbox, expect};
use crate::snapshot_packed::shell;

const KUBEADM: &str = include_str!("../data/manifests/etcd-kubeadm-1.34.yaml");
const MANIFEST: &str = "host/etc/kubernetes/manifests/etcd.yaml";

/// Where a recorded file is, and what its server said about it.
fn recorded_file(name: &str) -> (PathBuf, Value) {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/releases");
    let all: Value = serde_json::from_str(include_str!("../data/releases/expected.json")).unwrap();
    (data.join(name), all["files"][name].clone())
}

/// A sandbox with the snapshot of `recorded` as `s.db`, and what its server said about it. With
/// `relabel`, the file claims another minor release.
fn snapshot(recorded: &str, relabel: Option<&str>) -> (Sandbox, Value) {
    let (path, facts) = recorded_file(&format!("snapshot-{recorded}.db"));
    let mut bytes = fs::read(path).unwrap();
    if let Some(new) = relabel {
        let old = facts["storage_version"].as_str().unwrap().as_bytes();
        bytes.truncate(bytes.len() - 32);
        while let Some(at) = bytes.windows(old.len()).position(|found| found == old) {
            bytes[at..at + old.len()].copy_from_slice(new.as_bytes());
        }
        let digest = Sha256::digest(&bytes);
        bytes.extend(digest);
    }
    let sandbox = Sandbox::with_state();
    write_atomic(sandbox.path().join("s.db"), &bytes, 0o600).unwrap();
    (sandbox, facts)
}

fn json(run: Run) -> Value {
    serde_json::from_str(&expect(0, run).stdout).unwrap()
}

fn assert_says(run: &Run, expected: &str) {
    let text = run.all().split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        text.contains(expected),
        "{expected:?} is not in:\n{}",
        run.all()
    );
}

/// Makes `./etcd` Debian's newest etcd, which gives its release as `version`. It can boot a
/// restored snapshot of a later release, so this tests etcdha's side and not that release.
fn pose_as(sandbox: &Sandbox, version: &str) {
    let script = format!(
        "#!/bin/sh\n[ \"$1\" = --version ] && echo 'etcd Version: {version}' && exit 0\n\
         exec '{}' \"$@\"\n",
        Binaries::find().new_etcd().unwrap().display()
    );
    write_atomic(sandbox.path().join("etcd"), script.as_bytes(), 0o755).unwrap();
}

fn drill(sandbox: &Sandbox, version: &str) -> Run {
    pose_as(sandbox, version);
    sandbox.run("snapshot drill s.db --etcd-binary ./etcd --scratch . -o json")
}

fn hash_kv(sandbox: &Sandbox, file: &str) -> Value {
    json(sandbox.run(&format!("snapshot verify {file} -o json")))["hashKv"].take()
}

#[test]
fn snapshots_give_the_values_that_their_servers_gave() {
    for (release, relabel) in [("3.6.14", None), ("3.7.1", None), ("3.7.1", Some("3.8.0"))] {
        let (sandbox, facts) = snapshot(release, relabel);
        expect(0, sandbox.run("snapshot verify s.db"));
        let hash = hash_kv(&sandbox, "s.db");
        assert_eq!(hash["hash"], facts["hash_kv"], "{release}");
        assert_eq!(hash["compactRevision"], facts["compact_revision"]);
        assert_eq!(hash["liveKeys"], facts["live_keys"]);
        let status = json(sandbox.run("snapshot status s.db -o json"));
        if let Some(label) = relabel {
            assert_eq!(status["storageVersion"], label);
            continue;
        }
        for (field, value) in facts["etcdutl_snapshot_status"].as_object().unwrap() {
            assert_eq!(status[field], *value, "{release}: {field}");
        }
    }
}

#[test]
fn a_snapshot_of_3_7_is_drilled_and_restored() {
    let (sandbox, facts) = snapshot("3.7.1", None);
    let drilled = json(drill(&sandbox, "3.7.1"));
    assert_eq!(drilled["proven"], true);
    assert_eq!(drilled["hashKv"], facts["hash_kv"]);
    let restore = "snapshot restore s.db --yes --data-dir data --etcd-version 3.7.1";
    expect(0, sandbox.run(restore));
    assert!(sandbox.has("data/member/snap/db"));
}

#[test]
fn a_snapshot_of_any_higher_release_is_refused() {
    for (relabel, etcd) in [
        (None, "3.6.14"),
        (Some("3.8.0"), "3.7.1"),
        (Some("4.0.0"), "3.7.1"),
    ] {
        let (sandbox, _) = snapshot("3.7.1", relabel);
        let restore = format!("snapshot restore s.db --yes --data-dir data --etcd-version {etcd}");
        for run in [drill(&sandbox, etcd), sandbox.run(&restore)] {
            assert_says(&expect(3, run), "[snapshot-newer]");
        }
        assert!(!sandbox.has("data"));
    }
}

#[test]
fn a_restore_for_an_unknown_release_is_refused_with_advice_that_works() {
    let (sandbox, _) = snapshot("3.7.1", Some("3.8.0"));
    let restore = "snapshot restore s.db --yes --data-dir data --etcd-version 3.8.0";
    assert_says(&expect(3, sandbox.run(restore)), "[version-mismatch]");
    assert!(!sandbox.has("data"));
    assert_eq!(json(drill(&sandbox, "3.8.0"))["proven"], true);
    expect(0, sandbox.run(&format!("{restore} --allow-newer")));
    assert!(sandbox.has("data/member/snap/db"));
}

/// A host with kubeadm's manifest for this release, with one more flag.
fn host(release: &str, flag: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    let text = KUBEADM.replace("etcd:3.6.4-0", &format!("etcd:{release}-0"));
    let name = "    - --name=m2\n";
    sandbox.file(
        MANIFEST,
        &text.replace(name, &format!("{name}    - {flag}\n")),
    );
    sandbox
}

/// What is left of a cluster of three: the host of m2, with a data directory of this release.
fn survivor(release: &str) -> (Sandbox, Value) {
    let (archive, facts) = recorded_file(&format!("member-{release}.tar.gz"));
    let sandbox = Sandbox::with_state();
    let manifest = KUBEADM.replace("etcd:3.6.4-0", &format!("etcd:{release}-0"));
    sandbox.file(MANIFEST, &manifest);
    let unpack = format!(
        "mkdir -p host/var/lib/etcd; tar xzf '{}' -C host/var/lib/etcd",
        archive.display()
    );
    shell(&sandbox, &unpack);
    let file = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: {release}}}\n\
         members: [{{name: m2, address: 10.0.0.12, root: host}}]\n"
    );
    sandbox.file("etcdha.yaml", &file);
    expect(0, sandbox.run("certs gen --on hosts"));
    (sandbox, facts)
}

#[test]
fn a_member_is_recovered_from_its_database_or_its_log_alone() {
    for release in ["3.6.14", "3.7.1"] {
        let (sandbox, facts) = survivor(release);
        let recover = |file: &str| {
            let flags = "--save-only --etcd-binary ./etcd --scratch . --backups none --timeout 1s";
            sandbox.run(&format!("recover {file} {flags}"))
        };
        pose_as(&sandbox, "3.5.30");
        assert_says(&expect(3, recover("s.db")), "[etcd-release-differs]");

        pose_as(&sandbox, release);
        let (term, index) = (&facts["log_term"], &facts["log_last_index"]);
        for file in ["database.db", "log.db"] {
            let run = expect(0, recover(file));
            assert_says(&run, &format!("log to term {term}, index {index}"));
            let hash = hash_kv(&sandbox, file);
            assert_eq!(hash["hash"], facts["hash_kv"], "{release}: {file}");
            assert_eq!(hash["liveKeys"], facts["live_keys"], "{release}: {file}");
            shell(&sandbox, "rm -f host/var/lib/etcd/member/snap/db");
        }
    }
}

#[test]
fn a_copy_of_a_data_directory_is_saved_without_certificates() {
    let (sandbox, facts) = survivor("3.6.14");
    pose_as(&sandbox, "3.6.14");
    shell(&sandbox, "rm -rf pki host/etc");
    let recover = "recover s.db --etcd-binary ./etcd --scratch . --backups none";
    let refused = expect(2, sandbox.run(&format!("{recover} --yes")));
    assert_says(&refused, "no CA certificate");
    let saved = expect(0, sandbox.run(&format!("{recover} --save-only")));
    assert_says(&saved, "no member is asked");
    let hash = hash_kv(&sandbox, "s.db");
    assert_eq!(hash["hash"], facts["hash_kv"]);
}

#[test]
fn a_host_of_3_7_is_managed_and_a_newer_one_is_only_read() {
    let lint = format!("lint --no-host-files {MANIFEST}");
    let sandbox = host("3.7.1", "--corrupt-check-time=1h");
    expect(0, sandbox.run("discover --root host"));
    assert_says(
        &expect(0, sandbox.run("lint")),
        "etcd 3.7.1, external. No errors",
    );
    assert_says(
        &expect(0, sandbox.run("render static-pod m1")),
        "--corrupt-check-time=1h",
    );
    assert!(!expect(0, sandbox.run(&lint)).all().contains("image's tag"));

    let sandbox = host("3.8.0", "--some-new-flag=1");
    let newer = "etcd 3.8.0 is newer than what this etcdha manages";
    assert_says(&expect(0, sandbox.run("discover --root host")), newer);
    assert_says(&expect(0, sandbox.run("lint")), newer);
    let refused = sandbox.run("render static-pod m1");
    assert_ne!(refused.code, 0);
    assert_says(&refused, newer);
    let unchecked = "the image's tag is not a release of etcd 3.4 to 3.7";
    assert_says(&expect(0, sandbox.run(&lint)), unchecked);
}

#[test]
fn lint_finds_what_would_not_start_and_other_commands_still_read_the_file() {
    let sandbox = Sandbox::new();
    let check = |code, etcd: &str, kubernetes: &str| {
        let text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{{etcd}}}\n\
             kubernetes: {{{kubernetes}}}\nmembers: [{{name: m1, address: 10.0.0.11}}]\n"
        );
        sandbox.file("etcdha.yaml", &text);
        expect(0, sandbox.run("config show"));
        expect(code, sandbox.run("lint"))
    };
    let old = check(5, "version: 3.5.24", "version: 1.37.1");
    assert_says(&old, "--feature-gates, on which etcd 3.5.24 exits");
    let flag = "version: 3.7.1, extraArgs: [{name: experimental-corrupt-check-time, value: 1h}]";
    assert_says(&check(5, flag, ""), "expected --corrupt-check-time");

    let quiet = check(0, "version: 3.6.5", "version: 1.34.3, proxyMode: ipvs");
    assert!(!quiet.all().contains("deprecated"), "{}", quiet.all());
    let warned = check(0, "version: 3.7.0", "version: 1.37.1, proxyMode: ipvs");
    assert_says(&warned, "the mode ipvs is deprecated");
    let removed = sandbox.run("render kubeadm --api v1beta3");
    assert_ne!(removed.code, 0);
    assert_says(&removed, "kubeadm v1.37.1 does not read v1beta3");
}
