//! `etcdha restore` without a server: refusals and dry runs.

use std::fs;

use sha2::{Digest, Sha256};

use super::{sandbox, write_file};
use crate::harness::{Sandbox, expect};

/// kubeadm's own manifest, as a host of this name and address has it.
fn etcd_manifest(name: &str, address: &str) -> String {
    let pki = "/etc/kubernetes/pki/etcd";
    format!(
        "apiVersion: v1\nkind: Pod\nmetadata:\n  name: etcd\n  namespace: kube-system\n  labels:\n    \
         tier: control-plane\nspec:\n  containers:\n  - name: etcd\n    image: etcd\n    command:\n    \
         - etcd\n    - --name={name}\n    - --data-dir=/var/lib/etcd\n    \
         - --initial-advertise-peer-urls=https://{address}:2380\n    \
         - --cert-file={pki}/server.crt\n    volumeMounts:\n    - mountPath: /var/lib/etcd\n      \
         name: data\n    - mountPath: {pki}\n      name: pki\n  volumes:\n  - hostPath: {{path: \
         /var/lib/etcd}}\n    name: data\n  - hostPath: {{path: {pki}}}\n    name: pki\n"
    )
}

/// Three hosts with manifests and nothing else; nobody answers at their addresses.
fn hosts() -> Sandbox {
    let sandbox = sandbox("etcd-3.5-nocompact.snapshot.db");
    let mut file = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: \
                    3.5.16}\npki: {ca: {cert: ca.crt, key: ca.key}}\nmembers:\n"
        .to_owned();
    sandbox.file("ca.crt", "");
    for (name, number) in [("m1", 1), ("m2", 2), ("m3", 3)] {
        let address = format!("192.0.2.{number}");
        let root = sandbox.path().join(name);
        file += &format!(
            "- {{name: {name}, address: {address}, root: {}}}\n",
            root.display()
        );
        let manifest = format!("{name}/etc/kubernetes/manifests/etcd.yaml");
        sandbox.file(&manifest, &etcd_manifest(name, &address));
        sandbox.file(&format!("{name}/etc/kubernetes/pki/etcd/server.crt"), "");
        sandbox.file(&format!("{name}/var/lib/etcd/member/old"), "");
    }
    sandbox.file("etcdha.yaml", &file);
    sandbox
}

/// Every file below the hosts, with its contents.
fn everything(sandbox: &Sandbox) -> Vec<(String, Vec<u8>)> {
    let mut found = Vec::new();
    let mut left = ["m1", "m2", "m3"]
        .map(|name| sandbox.path().join(name))
        .to_vec();
    left.retain(|path| path.exists());
    while let Some(path) = left.pop() {
        if path.is_dir() {
            left.extend(
                fs::read_dir(&path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
        } else {
            found.push((path.display().to_string(), fs::read(&path).unwrap()));
        }
    }
    found.sort();
    found
}

fn refused(sandbox: &Sandbox, code: i32, id: &str, more: &str) {
    let before = everything(sandbox);
    let args = format!("restore s.db --yes --timeout 1s {more}");
    let run = expect(code, sandbox.run(&args));
    assert!(run.stderr.contains(&format!("[{id}]")), "{}", run.stderr);
    assert!(run.stderr.contains("fix: "), "{}", run.stderr);
    assert_eq!(everything(sandbox), before, "{id}");
}

#[test]
fn a_dry_run_shows_the_whole_plan_and_touches_nothing() {
    let sandbox = hosts();
    let before = everything(&sandbox);
    let args = "restore s.db --dry-run --timeout 1s";
    let run = expect(0, sandbox.run(args));
    for word in [
        "make its new data beside /var/lib/etcd",
        "set etcd.yaml aside",
        "wait until no etcd runs",
        "swap data, old to",
        "/var/lib/etcd.etcdha-before-",
        "verify: HashKV",
        "none: old data is kept",
        "clients list again",
        "no member answers",
    ] {
        assert!(run.stdout.contains(word), "{word}:\n{}", run.stdout);
    }
    let json = expect(0, sandbox.run(&format!("{args} -o json")));
    let plan: serde_json::Value = serde_json::from_str(&json.stdout).unwrap();
    assert_eq!(plan["command"], "restore data");
    // Three hosts without an apiserver: build, stop, change, start; four waits and two checks.
    assert_eq!(plan["steps"].as_array().unwrap().len(), 4 * 3 + 6);
    assert_eq!(everything(&sandbox), before);
    let asked = expect(2, sandbox.run("restore s.db --timeout 1s"));
    assert!(asked.stderr.contains("--yes"), "{}", asked.stderr);
}

/// A database that lists m1 and m4 at addresses of this network, as their etcd has it on disk.
fn database_of_two(network: &str) -> Vec<u8> {
    let elsewhere = sandbox("etcd-3.5-nocompact.snapshot.db");
    let url = |number: u32| format!("https://{network}.{number}:2380");
    let members = format!("m1={},m4={}", url(1), url(4));
    let args = format!(
        "snapshot restore s.db --name m1 --initial-cluster {members} \
         --initial-advertise-peer-urls {} --data-dir two --yes",
        url(1)
    );
    expect(0, elsewhere.run(&args));
    fs::read(elsewhere.path().join("two/member/snap/db")).unwrap()
}

/// The database with its digest, as a member sends it.
fn as_sent(mut database: Vec<u8>) -> Vec<u8> {
    let digest = Sha256::digest(&database);
    database.extend(digest);
    database
}

#[test]
fn members_named_only_by_the_data_or_the_snapshot_are_reported() {
    let sandbox = hosts();
    let two = database_of_two("192.0.2");
    sandbox.file("m2/var/lib/etcd/member/snap/x", "");
    write_file(&sandbox, "m2/var/lib/etcd/member/snap/db", &two);
    let told = |who: &str| {
        let run = sandbox.run("restore s.db --dry-run --timeout 1s");
        let run = expect(3, run);
        let told = format!("m4 belongs to this cluster, too, as {who} says");
        let text = &run.stderr;
        assert!(
            text.contains("[members-unnamed]") && text.contains(&told),
            "{text}"
        );
    };
    told("the data on m2");
    fs::remove_file(sandbox.path().join("m2/var/lib/etcd/member/snap/db")).unwrap();
    write_file(&sandbox, "s.db", &as_sent(two));
    told("the snapshot");
}

#[test]
fn a_snapshot_of_an_unrelated_cluster_is_restored_without_a_member_check() {
    let sandbox = hosts();
    let two = database_of_two("198.51.100");
    write_file(&sandbox, "s.db", &as_sent(two));
    let args = "restore s.db --dry-run --timeout 1s";
    expect(0, sandbox.run(args));
}

#[test]
fn files_that_can_not_be_trusted_are_refused_as_for_one_member() {
    let sandbox = hosts();
    let whole = fs::read(sandbox.path().join("s.db")).unwrap();
    for (bytes, id) in [
        (whole[..whole.len() - 32].to_vec(), "digest-missing"),
        (whole[..whole.len() / 2].to_vec(), "snapshot-damaged"),
        (Vec::new(), "snapshot-damaged"),
    ] {
        write_file(&sandbox, "s.db", &bytes);
        refused(&sandbox, 5, id, "");
    }
    let mut flipped = whole.clone();
    let last = flipped.len() - 1;
    flipped[last] ^= 1;
    write_file(&sandbox, "s.db", &flipped);
    refused(&sandbox, 5, "digest-mismatch", "");
    write_file(&sandbox, "s.db", &whole);
    refused(
        &sandbox,
        3,
        "revision-overflow",
        "--bump-revision 9223372036854775807 --mark-compacted",
    );
}

#[test]
fn hosts_that_are_not_ready_are_named_and_nothing_is_touched() {
    let manifest = "m2/etc/kubernetes/manifests/etcd.yaml";
    let sandbox = hosts();
    sandbox.file(
        "m2/etc/kubernetes/manifests/other.yaml",
        &etcd_manifest("m2", "192.0.2.2"),
    );
    refused(&sandbox, 3, "etcd-manifest-ambiguous", "");
    let sandbox = hosts();
    sandbox.file(manifest, &etcd_manifest("m9", "192.0.2.2"));
    refused(&sandbox, 3, "etcd-manifest-differs", "");
    let sandbox = hosts();
    sandbox.file(manifest, &etcd_manifest("m2", "192.0.2.9"));
    refused(&sandbox, 3, "etcd-manifest-differs", "");
    let sandbox = hosts();
    sandbox.file(manifest, "no: [pod");
    refused(&sandbox, 3, "manifest-not-editable", "");
    let sandbox = hosts();
    fs::remove_file(sandbox.path().join("m3/etc/kubernetes/pki/etcd/server.crt")).unwrap();
    refused(&sandbox, 3, "file-not-in-pod", "");
    let sandbox = hosts();
    fs::remove_file(sandbox.path().join(manifest)).unwrap();
    refused(&sandbox, 3, "etcd-manifest-missing", "");
    let sandbox = hosts();
    fs::rename(sandbox.path().join("m3"), sandbox.path().join("gone")).unwrap();
    refused(&sandbox, 3, "host-root-missing", "");
    // A lost host is not a problem if it is excluded.
    let args = "restore s.db --dry-run --timeout 1s --without m3";
    let run = expect(0, sandbox.run(args));
    assert!(
        run.stdout.contains("Left out for good: m3"),
        "{}",
        run.stdout
    );
}

#[test]
fn members_are_restored_under_their_etcd_name() {
    let sandbox = hosts();
    sandbox.file(
        "m2/etc/kubernetes/manifests/etcd.yaml",
        &etcd_manifest("Infra_1", "192.0.2.2"),
    );
    let dry = "restore s.db --dry-run --timeout 1s -o json";
    let run = expect(3, sandbox.run(dry));
    assert!(
        run.stderr
            .contains("say so in the cluster file: etcdName: Infra_1 at m2"),
        "{}",
        run.stderr
    );
    let file = sandbox.read("etcdha.yaml");
    let file = file.replace("name: m2,", "name: m2, etcdName: Infra_1,");
    sandbox.file("etcdha.yaml", &file);
    let run = expect(0, sandbox.run(dry));
    let plan: serde_json::Value = serde_json::from_str(&run.stdout).unwrap();
    let order = &plan["steps"][1]["action"]["order"];
    assert_eq!(order["member"], "Infra_1", "{order:#}");
    let names = order["members"].as_array().unwrap().iter();
    let names: Vec<_> = names
        .map(|member| member["name"].as_str().unwrap())
        .collect();
    assert_eq!(names, ["m1", "Infra_1", "m3"]);
}

#[test]
fn urls_come_from_the_manifest() {
    let sandbox = hosts();
    let flag = "    - --cert-file";
    for (name, client) in [
        ("m1", "https://localhost:2379"),
        ("m2", "http://m2.test:12379"),
    ] {
        let manifest = etcd_manifest(name, &format!("{name}.test"));
        let advertise = format!("    - --advertise-client-urls={client}\n{flag}");
        let path = format!("{name}/etc/kubernetes/manifests/etcd.yaml");
        sandbox.file(&path, &manifest.replace(flag, &advertise));
    }
    let dry = "restore s.db --dry-run --timeout 1s -o json";
    let run = expect(0, sandbox.run(dry));
    let plan: serde_json::Value = serde_json::from_str(&run.stdout).unwrap();
    let steps = plan["steps"].as_array().unwrap();
    let initial_members = &steps[0]["action"]["order"]["members"];
    assert_eq!(initial_members[0]["peerUrls"][0], "https://m1.test:2380");
    let members = &steps.last().unwrap()["action"]["members"];
    assert_eq!(members[0]["clientUrl"], "https://192.0.2.1:2379");
    assert_eq!(members[1]["clientUrl"], "http://192.0.2.2:12379");

    // A restore of one host can't know the other hosts' URLs.
    for name in ["m1", "m3"] {
        fs::remove_dir_all(sandbox.path().join(name).join("var/lib/etcd")).unwrap();
        let args = format!("snapshot restore s.db --name {name} --dry-run");
        let said = expect(0, sandbox.run(&args)).stderr;
        assert_eq!(said.contains("advertises"), name == "m1", "{said}");
    }
}

#[test]
fn the_release_comes_from_the_manifest() {
    let sandbox = hosts();
    let newer = super::sandbox("etcd-3.6-nocompact.snapshot.db");
    write_file(
        &sandbox,
        "s.db",
        &fs::read(newer.path().join("s.db")).unwrap(),
    );
    refused(&sandbox, 3, "snapshot-newer", "");
    for name in ["m1", "m2", "m3"] {
        let path = format!("{name}/etc/kubernetes/manifests/etcd.yaml");
        let upgraded = sandbox
            .read(&path)
            .replace("image: etcd", "image: etcd:3.6.14-0");
        sandbox.file(&path, &upgraded);
    }
    expect(0, sandbox.run("restore s.db --dry-run --timeout 1s"));
    fs::remove_dir_all(sandbox.path().join("m1/var/lib/etcd")).unwrap();
    expect(0, sandbox.run("snapshot restore s.db --name m1 --dry-run"));
}

#[test]
fn a_pending_downgrade_in_the_snapshot_is_reported() {
    let sandbox = hosts();
    let dry = "restore s.db --dry-run --timeout 1s --allow-newer";
    assert!(!expect(0, sandbox.run(dry)).stdout.contains("downgrade"));
    let pending = include_bytes!("../../data/restores/downgrade-enabled-3.6.db");
    write_file(&sandbox, "s.db", pending);
    for args in [
        dry,
        "snapshot restore s.db --name m1 --data-dir new --allow-newer --dry-run",
    ] {
        let run = expect(0, sandbox.run(args));
        assert!(
            run.stdout.contains("A downgrade to etcd 3.5"),
            "{}",
            run.stdout
        );
    }
}

#[test]
fn members_without_roots_of_their_own_are_refused() {
    let sandbox = hosts();
    let file = fs::read_to_string(sandbox.path().join("etcdha.yaml")).unwrap();
    let lines = file.lines().map(|line| match line.split_once(", root:") {
        Some((member, _)) => format!("{member}}}\n"),
        None => format!("{line}\n"),
    });
    sandbox.file("etcdha.yaml", &lines.collect::<String>());
    refused(&sandbox, 3, "hosts-share-root", "");
}

#[test]
fn conflicting_flags_are_usage_errors() {
    let sandbox = hosts();
    for more in [
        "--name m1",
        "--data-dir x",
        "--without m9",
        "--without m1,m2,m3",
        "--bump-revision 0",
        "--wait 0s",
    ] {
        let args = format!("restore s.db --dry-run {more}");
        expect(2, sandbox.run(&args));
    }
    expect(2, sandbox.run("snapshot restore s.db --without m1"));
    fs::remove_file(sandbox.path().join("etcdha.yaml")).unwrap();
    let run = expect(2, sandbox.run("restore s.db"));
    assert!(
        run.stderr.contains("there is no cluster file"),
        "{}",
        run.stderr
    );
}
