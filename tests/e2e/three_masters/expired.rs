//! Everything has expired on a stock cluster, and masters have rebooted since.

use std::time::Instant;

use etcdha_testbed::kubernetes::KUBEADM_CONFIG;
use etcdha_testbed::run;

use super::NAMES;
use super::apply::{read, run_pod};
use crate::expiry::expire;
use crate::guide::Guide;
use crate::kubernetes::masters::{Masters, READY};
use crate::takeover::fixture::{assert_has, etcdha, shell};

const PAGE: &str = "emergency/expired.md";
const PKI: &str = "/etc/kubernetes/pki";

/// `status` never exits with 0 here, because of what stock kubeadm lacks.
fn wait_for_all(masters: &Masters) {
    for name in NAMES {
        masters.kubectl(name).wait_ready(READY).unwrap();
    }
    let status = Guide::read(PAGE).command("status");
    assert_has(&etcdha(masters, 5, &status), "tolerates 1 failure");
}

fn reboot_and_renew(masters: &Masters, pod: &str) -> String {
    for host in ["m1", "m2"].map(|it| masters.host(it)) {
        host.power_off().unwrap();
        host.power_on().unwrap();
    }
    shell(masters.host("w1"), "systemctl restart kubelet");
    let index = Guide::read("emergency/README.md");
    etcdha(masters, 1, "status");
    assert_has(
        &etcdha(masters, 3, "certs renew-ca --yes"),
        "[certificates-expired]",
    );
    let reset = "reset --no-snapshot --dry-run";
    // In this round m3's member still runs, so a reset must be able to ask it who else is a member.
    if pod == "leaves" {
        assert_has(&etcdha(masters, 3, reset), "etcdha certs check");
    }
    let report = etcdha(masters, 5, &index.command("doctor").replace(" --fix", ""));
    assert!(
        report
            .split("fix: ")
            .nth(1)
            .unwrap()
            .starts_with("etcdha certs renew --all"),
        "{report}"
    );
    let begin = Instant::now();
    etcdha(masters, 0, &Guide::read(PAGE).confirmed("certs renew"));
    run_pod(masters, "m1", pod);
    let time = format!("{pod}: a new pod after {:.0?}", begin.elapsed());
    wait_for_all(masters);
    etcdha(masters, 0, "certs check");
    assert_has(&etcdha(masters, 0, reset), "end cluster");
    assert_has(&etcdha(masters, 0, "certs renew --all"), "Nothing to do");
    time
}

#[test]
fn one_command_brings_the_cluster_back() {
    let masters = &Masters::initialized(&["m1", "m2", "m3", "w1"]);
    let [m1, m2, m3, w1] = ["m1", "m2", "m3", "w1"].map(|it| masters.host(it));
    for host in [m2, m3] {
        masters.join().master(host).unwrap();
    }
    masters.join().worker(w1).unwrap();
    masters.declare(
        "stacked",
        &[
            ("m1", ""),
            ("m2", ""),
            ("m3", ""),
            ("w1", "roles: [worker]"),
        ],
    );
    wait_for_all(masters);
    let config = read(m1, KUBEADM_CONFIG).replace(
        "\nnetworking:",
        "\ncertificateValidityPeriod: 1s\nnetworking:",
    );
    for host in [m1, m2, m3] {
        host.write("/root/short.yaml", &config).unwrap();
        shell(host, "kubeadm certs renew all --config /root/short.yaml");
    }
    for host in [m1, m2, m3, w1] {
        expire(
            host,
            "/var/lib/kubelet/pki/kubelet-client-current.pem",
            &m1.path(PKI).join("ca"),
        );
    }
    let found = etcdha(masters, 5, "certs check");
    for file in [
        "w1:/var/lib/kubelet/pki/kubelet-client-current.pem",
        "m1:/etc/kubernetes/scheduler.conf",
    ] {
        assert_has(&found, &format!("{file} error P050"));
    }
    println!("{}", reboot_and_renew(masters, "leaves"));

    for (name, ca) in NAMES
        .iter()
        .flat_map(|name| ["ca", "etcd/ca", "front-proxy-ca"].map(|it| (name, it)))
    {
        expire(
            masters.host(name),
            &format!("{PKI}/{ca}.crt"),
            &m1.path(PKI).join(ca),
        );
    }
    shell(m3, "pkill -9 -x etcd");
    println!("{}", reboot_and_renew(masters, "authorities"));

    etcdha(masters, 0, &Guide::read(PAGE).command("kubeconfig"));
    let mut kubectl = masters.operator().command("kubectl");
    run(kubectl.args(["--kubeconfig=prod.conf", "get", "nodes"])).unwrap();
}
