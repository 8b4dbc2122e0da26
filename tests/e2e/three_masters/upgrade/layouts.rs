//! `apply` upgrades a single master, masters with an external etcd, and hosts with dnf.

use std::fs;

use etcdha_testbed::kubernetes::Installer;

use super::{assert_upgraded, declare_new, declare_old, install_with, old_cluster, releases};
use crate::takeover::fixture::{assert_has, etcdha, shell};
use crate::three_masters::apply::read;
use crate::three_masters::bare::{bare, edit};
use crate::three_masters::rotation::kubectl;

#[test]
fn a_single_master_with_dnf_pauses_only_with_consent() {
    let masters = &old_cluster(&["m1"], Installer::Dnf);
    let ([old, new], m1) = (releases(), masters.host("m1"));
    let repository = || read(m1, "/etc/yum.repos.d/kubernetes.repo");
    let before = repository();
    edit(masters, "etcdha.yaml", &old, "v1.99.0");
    assert_has(&etcdha(masters, 3, "apply --yes"), &new[..5]);
    let missing = format!("{}.99", &new[..5]);
    edit(masters, "etcdha.yaml", "v1.99.0", &missing);
    let apply = "apply --yes --allow-quorum-risk";
    let said = etcdha(masters, 1, apply);
    assert_has(&said, "m1 can't get Kubernetes");
    assert_has(&said, "fix: correct kubernetes.version");
    assert_eq!(repository(), before);

    edit(masters, "etcdha.yaml", &missing, &new);
    edit(masters, "etcdha.yaml", "pki:", "pki:\n  leafValidity: 3y");
    assert_has(&etcdha(masters, 3, "apply --yes"), "the API pauses");
    assert_has(&etcdha(masters, 0, "apply --yes --no-restart"), "postpones");
    println!("{}", etcdha(masters, 0, &format!("{apply} --output=wide")));
    assert_upgraded(masters, &["m1"]);
    shell(
        m1,
        &format!(
            "rpm --verify kubeadm-{0} kubelet-{0} kubectl-{0}",
            &new[1..]
        ),
    );
    assert_eq!(repository(), before.replace(&old[..5], &new[..5]));
    let served = format!("openssl s_client -connect {}:6443 </dev/null", m1.address());
    shell(
        m1,
        &format!("{served} | openssl x509 -checkend {}", 2 * 365 * 24 * 3600),
    );
}

#[test]
fn masters_with_an_external_etcd_go_first_and_their_worker_later() {
    const NODES: [&str; 3] = ["m1", "m2", "w1"];
    let masters = &bare(&["e1", "m1", "m2", "w1"]);
    let config = fs::read_to_string(masters.file("kubeadm.yaml")).unwrap();
    install_with(masters, &NODES, Installer::Apt);
    let config = config.replace("skipPhases: [addon/coredns]\n", "");
    masters.operator().write("kubeadm.yaml", &config).unwrap();
    masters.install_etcd("e1");
    declare_old(masters, &["e1", "m1", "m2", "w1"], "");
    // The image that stands for CoreDNS never becomes ready.
    let _ = masters.run_quietly(&["apply", "--yes"]);
    let coredns = || {
        kubectl(
            masters,
            "-n kube-system get deployment coredns -o jsonpath={..image}",
        )
    };
    let member = || masters.host("e1").check(&["pidof", "etcd"]).unwrap().stdout;
    let before = (coredns(), member());

    declare_new(masters);
    edit(
        masters,
        "etcdha.yaml",
        "kubernetes: {",
        "kubernetes: {upgrade: {mastersOnly: true}, ",
    );
    let apply = [
        "apply",
        "--yes",
        "--ignore-preflight-errors=CoreDNSMigration,CoreDNSUnsupportedPlugins",
    ];
    let output = masters.etcdha(&apply).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(matches!(output.status.code(), Some(0 | 5)), "{said}");
    assert_has(&said, "because of mastersOnly: w1");
    assert_ne!(coredns(), before.0);
    kubectl(
        masters,
        "-n kube-system delete deployment/coredns service/kube-dns",
    );
    masters.wait_healthy();
    assert_has(&etcdha(masters, 0, "status"), "the kubelet of w1 has");

    edit(masters, "etcdha.yaml", "mastersOnly: true", "");
    assert_has(
        &etcdha(masters, 0, "apply --yes"),
        "The pods of w1 are not evicted",
    );
    assert_eq!(member(), before.1);
    assert_upgraded(masters, &NODES);
}
