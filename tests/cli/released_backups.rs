//! The continuous and the encrypted backups of an earlier release still open, whole.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use bech32::{Bech32, Hrp};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::harness::{Sandbox, expect};
use crate::released::with_release;

/// The backup in `6e32a43/kubeadm` is of a cluster that existed only to be saved. Its key is derived
/// from this text, so that no key is committed.
const SEED: &str = "etcdha's test of released backups";

fn with_identity() -> Sandbox {
    let sandbox = with_release("6e32a43");
    let prefix = Hrp::parse("age-secret-key-").unwrap();
    let identity = bech32::encode_upper::<Bech32>(prefix, &Sha256::digest(SEED)).unwrap();
    sandbox.file("backup.key", &format!("{identity}\n"));
    let path = sandbox.path().join("backup.key");
    fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
    sandbox
}

#[test]
fn each_moment_of_a_continuous_backup_has_the_hash_that_etcd_computed() {
    let sandbox = with_release("6e32a43");
    let moments: Vec<Value> = serde_json::from_str(&sandbox.read("continuous-keys.json")).unwrap();
    assert_eq!(moments.len(), 2);
    for moment in moments {
        let keys = moment["keys"].as_array().unwrap().len();
        let expected = format!(
            "revision {}, {keys} keys, HashKV {}",
            moment["revision"], moment["hashKv"]
        );
        for at in moment["at"].as_array().unwrap() {
            let command = format!("snapshot verify continuous --at {}", at.as_str().unwrap());
            let said = expect(0, sandbox.run(&command)).stdout;
            assert!(said.contains(&expected), "{command}: {said}");
        }
    }
}

#[test]
fn an_encrypted_backup_yields_the_last_write_and_all_that_a_rebuild_needs() {
    let sandbox = with_identity();
    let extract = "snapshot extract kubeadm/ --at latest --identity backup.key --out extracted";
    expect(0, sandbox.run(extract));

    let snapshot = fs::read(sandbox.path().join("extracted/snapshot.db")).unwrap();
    let has = |key: &str| memchr::memmem::find(&snapshot, key.as_bytes()).is_some();
    assert!(has("/registry/configmaps/default/in-the-snapshot"));
    assert!(has("/registry/configmaps/default/in-a-segment"));

    let kubernetes = "extracted/master/etc/kubernetes";
    for file in [
        "pki/sa.key",
        "manifests/etcd.yaml",
        "manifests/kube-apiserver.yaml",
    ] {
        assert!(
            !sandbox.read(&format!("{kubernetes}/{file}")).is_empty(),
            "{file}"
        );
    }
    assert!(
        sandbox
            .read("extracted/operator/etcdha.yaml")
            .contains("name: released")
    );
    // Each CA's key must still sign.
    for ca in ["ca", "front-proxy-ca", "etcd/ca"] {
        let pair = format!("{kubernetes}/pki/{ca}");
        let command = format!(
            "certs gen --client {} --pki-dir new --pki-ca-cert {pair}.crt --pki-ca-key {pair}.key \
             --config extracted/operator/etcdha.yaml --member-root m1=extracted/master",
            ca.replace('/', "-")
        );
        expect(0, sandbox.run(&command));
    }
}
