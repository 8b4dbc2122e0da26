//! A cluster file that is old, or has edits that nobody has applied, changes nothing unasked.

use std::fs;

use etcdha_testbed::capture;

use crate::etcd_only::empty_hosts;
use crate::kubernetes::masters::Masters;
use crate::support::json;
use crate::takeover::fixture::{assert_has, edit, etcdha, shell};

const APPLY: &str = "apply --yes --install-etcd etcd";
const ETCDCTL: &str = "cd /etc/etcd/pki/etcd; /usr/local/bin/etcdctl --cacert ca.crt \
    --cert healthcheck-client.crt --key healthcheck-client.key --endpoints https://127.0.0.1:2379";

fn keep_a_copy(hosts: &Masters) {
    let text = fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    hosts.operator().write("old.yaml", &text).unwrap();
}

fn declare(hosts: &Masters, name: &str, more: &str) {
    let address = hosts.host(name).address();
    let entry =
        format!("\nmembers:\n  - {{name: {name}, address: {address}, ssh: {name}{more}}}\n");
    edit(hosts, "etcdha.yaml", "\nmembers:\n", &entry);
}

fn has_access(hosts: &Masters, name: &str) -> [bool; 3] {
    let paths = [
        "/etc/etcd/pki/etcd/ca.key",
        "/etc/etcd/pki/etcd/peer.key",
        "/etc/systemd/system/etcdha-snapshot.timer",
    ];
    paths.map(|path| hosts.host(name).path(path).exists())
}

/// Runs `doctor` with this flag for a saved inventory, and returns what it says about the cluster file.
fn comparison_with_file(hosts: &Masters, flag: &str) -> Vec<String> {
    let output = capture(&mut hosts.etcdha(&["doctor", flag, "saved.json", "-o", "json"])).unwrap();
    let report = json(&output.stdout);
    let findings = report["findings"].as_array().unwrap().iter();
    let of_file =
        findings.filter(|it| it["id"] == "setup-differs" || it["id"] == "etcd-not-checked");
    of_file.map(|it| it["message"].to_string()).collect()
}

fn a_removed_host_stays_out(hosts: &Masters) {
    declare(hosts, "e4", "");
    etcdha(hosts, 0, APPLY);
    assert_eq!(has_access(hosts, "e4"), [true; 3]);
    keep_a_copy(hosts);
    edit(hosts, "etcdha.yaml", "ssh: e4", "ssh: e4, state: absent");
    etcdha(hosts, 0, APPLY);
    assert_eq!(has_access(hosts, "e4"), [false; 3]);

    // Another operator has no receipt of the removal.
    let elsewhere = "-c old.yaml --state-dir elsewhere";
    let refusal = etcdha(hosts, 3, &format!("{APPLY} {elsewhere}"));
    assert_has(&refusal, "[brings-back]");
    assert_has(&refusal, "apply --bring-back e4");
    let report = etcdha(hosts, 0, &format!("doctor --fix --yes {elsewhere}"));
    assert_has(&report, "e4, which was removed by");
    assert_has(&report, "apply would refuse the cluster file");
    assert_eq!(has_access(hosts, "e4"), [false; 3]);

    edit(hosts, "etcdha.yaml", ", state: absent", "");
    etcdha(hosts, 0, &format!("{APPLY} --bring-back e4"));
    assert_eq!(has_access(hosts, "e4"), [true; 3]);
}

fn a_removed_recipient_stays_out(hosts: &Masters) {
    let [old, new] = ["backup.key", "new.key"].map(|file| {
        let key = json(&etcdha(
            hosts,
            0,
            &format!("snapshot keygen {file} -o json"),
        ));
        key["recipient"].as_str().unwrap().to_owned()
    });
    keep_a_copy(hosts);
    edit(hosts, "etcdha.yaml", &old, &new);
    assert_has(&etcdha(hosts, 5, "status"), &old);
    let plan = etcdha(hosts, 0, APPLY);
    assert!(plan.contains(&old) && plan.contains(&new), "{plan}");
    for command in [APPLY, "snapshot schedule install --yes", "snapshot save b/"] {
        let refusal = etcdha(hosts, 3, &format!("{command} -c old.yaml"));
        assert_has(&refusal, "[brings-back]");
    }
    assert!(!hosts.file("b").exists());
    etcdha(hosts, 0, "snapshot verify --identity new.key");
}

fn a_host_that_is_off_keeps_what_it_has(hosts: &Masters) {
    hosts.host("e4").kill_all();
    let report = etcdha(hosts, 0, "member remove e4 --yes");
    assert_has(&report, "e4 was not reached, so it still holds");
}

#[test]
fn an_old_file_brings_back_neither_a_host_nor_a_recipient() {
    let hosts = &empty_hosts(&["e1", "e2", "e3", "e4"]);
    etcdha(hosts, 0, APPLY);
    a_removed_host_stays_out(hosts);
    a_removed_recipient_stays_out(hosts);
    a_host_that_is_off_keeps_what_it_has(hosts);
}

#[test]
fn a_repair_of_etcd_leaves_edits_and_a_new_learner_alone() {
    let hosts = &empty_hosts(&["e1", "e2", "e3", "e4"]);
    etcdha(hosts, 0, APPLY);
    assert_eq!(comparison_with_file(hosts, "--save"), Vec::<String>::new());
    let setting = "\n  extraArgs: [{name: max-wals, value: '7'}, ";
    edit(hosts, "etcdha.yaml", "\n  extraArgs: [", setting);
    assert_has(&etcdha(hosts, 0, "status"), "--max-wals");
    let found = comparison_with_file(hosts, "--save");
    assert_has(&found.join("\n"), "--max-wals");
    assert_has(&found.join("\n"), "update the backup schedule (e1, e2, e3)");
    assert_eq!(comparison_with_file(hosts, "--from"), found);

    declare(hosts, "e4", "");
    shell(
        hosts.host("e2"),
        "systemctl stop etcd; rm -r /var/lib/etcd/member",
    );
    let found = comparison_with_file(hosts, "--save").join("\n");
    assert_has(&found, "not fully compared with its file: the member e2");
    let report = etcdha(hosts, 0, "doctor --fix --yes");
    assert_has(&report, "[file-not-applied]");
    assert_has(&report, "[setup-differs]");
    assert_has(&report, "member replace e2");
    for name in ["e1", "e2", "e3"] {
        shell(hosts.host(name), "! grep -q MAX_WALS /etc/etcd/etcd.env");
    }
    assert_eq!(has_access(hosts, "e4"), [false; 3]);

    // etcd refuses until its members have been connected for five seconds.
    let add = format!("{ETCDCTL} member add new --learner --peer-urls https://192.0.2.9:2380");
    let e1 = hosts.host("e1");
    shell(
        e1,
        &format!("timeout 60 sh -c 'until {add}; do sleep 1; done'"),
    );
    let report = etcdha(hosts, 5, "doctor --fix --yes");
    assert_has(&report, "if nobody is about to start it");
    shell(e1, &format!("{ETCDCTL} member list | grep 192.0.2.9"));
}

#[test]
fn a_repair_of_a_node_leaves_edits_and_a_cordoned_node_alone() {
    let hosts = &Masters::initialized(&["m1", "w1"]);
    etcdha(hosts, 0, "discover m1");
    declare(hosts, "w1", ", roles: [worker]");
    etcdha(hosts, 0, "apply --yes");
    let pending = "\napiserver: {encryptSecrets: true}\nmembers:";
    edit(hosts, "etcdha.yaml", "\nmembers:", pending);

    let (kubectl, w1) = (hosts.kubectl("m1"), hosts.host("w1"));
    let has_joined = || w1.path("/etc/kubernetes/kubelet.conf").exists();
    kubectl.run(&["cordon", "w1"]).unwrap();
    shell(w1, "kubeadm reset --force");
    assert_has(&etcdha(hosts, 5, "doctor --fix --yes"), "is cordoned");
    assert!(!has_joined());

    kubectl.run(&["uncordon", "w1"]).unwrap();
    etcdha(hosts, 0, "doctor --fix --yes --ignore no-schedule");
    assert!(has_joined());
    shell(
        hosts.host("m1"),
        "! grep -q encryption-provider /etc/kubernetes/manifests/kube-apiserver.yaml",
    );
}
