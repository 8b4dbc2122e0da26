//! `node clean --hand-back`: afterwards the cluster lives with kubeadm alone.

use std::fmt::Write as _;

use etcdha_testbed::{Host, wait};

use super::bare::{bare, declare};
use super::upgrade::{install_previous_release, kubeadm_upgrade};
use crate::guide::{Guide, words};
use crate::kubernetes::masters::{Masters, READY};
use crate::takeover::fixture::{assert_has, etcdha, shell};

const SETTINGS: &str = "apiserver: {controlPlaneEndpoint: 'api.internal:6443'}
frontend: {vip: 169.254.247.1}
backup: {location: /var/backups/etcd}
";

/// Fails if a host has a file, a unit, a rule or a name of etcdha. Snapshots stay.
#[track_caller]
pub(crate) fn assert_has_no_etcdha(host: &Host) {
    let script =
        "find /etc /var/lib /usr/local /opt /home/*/.cache -xdev -name '*etcdha*' 2>/dev/null
        systemctl list-units --plain --no-legend --state active 'etcdha*'
        nft list tables | grep etcdha; grep -i 'etcdha.*front' /etc/hosts; true";
    let found = host.check(&["sh", "-c", script]).unwrap().stdout;
    // A node needs the kernel's settings of `node prepare`, and a timer's stamp is systemd's.
    let stays = |it: &str| it.ends_with("90-etcdha-node.conf") || it.contains("/timers/stamp-");
    let found = Vec::from_iter(found.lines().filter(|it| !stays(it)));
    assert_eq!(found, [""; 0], "{}", host.name());
}

/// Runs a load balancer for these masters at the port of a host.
fn balance(masters: &Masters, on: &str, port: u16, names: &[&str]) {
    let mut config = format!("listen api\n  bind :{port}\n  timeout connect 2s\n");
    for name in names {
        let address = masters.host(name).address();
        writeln!(config, "  server {name} {address}:6443 check").unwrap();
    }
    let host = masters.host(on);
    shell(host, "apt-get update; apt-get install --yes haproxy");
    host.write("/etc/haproxy/haproxy.cfg", &config).unwrap();
    shell(host, "systemctl enable haproxy; systemctl restart haproxy");
}

fn kubectl(masters: &Masters, line: &str) -> String {
    let run = || masters.kubectl("m1").run(&words(line));
    wait::until(line, READY, run).unwrap().stdout
}

#[test]
fn afterwards_the_cluster_reboots_and_kubeadm_joins_a_node_and_upgrades() {
    let nodes = ["m1", "w1", "w2"];
    let masters = &bare(&nodes);
    declare(masters, &nodes[..2], SETTINGS);
    install_previous_release(masters, &nodes);
    etcdha(masters, 0, "apply --yes");
    etcdha(
        masters,
        0,
        "certs rotate front-proxy-ca --yes --allow-quorum-risk",
    );
    masters.record_writes();

    let endpoint = format!("{}:8443", masters.host("w2").address());
    for (named, why) in [
        ("", "through the front end"),
        (" 169.254.247.1:6443", "served by etcdha itself"),
        (" nowhere.invalid:6443", "can't resolve"),
        (&format!(" {endpoint}"), "can't connect"),
    ] {
        let refused = etcdha(masters, 3, &format!("node clean --yes --hand-back{named}"));
        assert_has(&refused, why);
    }
    balance(masters, "w2", 8443, &["m1"]);
    let page = Guide::read("reference/hosts.md").section("Installing etcdha");
    let command = page.confirmed("node clean");
    let command = command.replace("lb.example.com:6443", &endpoint);
    for step in ["restart the kubelet", "remove the front end"] {
        let mut killed = masters.start(&words(&command));
        killed.wait_for(false, &[step]);
        killed.kill();
    }
    println!("{}", etcdha(masters, 0, &command));
    let maps = kubectl(masters, "get configmaps -A -o yaml");
    assert!(
        !maps.contains("etcdha-") && !maps.contains("//api.internal"),
        "{maps}"
    );
    for name in &nodes[..2] {
        assert_has_no_etcdha(masters.host(name));
    }
    masters.assert_works_across_a_reboot();

    let create = words("kubeadm token create --print-join-command");
    let join = masters.host("m1").check(&create).unwrap().stdout;
    assert_has(&join, &endpoint);
    let flags = "--ignore-preflight-errors=all";
    shell(
        masters.host("w2"),
        &format!("sysctl -w net.ipv4.ip_forward=1; {} {flags}", join.trim()),
    );
    kubeadm_upgrade(masters, &nodes);
    assert_has(
        &kubectl(masters, "-n kube-system get configmap kube-proxy -o yaml"),
        &endpoint,
    );
    declare(masters, &nodes, "");
    masters.assert_works();
}

#[test]
fn the_endpoint_keeps_its_name_once_that_leads_to_a_load_balancer() {
    let nodes = ["m1", "w1"];
    let masters = &bare(&["m1", "w1", "lb"]);
    declare(masters, &nodes, SETTINGS);
    etcdha(masters, 0, "apply --yes");
    masters.record_writes();
    balance(masters, "lb", 6443, &["m1"]);
    // This line stands in for DNS.
    let record = format!(
        "echo '{} api.internal' >>/etc/hosts",
        masters.host("lb").address()
    );
    for name in nodes {
        shell(masters.host(name), &record);
    }
    let proxies = || {
        kubectl(
            masters,
            "-n kube-system get pods -l k8s-app=kube-proxy -o name",
        )
    };
    let old_proxies = proxies();
    // This copy of the file is older than the front end. Only the cluster's record has that.
    declare(masters, &nodes, "");
    let hand_back = "node clean --hand-back api.internal:6443 --yes";
    let m1 = masters.host("m1");
    shell(m1, "mv /var/lib/etcdha/applied.json /root");
    assert_has(&etcdha(masters, 3, hand_back), "the cluster file lacks");
    shell(m1, "mv /root/applied.json /var/lib/etcdha");
    etcdha(masters, 0, hand_back);
    assert!(proxies().lines().all(|pod| !old_proxies.contains(pod)));
    for name in nodes {
        assert_has_no_etcdha(masters.host(name));
    }
    masters.assert_works();
    assert_has(
        &etcdha(masters, 0, "node clean --hand-back --yes"),
        "Nothing to do",
    );
    assert_has_no_etcdha(masters.host("m1"));
}
