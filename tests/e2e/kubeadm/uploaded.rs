//! `config upload` on a running master: the cluster file's settings arrive in the ConfigMap
//! `kubeadm-config`, and the cluster's own settings stay.

use std::fs;

use etcdha_testbed::BedConfig;
use etcdha_testbed::kubernetes::Kubernetes;
use serde_json::{Value, json};

use crate::kubernetes::masters::Masters;
use crate::support::PROGRAM;

const POLICY: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: None}]\n";

/// Settings for which the cluster file has no field. One of them is a secret.
const SETTINGS: &str = "\
apiServer:
  extraArgs: [{name: audit-policy-file, value: /etc/kubernetes/audit/policy.yaml}]
  extraVolumes:
  - {name: audit, hostPath: /etc/kubernetes/audit, mountPath: /etc/kubernetes/audit, readOnly: true}
controllerManager:
  extraArgs: [{name: terminated-pod-gc-threshold, value: '100'}]
scheduler:
  extraEnvs: [{name: PLUGIN_PASSWORD, value: hush-hush}]";

const UPDATE: [&str; 3] = ["config", "upload", "--yes"];

fn stored_text(masters: &Masters) -> String {
    let map = ["-n", "kube-system", "configmap", "kubeadm-config"];
    let map = masters.kubectl("m1").get_json(&map).unwrap();
    let text = map["data"]["ClusterConfiguration"].as_str();
    text.unwrap().to_owned()
}

fn declare_quota_and_endpoint(masters: &Masters) {
    masters.run_expecting(0, &["discover", "m1"]);
    let found = fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
    let file = found.replace("\netcd:\n", "\netcd:\n  quotaBackendBytes: 4Gi\n");
    assert_ne!(file, found);
    let file = file + "frontend: {vip: 10.0.0.100}\n";
    masters.operator().write("etcdha.yaml", &file).unwrap();
}

fn only_the_declared_fields_differ(before: &str, after: &str) {
    let [mut expected, stored]: [Value; 2] =
        [before, after].map(|text| serde_saphyr::from_str(text).unwrap());
    let names = &stored["apiServer"]["certSANs"];
    assert!(names.as_array().unwrap().contains(&json!("10.0.0.100")));
    expected["apiServer"]["certSANs"] = names.clone();
    expected["controlPlaneEndpoint"] = json!("10.0.0.100:6443");
    expected["etcd"]["local"]["extraArgs"] =
        json!([{"name": "quota-backend-bytes", "value": "4294967296"}]);
    assert_eq!(stored, expected, "{after}");
}

/// kubeadm reads the new text, and would take nothing out of the manifests.
fn an_upgrade_loses_nothing(masters: &Masters) {
    let version = Kubernetes::find().version().unwrap().to_string();
    let args = ["kubeadm", "upgrade", "diff", &version];
    let diff = masters.host("m1").check(&args).unwrap().stdout;
    let is_lost = |line: &str| line.starts_with('-') && !line.starts_with("---");
    assert!(!diff.lines().any(is_lost), "{diff}");
}

#[test]
fn the_cluster_configuration_follows_the_cluster_file_and_keeps_all_else() {
    let mut masters = Masters::booted(BedConfig::new(PROGRAM).systemd_hosts(&["m1"]));
    let policy = "/etc/kubernetes/audit/policy.yaml";
    masters.host("m1").write(policy, POLICY).unwrap();
    masters.init(SETTINGS);
    let before = stored_text(&masters);
    declare_quota_and_endpoint(&masters);

    let plan = masters.run_expecting(0, &["config", "upload", "--dry-run", "-o", "json"]);
    assert!(plan.stdout.contains("10.0.0.100:6443"), "{plan:?}");
    assert!(!plan.stdout.contains("hush"), "{plan:?}");
    assert_eq!(stored_text(&masters), before);

    masters.run_expecting(0, &UPDATE);
    only_the_declared_fields_differ(&before, &stored_text(&masters));
    an_upgrade_loses_nothing(&masters);
    let again = masters.run_expecting(0, &UPDATE);
    assert!(again.stderr.contains("Nothing to do"), "{again:?}");

    let receipts = fs::read_dir(masters.host("m1").path("/var/lib/etcdha/receipts")).unwrap();
    let receipts = receipts.map(|entry| fs::read_to_string(entry.unwrap().path()).unwrap());
    let receipts: String = receipts.collect();
    // Receipts keep the former name of a command.
    assert!(receipts.contains("config upload") && !receipts.contains("hush"));
    masters.run_expecting(0, &["undo", "--yes"]);
    assert_eq!(stored_text(&masters), before);
}
