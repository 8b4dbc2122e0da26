//! Bundles as they are created, and as they may arrive: damaged, modified or encrypted.

use std::fs;

use etcdha_formats::bundle::{Bundle, BundleFile};

use crate::harness::{Sandbox, expect};
use crate::snapshot_packed::shell;

const M2: &str = "bundles/prod-m2.tar.gz";

fn sandbox() -> Sandbox {
    let sandbox = Sandbox::with_state();
    sandbox.file(
        "etcdha.yaml",
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\n\
         frontend: {vip: 169.254.247.1}\nmembers:\n- {name: m1, address: 203.0.113.1}\n\
         - {name: m2, address: 203.0.113.2}\n- {name: w1, address: 203.0.113.3, roles: [worker]}\n",
    );
    expect(0, sandbox.run("certs gen m1"));
    refused(&sandbox, "bundle create", "[certificates-missing]");
    expect(0, sandbox.run("certs gen"));
    expect(0, sandbox.run("bundle create --dry-run"));
    assert!(!sandbox.has("bundles"));
    sandbox
}

fn refused(sandbox: &Sandbox, line: &str, expected: &str) {
    let said = expect(3, sandbox.run(line)).stderr;
    assert!(said.contains(expected), "{line}: {said}");
}

fn bytes(sandbox: &Sandbox, name: &str) -> Vec<u8> {
    fs::read(sandbox.path().join(name)).unwrap()
}

#[test]
fn a_bundle_has_its_own_keys_only_and_the_same_bytes_each_time() {
    let sandbox = sandbox();
    let create = "bundle create --frontend pod --ca pki/etcd/ca.crt";
    let digests = expect(0, sandbox.run(create)).stdout;
    let first = bytes(&sandbox, M2);
    assert_eq!(expect(0, sandbox.run(create)).stdout, digests);
    assert!(bytes(&sandbox, M2) == first && sandbox.mode(M2) == 0o600);
    let files = Bundle::decode(&first).unwrap().files;
    let keys = sandbox
        .files_below("pki")
        .into_iter()
        .filter(|name| name.ends_with(".key"));
    let keys = keys.map(|name| format!("pki/{}", name.trim_start_matches("pki/")));
    let held: Vec<_> = keys
        .filter(|key| {
            files
                .iter()
                .any(|file| *file.contents == bytes(&sandbox, key))
        })
        .collect();
    assert!(
        held.len() == 4 && held.iter().all(|key| key.contains("/m2/")),
        "{held:?}"
    );

    let digest = &digests.lines().nth(1).unwrap()[..64];
    let shown = expect(
        0,
        sandbox.run(&format!("bundle inspect {M2} --sha256 {digest}")),
    );
    insta::assert_snapshot!(shown.stdout.replace(digest, "DIGEST"));
    refused(
        &sandbox,
        "bundle create --frontend pod --ca pki/etcd/ca.key",
        "private key",
    );
    sandbox.file(
        "pki/nodes/m2/etcd/peer.key",
        &sandbox.read("pki/nodes/m1/etcd/peer.key"),
    );
    refused(&sandbox, "bundle create", "[certificate-invalid]");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test damages files")]
fn a_modified_bundle_is_refused() {
    let sandbox = sandbox();
    let digest = expect(0, sandbox.run("bundle create m2")).stdout[..64].to_owned();
    let whole = bytes(&sandbox, M2);
    let changed = |change: fn(&mut Bundle)| {
        let mut bundle = Bundle::decode(&whole).unwrap();
        change(&mut bundle);
        bundle.encode().unwrap().to_vec()
    };
    for (arrived, expected) in [
        (whole.clone(), "[bundle-of-another]"),
        (whole[..whole.len() - 1].to_vec(), "[bundle-damaged]"),
        (
            changed(|it| it.files.push(BundleFile::new("/etc/motd", 0o644, "hello"))),
            "does not belong",
        ),
        (changed(|it| it.files.truncate(3)), "[certificate-invalid]"),
        (
            changed(|it| it.node = "m1".parse().unwrap()),
            "[certificate-invalid]",
        ),
    ] {
        fs::write(sandbox.path().join("arrived"), arrived).unwrap();
        refused(&sandbox, "bundle apply arrived --dry-run", expected);
    }
    refused(
        &sandbox,
        &format!("bundle inspect arrived --sha256 {digest}"),
        "its SHA-256",
    );
}

#[test]
fn an_encrypted_bundle_opens_with_its_key_alone() {
    let sandbox = sandbox();
    shell(
        &sandbox,
        "umask 077; age-keygen -o own; age-keygen -o other; age-keygen -y own >own.pub",
    );
    let own = sandbox.read("own.pub").trim().to_owned();
    expect(
        0,
        sandbox.run(&format!("bundle create m2 --recipient {own}")),
    );
    assert!(!sandbox.has(M2));
    shell(
        &sandbox,
        &format!("age -d -i own {M2}.age | tar -tz bundle.json"),
    );
    let inspect = format!("bundle inspect {M2}.age");
    refused(&sandbox, &inspect, "[bundle-encrypted]");
    refused(
        &sandbox,
        &format!("{inspect} --identity other"),
        "[bundle-encrypted]",
    );
    expect(0, sandbox.run(&format!("{inspect} --identity own")));
}

#[test]
fn an_archive_of_packages_is_not_called_a_damaged_bundle() {
    let sandbox = Sandbox::new();
    sandbox.file("packages.json", "{}");
    shell(&sandbox, "tar czf packages.tar.gz packages.json");
    refused(
        &sandbox,
        "bundle inspect packages.tar.gz",
        "it is an archive of packages",
    );
}
