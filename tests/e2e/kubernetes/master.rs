//! A single master as kubeadm sets it up serves, and survives a power failure.

use etcdha_testbed::kubernetes::{ETCD, Kubeadm, Kubectl};
use etcdha_testbed::{Host, capture, wait};

use super::masters::{Masters, READY};
use crate::support::bed;

const CONTROL_PLANE: [&str; 4] = [
    "etcd",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
];

fn read_back(kubectl: &Kubectl<'_>) -> String {
    let map = kubectl.get_json(&["configmap", "kept"]).unwrap();
    map["data"]["word"].as_str().unwrap().to_owned()
}

/// Waits until the control plane's pods run, and returns their UIDs.
fn running_pods(host: &Host) -> [String; 4] {
    CONTROL_PLANE.map(|name| {
        wait::until(&format!("{name} to run"), READY, || {
            let pod = host.pod(name)?.filter(|pod| !pod.containers.is_empty());
            Ok(pod.ok_or_else(|| anyhow::anyhow!("it has no process"))?.uid)
        })
        .unwrap()
    })
}

#[test]
fn a_single_master_serves_and_keeps_its_data_through_a_power_failure() {
    let masters = Masters::initialized(&["m1"]);
    let (host, kubectl) = (masters.host("m1"), masters.kubectl("m1"));
    let mut whoami = masters.operator().command("sh");
    whoami.args(["-c", "id -un; ssh m1 'id -un; sudo -n id -un'"]);
    let users = capture(&mut whoami).unwrap();
    assert_eq!(users.stdout, "admin\nadmin\nroot\n", "{users:?}");
    masters.run_expecting(0, &["discover", "m1"]);
    kubectl
        .run(&["create", "configmap", "kept", "--from-literal=word=here"])
        .unwrap();
    assert_eq!(read_back(&kubectl), "here");
    let before = running_pods(host);
    host.check(&["nft", "add", "table", "ip", "volatile"])
        .unwrap();

    host.power_off().unwrap();
    assert!(host.path("/var/lib/etcd/member/snap/db").exists());
    host.power_on().unwrap();
    let tables = host.check(&["nft", "list", "tables"]).unwrap().stdout;
    assert!(!tables.contains("volatile"), "{tables}");
    kubectl.wait_ready(READY).unwrap();
    assert_eq!(read_back(&kubectl), "here");
    assert_eq!(running_pods(host), before);
    let members = masters.run_expecting(0, &["member", "list"]).stdout;
    assert!(members.contains("leader"), "{members}");
    let node = ["wait", "--for=condition=Ready", "--timeout=240s", "node/m1"];
    kubectl.run(&node).unwrap();

    host.remove_manifest("kube-scheduler.yaml").unwrap();
    wait::until("the scheduler to be gone", READY, || {
        let found = host.pod("kube-scheduler")?;
        anyhow::ensure!(found.is_none(), "found {found:?}");
        Ok(())
    })
    .unwrap();
}

#[test]
fn a_second_master_gets_certificates_of_the_same_authorities() {
    let bed = bed(["m1", "m2"]);
    let (m1, m2) = (bed.host("m1"), bed.host("m2"));
    let certs = ["certs", "all"];
    let first = Kubeadm::new(m1, ETCD).unwrap();
    first.phase(&certs).unwrap();
    let second = Kubeadm::new(m2, ETCD)
        .unwrap()
        .endpoint("vip.example:6443")
        .cert_san("198.18.0.100");
    second.take_authorities(m1).unwrap();
    second.phase(&certs).unwrap();
    second.phase(&["kubeconfig", "all"]).unwrap();
    for (ca, leaf) in [
        ("ca.crt", "apiserver.crt"),
        ("etcd/ca.crt", "etcd/peer.crt"),
    ] {
        let path = |host: &Host, file| host.path("/etc/kubernetes/pki").join(file);
        let mut verify = std::process::Command::new("openssl");
        verify.args(["verify", "-CAfile"]).arg(path(m1, ca));
        etcdha_testbed::run(verify.arg(path(m2, leaf))).unwrap();
    }
    let apiserver = m2.path("/etc/kubernetes/pki/apiserver.crt");
    let mut show = std::process::Command::new("openssl");
    show.args(["x509", "-noout", "-ext", "subjectAltName", "-in"]);
    let sans = etcdha_testbed::run(show.arg(apiserver)).unwrap().stdout;
    assert!(
        sans.contains("vip.example") && sans.contains("198.18.0.100"),
        "{sans}"
    );
    let admin = std::fs::read_to_string(m2.path("/etc/kubernetes/admin.conf")).unwrap();
    assert!(admin.contains("https://vip.example:6443"), "{admin}");
}
