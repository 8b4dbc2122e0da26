//! The continuous and the encrypted backups of an earlier release still open, whole.

use std::fs;

use serde_json::Value;

use crate::harness::{Sandbox, expect};
use crate::released::with_release;
use crate::released_identity::write_identity;

fn with_identity(release: &str) -> Sandbox {
    let sandbox = with_release(release);
    write_identity(&sandbox.path().join("backup.key"));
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
    let sandbox = with_identity("6e32a43");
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

/// The backups of a cluster that was restored once while they ran.
const RESTORED_ONCE: &str = "hosts/m1/var/backups/etcd";

#[test]
fn the_histories_before_and_after_a_restore_are_told_apart() {
    let sandbox = with_release("c3f9b762");
    let list = sandbox.run(&format!("snapshot list {RESTORED_ONCE} -o json"));
    let list: Value = serde_json::from_str(&expect(0, list).stdout).unwrap();
    let snapshots = list["snapshots"].as_array().unwrap().iter();
    let histories = Vec::from_iter(snapshots.map(|it| it["history"].as_str().unwrap()));
    let expected = [&["before-restore"; 2][..], &["same-history"; 3]].concat();
    assert_eq!(histories, expected);
    let periods = list["periods"].as_array().unwrap().iter();
    let revisions = |period: &Value| ["start", "end"].map(|it| period[it]["revision"].as_u64());
    assert_eq!(
        Vec::from_iter(periods.map(revisions)),
        [[2, 5], [1_000_000_005, 1_000_000_007]].map(|period| period.map(Some))
    );
}

#[test]
fn the_moments_of_both_histories_open_from_encrypted_segments() {
    let sandbox = with_identity("c3f9b762");
    for (at, expected) in [
        ("4", "revision 4, 2 keys"),
        ("5", "revision 5, 3 keys"),
        ("1000000006", "revision 1000000006, 4 keys"),
        ("latest", "revision 1000000007, 3 keys"),
    ] {
        let verify = format!("snapshot verify {RESTORED_ONCE} --at {at} --identity backup.key");
        let said = expect(0, sandbox.run(&verify)).stdout;
        assert!(said.contains(expected), "{verify}: {said}");
    }
}
