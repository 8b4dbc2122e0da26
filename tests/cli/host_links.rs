//! Hosts whose roots are mounted here and whose directories are symlinks to another disk. An
//! absolute link must be resolved from that host's root. In every test the same path also exists on
//! this machine, and must stay unchanged.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::harness::{Sandbox, expect};

const MANIFEST: &str = include_str!("../data/manifests/etcd-kubeadm-1.20.yaml");

/// Makes `link` on a host an absolute symlink to `disk/NAME`, as the host's administrator would.
/// Creates and returns the directory below the host's root, and the same path on this machine.
fn linked(sandbox: &Sandbox, host: &str, link: &str, name: &str) -> [String; 2] {
    let target = sandbox.path().join("disk").join(name);
    let here = format!("disk/{name}");
    let there = format!("{host}{}", target.display());
    sandbox.file(&format!("{here}/whose"), "this machine's");
    sandbox.file(&format!("{there}/whose"), host);
    let link = sandbox.path().join(host).join(link);
    fs::create_dir_all(link.parent().unwrap()).unwrap();
    symlink(target, link).unwrap();
    [there, here]
}

fn cluster(sandbox: &Sandbox, host_dir: &str) {
    sandbox.file(
        "etcdha.yaml",
        &format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\n\
             pki: {{hostDir: {host_dir}}}\nmembers:\n\
             - {{name: m1, address: 10.0.0.11, root: m1}}\n- {{name: m2, address: 10.0.0.12, root: m2}}\n"
        ),
    );
}

fn copy_snapshot(sandbox: &Sandbox) {
    let snapshot = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/snapshots");
    let snapshot = snapshot.join("etcd-3.5-nocompact.snapshot.db");
    fs::copy(snapshot, sandbox.path().join("s.db")).unwrap();
}

#[test]
fn certificates_are_issued_renewed_and_checked_where_the_host_has_them() {
    let sandbox = Sandbox::with_state();
    cluster(&sandbox, "/etc/kubernetes/pki");
    let [there, here] = linked(&sandbox, "m2", "etc/kubernetes/pki", "ssl");
    expect(0, sandbox.run("certs gen --on hosts"));
    let server = format!("{there}/etcd/server.crt");
    let first = sandbox.read(&server);
    expect(0, sandbox.run("certs renew m2 --yes"));
    assert_ne!(sandbox.read(&server), first);
    assert_eq!(sandbox.files_below(&there).len(), 1 + 9);
    assert_eq!(sandbox.files_below(&here), ["whose"]);
    let checked = sandbox.run("certs check --errors-only -o json");
    let checked: serde_json::Value = serde_json::from_str(&checked.stdout).unwrap();
    let tree = checked["trees"].as_array().unwrap().last().unwrap();
    assert_eq!(
        (&tree["node"], &tree["certificates"]),
        (&"m2".into(), &5.into())
    );
    assert_eq!(checked["errors"], 0, "{checked}");
    expect(0, sandbox.run("undo --yes"));
    assert_eq!(sandbox.files_below(&here), ["whose"]);
}

#[test]
fn the_data_of_each_host_is_planned_where_it_lies() {
    let sandbox = Sandbox::with_state();
    copy_snapshot(&sandbox);
    cluster(&sandbox, "/etc/kubernetes/pki");
    for (host, address) in [("m1", "10.0.0.11"), ("m2", "10.0.0.12")] {
        linked(&sandbox, host, "var/lib/etcd", "data");
        let args = format!("snapshot restore s.db --name {host} --dry-run");
        let run = expect(3, sandbox.run(&args));
        // This is the host's directory, not the one with the same path on this machine.
        assert!(run.stderr.contains("[data-dir-occupied]"), "{}", run.stderr);
        let manifest = MANIFEST
            .replace("10.0.0.11", address)
            .replace("etcd:3.4.13", "etcd:3.5.16")
            .replace("=m1", &format!("={host}"));
        sandbox.file(
            &format!("{host}/etc/kubernetes/manifests/etcd.yaml"),
            &manifest,
        );
    }
    expect(0, sandbox.run("certs gen --on hosts"));
    let args = "restore s.db --dry-run --timeout 1s -o json";
    let run = expect(0, sandbox.run(args));
    let plan: serde_json::Value = serde_json::from_str(&run.stdout).unwrap();
    let steps = plan["steps"].as_array().unwrap().iter();
    let swaps = steps.filter(|step| step["action"]["kind"] == "swap-data");
    let places = swaps.map(|step| {
        let place = &step["action"]["dataDir"]["place"];
        format!(
            "{} {}",
            step["on"].as_str().unwrap(),
            place.as_str().unwrap()
        )
    });
    let places: Vec<_> = places.collect();
    assert_eq!(places, ["m1 [DIR]/disk/data", "m2 [DIR]/disk/data"]);
    assert_eq!(sandbox.files_below("disk/data"), ["whose"]);
}

#[test]
fn a_restore_fills_the_disk_that_the_data_directory_leads_to_and_keeps_the_link() {
    let sandbox = Sandbox::with_state();
    copy_snapshot(&sandbox);
    cluster(&sandbox, "/etc/kubernetes/pki");
    let [disk, here] = linked(&sandbox, "m2", "var/lib/etcd", "data");
    fs::remove_file(sandbox.path().join(&disk).join("whose")).unwrap();
    expect(0, sandbox.run("snapshot restore s.db --name m2 --yes"));
    let link = sandbox.path().join("m2/var/lib/etcd");
    let is_link = || fs::symlink_metadata(&link).unwrap().is_symlink();
    assert!(sandbox.has(&format!("{disk}/member/snap/db")) && is_link());
    expect(0, sandbox.run("undo --yes"));
    assert!(!sandbox.has(&format!("{disk}/member")) && is_link());
    assert_eq!(sandbox.files_below(&here), ["whose"]);
}

#[test]
fn a_host_is_read_through_its_links() {
    let sandbox = Sandbox::new();
    sandbox.file("host/etc/hostname", "m1\n");
    let [manifests, _] = linked(&sandbox, "host", "etc/kubernetes/manifests", "manifests");
    let [pki, _] = linked(&sandbox, "host", "etc/kubernetes/pki", "pki");
    fs::remove_file(sandbox.path().join(&manifests).join("whose")).unwrap();
    sandbox.file(&format!("{manifests}/etcd.yaml"), MANIFEST);
    let certificate = rcgen::generate_simple_self_signed(vec!["m1".to_owned()]).unwrap();
    for name in ["ca", "server", "peer", "healthcheck-client"] {
        sandbox.file(&format!("{pki}/etcd/{name}.crt"), &certificate.cert.pem());
        sandbox.file(&format!("{pki}/etcd/{name}.key"), "");
    }
    let run = expect(0, sandbox.run("discover --root host"));
    assert!(run.all().contains("4 certificates"), "{}", run.all());
    let linted = sandbox.run(&format!("lint {manifests}/etcd.yaml --root host -o json"));
    assert!(!linted.stdout.contains("\"M014\""), "{}", linted.stdout);
}

#[test]
fn a_path_that_is_typed_below_a_mounted_root_goes_through_that_host_s_links() {
    let sandbox = Sandbox::new();
    // Both machines have the links' target directory; this machine's has unrelated files.
    let [manifests, ours] = linked(&sandbox, "host", "etc/kubernetes/manifests", "manifests");
    sandbox.file(&format!("{manifests}/etcd.yaml"), MANIFEST);
    fs::remove_file(sandbox.path().join(&manifests).join("whose")).unwrap();
    sandbox.file(&format!("{ours}/etcd.yaml"), "no: [pod");
    let [pki, ours] = linked(&sandbox, "host", "etc/kubernetes/pki", "pki");
    let certificate = rcgen::generate_simple_self_signed(vec!["theirs".to_owned()]).unwrap();
    sandbox.file(&format!("{pki}/etcd/server.crt"), &certificate.cert.pem());
    sandbox.file(&format!("{ours}/etcd/server.crt"), "not a certificate");
    for typed in [
        "host/etc/kubernetes/manifests",
        "host/etc/kubernetes/manifests/etcd.yaml",
        "host/etc/kubernetes/manifests/etcd.yaml --root host",
    ] {
        let linted = sandbox.run(&format!("lint {typed} -o json"));
        let linted: serde_json::Value = serde_json::from_str(&linted.stdout).unwrap();
        let linted = &linted["manifests"];
        assert_eq!(linted["files"], 1, "{typed}: {linted}");
        let rules = linted["findings"].as_array().unwrap().iter();
        let rules: Vec<_> = rules.map(|it| it["rule"].as_str().unwrap()).collect();
        // The manifest parsed as a pod, and its certificate was read: it is for another name.
        assert!(!rules.contains(&"M000"), "{typed}: {linted}");
        assert!(rules.contains(&"M070"), "{typed}: {linted}");
    }
    let shown = expect(0, sandbox.run("certs show host/etc/kubernetes/pki"));
    assert!(shown.stdout.contains("theirs"), "{}", shown.stdout);
    let checked = sandbox.run("certs check host/etc/kubernetes/pki -o json");
    let checked: serde_json::Value = serde_json::from_str(&checked.stdout).unwrap();
    assert_eq!(checked["trees"][0]["certificates"], 1, "{checked}");
}
