//! `apply` changes the flags, volumes and files of the control plane, while a client writes.

use std::fs;

use etcdha_testbed::kubernetes::{Api, ApiClients};
use etcdha_testbed::wait;

use super::NAMES;
use super::apply::read;
use super::bare::{bare, edit, is_complete};
use crate::kubernetes::masters::{Masters, READY};
use crate::takeover::fixture::{assert_has, etcdha};

const NODES: [&str; 4] = ["m1", "m2", "m3", "w1"];
const POLICY: &str = "/etc/kubernetes/audit/policy.yaml";
const LOG: &str = "/var/log/audit/api.log";

const AUDIT: &str = "apiserver:
  extraArgs:
    - {name: audit-policy-file, value: /etc/kubernetes/audit/policy.yaml}
    - {name: audit-log-path, value: /var/log/audit/api.log}
    - {name: enable-admission-plugins, value: 'NodeRestriction,AlwaysAdmit'}
  extraVolumes:
    - {name: audit, hostPath: /etc/kubernetes/audit, mountPath: /etc/kubernetes/audit, readOnly: true}
    - {name: audit-log, hostPath: /var/log/audit, mountPath: /var/log/audit, pathType: DirectoryOrCreate}
  files:
    - {path: /etc/kubernetes/audit/policy.yaml, from: policy.yaml}
";
const ELECTED: &str =
    "controllerManager: {extraArgs: [{name: terminated-pod-gc-threshold, value: '100'}]}
scheduler: {extraArgs: [{name: profiling, value: 'false'}]}
";

fn policy(level: &str) -> String {
    format!(
        "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{{level: {level}, resources: [{{resources: [configmaps]}}]}}]\n"
    )
}

fn manifests(masters: &Masters, program: &str) -> [String; 3] {
    NAMES.map(|name| {
        read(
            masters.host(name),
            &format!("/etc/kubernetes/manifests/{program}.yaml"),
        )
    })
}

fn kubeadm_config(masters: &Masters) -> String {
    let found =
        masters
            .kubectl("m1")
            .get_json(&["-n", "kube-system", "configmap", "kubeadm-config"]);
    found.unwrap()["data"].to_string()
}

fn apply_and_repeat(masters: &Masters) {
    etcdha(masters, 0, "apply --yes");
    assert_has(&etcdha(masters, 0, "apply"), "Nothing to do");
}

/// Each apiserver logs at this level, which it can have only from the policy.
fn assert_audits(masters: &Masters, level: &str) {
    for name in NAMES {
        let logged = format!("\"level\":\"{level}\"");
        wait::until("the audit log", READY, || {
            masters.kubectl(name).run(&["get", "configmaps"])?;
            masters
                .host(name)
                .check(&["grep", "-qF", &logged, LOG])
                .map(drop)
        })
        .unwrap();
    }
}

/// The first master gets its old files back, and the others are not touched.
fn assert_fails_on_one_master(masters: &Masters, program: &str, reason: &str) {
    let state = || {
        let policies = NAMES.map(|name| read(masters.host(name), POLICY));
        let others = ["m2", "m3"].map(|name| masters.apiserver_pid(name));
        (
            manifests(masters, program),
            policies,
            others,
            kubeadm_config(masters),
        )
    };
    let before = state();
    assert_has(&etcdha(masters, 1, "apply --yes"), reason);
    assert_eq!(state(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_audit_policy_reaches_all_masters_and_a_mistake_only_one() {
    let masters = &bare(&NODES);
    let write = |name: &str, text: &str| masters.operator().write(name, text).unwrap();
    edit(
        masters,
        "etcdha.yaml",
        "members:",
        &format!("{AUDIT}members:"),
    );
    write("policy.yaml", &policy("Metadata"));
    apply_and_repeat(masters);
    assert_audits(masters, "Metadata");
    let api = Api::like_kubelet_of(masters.host("m1"), masters.host("w1")).unwrap();
    let clients = ApiClients::start_like_kubectl(api).unwrap();

    // All settings of the apiservers are deleted, and a flag of kubeadm gets its own value back.
    let audited = fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
    let declared = audited
        .lines()
        .filter(|line| !AUDIT.lines().skip(1).any(|own| own == *line));
    write(
        "etcdha.yaml",
        &(Vec::from_iter(declared).join("\n") + "\n" + ELECTED),
    );
    apply_and_repeat(masters);
    for text in manifests(masters, "kube-apiserver") {
        assert!(
            !text.contains("audit") && text.contains("plugins=NodeRestriction\n"),
            "{text}"
        );
    }
    let config = kubeadm_config(masters);
    assert!(
        !config.contains("audit") && config.contains("terminated-pod-gc-threshold"),
        "{config}"
    );
    assert!(
        manifests(masters, "kube-scheduler")
            .iter()
            .all(|text| text.contains("--profiling=false"))
    );

    write("policy.yaml", &policy("Request"));
    write("etcdha.yaml", &(audited + ELECTED));
    apply_and_repeat(masters);
    assert_audits(masters, "Request");
    assert_has(&kubeadm_config(masters), "mountPath: /etc/kubernetes/audit");

    edit(masters, "etcdha.yaml", "audit-log-path", "audit-log-pat");
    assert_fails_on_one_master(masters, "kube-apiserver", "unknown flag: --audit-log-pat");
    edit(masters, "etcdha.yaml", "audit-log-pat", "audit-log-path");
    write("policy.yaml", &policy("Everything"));
    assert_fails_on_one_master(masters, "kube-apiserver", "audit policy");
    write("policy.yaml", &policy("Request"));
    edit(masters, "etcdha.yaml", "profiling", "profilin");
    assert_fails_on_one_master(masters, "kube-scheduler", "unknown flag: --profilin");
    edit(masters, "etcdha.yaml", "profilin", "profiling");

    let hosts = NAMES.map(|name| masters.host(name));
    assert_eq!(clients.verify(&hosts, READY).await.unwrap().failed, []);
    is_complete(masters, &NODES);
}
