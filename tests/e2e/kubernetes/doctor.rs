//! `doctor` names the cause of ordinary faults on a stock master, and its advice repairs them.

use std::fs;

use anyhow::ensure;
use etcdha_testbed::{capture, wait};

use super::masters::{Masters, READY};
use crate::expiry::expire;
use crate::support::{binary, json};
use crate::takeover::fixture::{assert_has, etcdha, shell};

const MANIFESTS: &str = "/etc/kubernetes/manifests";

const DOCTOR: [&str; 1] = ["doctor"];

/// Waits until the first finding of `doctor` is critical and has this id. Returns that finding with
/// its effects, in one line.
fn first_finding(masters: &Masters, id: &str) -> String {
    let found = wait::until(id, READY, || {
        let output = capture(&mut masters.etcdha(&DOCTOR))?;
        let first = output.stdout.split("\n\n").nth(1).unwrap_or_default();
        let first = first.split_whitespace().collect::<Vec<_>>().join(" ");
        let cause = first.split(" also: ").next().unwrap_or_default();
        let is_named = cause.starts_with("critical:") && cause.contains(&format!("[{id}]"));
        ensure!(
            is_named && output.status.code() == Some(5),
            "{}",
            output.stdout
        );
        println!("{}", output.stdout);
        Ok(first)
    });
    found.unwrap()
}

fn wait_until_healthy(masters: &Masters) {
    wait::until("nothing urgent", READY, || masters.run_quietly(&DOCTOR)).unwrap();
}

/// Replaces a text in a manifest, and returns the file as it was.
fn edit_manifest(masters: &Masters, program: &str, old: &str, new: &str) -> String {
    let path = masters
        .host("m1")
        .path(format!("{MANIFESTS}/{program}.yaml"));
    let text = fs::read_to_string(&path).unwrap();
    assert_has(&text, old);
    fs::write(path, text.replace(old, new)).unwrap();
    text
}

fn put_back(masters: &Masters, program: &str, text: &str) {
    let path = masters
        .host("m1")
        .path(format!("{MANIFESTS}/{program}.yaml"));
    fs::write(path, text).unwrap();
}

#[test]
fn the_cause_of_each_fault_comes_first() {
    let masters = &Masters::initialized(&["m1"]);
    etcdha(masters, 0, "discover m1");
    wait_until_healthy(masters);
    a_master_needs_no_cluster_file(masters);
    an_expired_kubeconfig_is_not_blamed_on_the_apiserver(masters);
    an_expired_serving_certificate_is_replaced_as_advised(masters);
    what_fails_at_the_next_start_is_named_now(masters);
    an_address_that_the_certificate_lacks_is_used_as_advised(masters);
    a_bad_flag_is_quoted_from_the_log(masters);
    a_deleted_manifest_is_written_again_as_advised(masters);
    a_manifest_that_is_not_yaml_is_named(masters);

    let m1 = masters.host("m1");
    shell(m1, "kubeadm reset --force");
    assert_has(&first_finding(masters, "etcd-not-set-up"), "kubeadm reset");
    assert!(!etcdha(masters, 5, "doctor").contains("certs gen"));
    m1.power_off().unwrap();
    assert_has(
        &first_finding(masters, "host-unreachable"),
        "m1 can't be reached",
    );
}

fn a_master_needs_no_cluster_file(masters: &Masters) {
    let m1 = masters.host("m1");
    fs::copy(binary(), m1.path("/usr/local/bin/etcdha")).unwrap();
    let run = |code: i32, command: &str| {
        let line = format!("cd /root; etcdha {command} 2>&1; echo exit $?");
        let said = m1.check(&["sh", "-c", &line]).unwrap().stdout;
        assert_has(&said, "etcdha has read this host");
        assert_has(&said, &format!("exit {code}"));
        said
    };
    let file = "/etc/kubernetes/pki/front-proxy-client.crt";
    expire(m1, file, &m1.path("/etc/kubernetes/pki/front-proxy-ca"));
    assert_has(&run(5, "doctor"), "fix: etcdha certs renew --all");
    assert_has(&run(5, "certs check"), file);
    run(0, "certs renew --all --yes");
    run(0, "certs check");
    assert_has(
        &run(0, "etcd defrag --force --allow-quorum-risk --yes"),
        "defragment",
    );
    wait_until_healthy(masters);
}

fn an_expired_kubeconfig_is_not_blamed_on_the_apiserver(masters: &Masters) {
    let m1 = masters.host("m1");
    let issue = "kubeadm kubeconfig user --client-name ada --validity-period 1s";
    shell(
        m1,
        &format!("mkdir -p /root/.kube; {issue} >/root/.kube/config; sleep 2"),
    );
    for flag in ["", "--kubeconfig /root/.kube/config"] {
        let line = format!("cd /root; HOME=/root etcdha doctor {flag}; echo exit $?");
        let said = m1.check(&["sh", "-c", &line]).unwrap().stdout;
        assert_has(&said, "Cluster kubernetes: 1 warning");
        assert_has(&said, "[own-kubeconfig-expires]");
        assert_has(&said, "exit 5");
    }
    shell(m1, "cp /etc/kubernetes/admin.conf /root/.kube/config");
    shell(m1, "cd /root; HOME=/root etcdha doctor");
}

fn an_expired_serving_certificate_is_replaced_as_advised(masters: &Masters) {
    let m1 = masters.host("m1");
    let advice = || {
        let report = json(
            &capture(&mut masters.etcdha(&["doctor", "-o", "json"]))
                .unwrap()
                .stdout,
        );
        let mut findings = report["findings"].as_array().unwrap().iter();
        let found = findings.find(|finding| finding["id"] == "kubelet-serving-expired")?;
        Some(found["fix"].as_str().unwrap().replace("on m1: ", ""))
    };
    assert_eq!(advice(), None);
    let file = "/var/lib/kubelet/pki/kubelet.crt";
    expire(m1, file, &m1.path("/etc/kubernetes/pki/ca"));
    shell(m1, &advice().unwrap());
    wait::until_true("a new certificate", READY, || m1.path(file).exists()).unwrap();
    wait_until_healthy(masters);
    assert_eq!(advice(), None);
}

fn a_bad_flag_is_quoted_from_the_log(masters: &Masters) {
    let program = "kube-controller-manager";
    let sound = edit_manifest(masters, program, "--leader-elect=", "--leader-elekt=");
    let finding = first_finding(masters, "component-exits");
    assert_has(&finding, "unknown flag: --leader-elekt");
    put_back(masters, program, &sound);
    wait_until_healthy(masters);
}

fn a_deleted_manifest_is_written_again_as_advised(masters: &Masters) {
    let m1 = masters.host("m1");
    shell(m1, &format!("rm {MANIFESTS}/kube-scheduler.yaml"));
    let finding = first_finding(masters, "manifest-missing");
    assert_has(
        &etcdha(masters, 5, "status"),
        "kube-scheduler.yaml does not exist",
    );
    let (_, advice) = finding.split_once("without your own edits: ").unwrap();
    let advice = advice.split(" also: ").next().unwrap();
    shell(m1, &format!("cd /root; {advice}"));
    wait_until_healthy(masters);
}

fn a_manifest_that_is_not_yaml_is_named(masters: &Masters) {
    let m1 = masters.host("m1");
    let program = "kube-apiserver";
    let sound = edit_manifest(masters, program, "    - --allow-priv", "\t- --allow-priv");
    wait::until_true("the apiserver to end", READY, || {
        m1.check(&["pgrep", program]).is_err()
    })
    .unwrap();
    let finding = first_finding(masters, "manifest-invalid");
    assert_has(&finding, "kube-apiserver.yaml:");
    assert_has(&finding, "also: the apiserver of m1 is not ready");
    assert_has(&etcdha(masters, 5, "status"), "kube-apiserver.yaml");
    put_back(masters, program, &sound);
    wait_until_healthy(masters);
}

fn what_fails_at_the_next_start_is_named_now(masters: &Masters) {
    let m1 = masters.host("m1");
    let scheduler = format!("{MANIFESTS}/kube-scheduler.yaml");
    shell(
        m1,
        &format!("cp {scheduler} {scheduler}.bak; hostname renamed"),
    );
    let said = etcdha(masters, 5, "doctor");
    assert_has(&said, &format!("move {scheduler}.bak out of {MANIFESTS}"));
    assert_has(&said, "takes the name renamed when it starts");
    shell(
        m1,
        &format!("rm {scheduler}.bak; hostname m1; systemctl restart kubelet"),
    );
    wait_until_healthy(masters);
}

fn an_address_that_the_certificate_lacks_is_used_as_advised(masters: &Masters) {
    let m1 = masters.host("m1");
    let own = format!("https://{}:6443", m1.address());
    let admin = fs::read_to_string(m1.path("/etc/kubernetes/admin.conf")).unwrap();
    let write = |server: &str| {
        let text = admin.replace(&own, server);
        m1.write("/root/remote.conf", &text).unwrap();
        masters.operator().write("remote.conf", &text).unwrap();
        let kubectl = "kubectl --kubeconfig /root/remote.conf get nodes";
        m1.run(&["sh", "-c", kubectl]).unwrap().status.success()
    };
    let doctor = "doctor --kubeconfig remote.conf";
    assert!(!write("https://127.0.0.2:6443"));
    assert_has(
        &etcdha(masters, 5, doctor),
        "\"tls-server-name: kubernetes\"",
    );
    assert!(write(
        "https://127.0.0.2:6443\n    tls-server-name: kubernetes"
    ));
    etcdha(masters, 0, doctor);
}
