//! A snapshot whose values need keys of an apiserver's encryption configuration.

use std::fs;

use etcdha_testbed::EtcdRelease;
use etcdha_testbed::etcd::connect;

use crate::cluster::Cluster;
use crate::cluster_recover::etcd_flag;
use crate::support::{TIMEOUT, bed, json};

const APISERVER: &str = include_str!("../../data/manifests/apiserver-kubeadm-1.20.yaml");
const CONFIG: &str = "/etc/kubernetes/pki/encryption.yaml";

fn config(key_name: &str) -> String {
    format!(
        "kind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  providers:\n  \
         - aescbc: {{keys: [{{name: {key_name}, secret: hush}}]}}\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn the_encryption_keys_that_a_snapshot_needs_are_named_and_checked() {
    let cluster = Cluster::on(bed(["m1"]), EtcdRelease::V3_5).await;
    let endpoint = &cluster.endpoints(&["m1"])[0];
    let mut client = connect(endpoint, Some(&cluster.tls), TIMEOUT)
        .await
        .unwrap();
    // Only an older revision has the key that was rotated out.
    for key_name in ["rotated", "key1"] {
        let value = format!("k8s:enc:aescbc:v1:{key_name}:ciphertext");
        let key = "/registry/secrets/default/password";
        client.put(key, value, None).await.unwrap();
    }
    cluster.run_expecting(0, &["snapshot", "save", "etcd.db"]);
    let etcd = etcd_flag();
    let commands: [&[&str]; 2] = [
        &["snapshot", "verify", "etcd.db"],
        &["snapshot", "drill", "etcd.db", &etcd],
    ];
    for command in commands {
        let page = cluster.run_expecting(0, command).stdout;
        assert!(page.contains("configuration: aescbc:v1:key1."), "{page}");
        let document = cluster.run_expecting(0, &[command, &["-o", "json"]].concat());
        let keys = &json(&document.stdout)["encryptionKeys"];
        assert_eq!(*keys, serde_json::json!(["aescbc:v1:key1"]));
    }

    // The restore reads only the apiserver's files, so no kubelet may try to start it.
    let host = cluster.host("m1");
    host.kill_all();
    let flag = format!("    - kube-apiserver\n    - --encryption-provider-config={CONFIG}\n");
    let manifest = APISERVER
        .replace("10.0.0.11", &host.address().to_string())
        .replace("    - kube-apiserver\n", &flag);
    fs::write(host.manifest_path("kube-apiserver.yaml"), manifest).unwrap();
    fs::copy(&cluster.tls.ca, host.path("/etc/kubernetes/pki/ca.crt")).unwrap();
    let restore = ["restore", "etcd.db", "--dry-run", "--timeout=1s"];
    fs::write(host.path(CONFIG), config("key2")).unwrap();
    let refused = cluster.run_expecting(3, &restore).stderr;
    assert!(refused.contains("[encryption-key-missing]"), "{refused}");
    assert!(
        refused.contains("on m1 lacks the key aescbc:v1:key1"),
        "{refused}"
    );
    assert!(!refused.contains("hush"), "{refused}");
    fs::write(host.path(CONFIG), config("key1")).unwrap();
    cluster.run_expecting(0, &restore);
}
