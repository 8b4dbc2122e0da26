//! `apply` on hosts without a cluster, and `reset`.

use std::fs;
use std::net::Ipv4Addr;

use etcdha_testbed::documents::ensure_keeps_shape;
use etcdha_testbed::kubernetes::{Kubernetes, SHARED_MACHINE};
use etcdha_testbed::{BedConfig, Host, Output, capture, wait};
use serde_json::Value;

use super::apply::{Fault, interrupt_every_step, read, reinstall};
use crate::guide::{Guide, words};
use crate::kubernetes::masters::{ETCD, Masters, READY};
use crate::kubernetes::packages;
use crate::support::{PROGRAM, json};

/// There is no image of CoreDNS.
const KUBEADM: &str = "apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
skipPhases: [addon/coredns]
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
networking: {podSubnet: 10.244.0.0/16}
apiServer: {extraArgs: [{name: max-requests-inflight, value: '444'}]}
";

/// An object with the definition of its kind, and a network plugin that names a master.
const ADDON: &str = "apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ropes.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: ropes, kind: Rope}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: example.com/v1, kind: Rope, metadata: {name: first}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: plugin, namespace: kube-system}
spec:
  selector: {matchLabels: {a: b}}
  template:
    metadata: {labels: {a: b}}
    spec:
      nodeSelector: {where: nowhere}
      containers: [{name: a, image: a, env: [{name: KUBERNETES_SERVICE_HOST, value: m1}]}]
";

/// Bare hosts, and the files for a cluster of all of them. Names tell the roles.
pub(super) fn bare(names: &[&str]) -> Masters {
    let masters = Masters::booted(BedConfig::new(PROGRAM).systemd_hosts(names));
    let config = format!("{KUBEADM}{SHARED_MACHINE}");
    masters.operator().write("kubeadm.yaml", &config).unwrap();
    declare(&masters, names, "");
    masters
}

pub(super) fn declare(masters: &Masters, names: &[&str], more: &str) {
    let is_external = names.contains(&"e1");
    let tag = Kubernetes::find().etcd_tag(ETCD).unwrap();
    let mut text = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\ntopology: {}\n\
         etcd: {{version: {tag}, service: {{binary: /usr/local/bin/etcd}}}}\n\
         kubeadm: {{config: kubeadm.yaml}}\n{more}members:\n",
        if is_external { "external" } else { "stacked" }
    );
    for name in names {
        text += &member_line(masters, name, is_external);
    }
    masters.operator().write("etcdha.yaml", &text).unwrap();
}

/// Returns the entry of a host in the cluster file.
pub(super) fn member_line(masters: &Masters, name: &str, is_external: bool) -> String {
    let roles = match name.as_bytes()[0] {
        b'w' => ", roles: [worker]",
        b'm' if is_external => ", roles: [control-plane]",
        _ => "",
    };
    let address = masters.host(name).address();
    format!("- {{name: {name}, address: {address}, ssh: {name}{roles}}}\n")
}

pub(super) fn edit(masters: &Masters, file: &str, from: &str, to: &str) {
    let text = fs::read_to_string(masters.file(file)).unwrap();
    assert!(text.contains(from), "{text}");
    masters
        .operator()
        .write(file, &text.replacen(from, to, 1))
        .unwrap();
}

/// While `body` runs, each call of kubeadm on the host first runs these shell commands.
pub(super) fn with_kubeadm(host: &Host, commands: &str, body: impl FnOnce()) {
    let found = host.check(&["sh", "-c", "command -v kubeadm"]).unwrap();
    let kubeadm = found.stdout.trim();
    let script = format!("#!/bin/sh\n{commands}\nexec /tmp/real/kubeadm \"$@\"\n");
    host.write("/tmp/kubeadm", &script).unwrap();
    for command in [
        &["install", "-D", kubeadm, "/tmp/real/kubeadm"][..],
        &["chmod", "755", "/tmp/kubeadm"],
        &["mount", "--bind", "/tmp/kubeadm", kubeadm],
    ] {
        host.check(command).unwrap();
    }
    body();
    host.check(&["umount", kubeadm]).unwrap();
}

fn refused(masters: &Masters, command: &[&str], id: &str) {
    let output = masters
        .run_expecting(3, &[command, &["--yes"]].concat())
        .stderr;
    assert!(output.contains(&format!("[{id}]")), "{output}");
}

/// Waits until exactly these Nodes are ready, and returns the result of an `apply` with nothing to do.
pub(super) fn is_complete(masters: &Masters, nodes: &[&str]) -> Value {
    let result = json(&masters.run_expecting(0, &["apply", "-o", "json"]).stdout);
    assert_eq!(result["result"], "unchanged", "{result}");
    let is_redundant = result["controlPlane"]["toleratesMasterFailure"] == true;
    assert_eq!(is_redundant, nodes.contains(&"m2"), "{result}");
    wait::until("the Nodes to be ready", READY, || {
        let rows = masters
            .kubectl("m1")
            .run(&["get", "nodes", "--no-headers"])?
            .stdout;
        let ready = rows.lines().filter(|row| row.contains(" Ready "));
        let ready: Vec<_> = ready.filter_map(|row| row.split(' ').next()).collect();
        anyhow::ensure!(
            ready == nodes && rows.lines().count() == nodes.len(),
            "{rows}"
        );
        Ok(())
    })
    .unwrap();
    masters.wait_healthy();
    masters.assert_works();
    result
}

fn is_bare(masters: &Masters, name: &str) {
    let host = masters.host(name);
    for path in [
        "/etc/kubernetes/kubelet.conf",
        "/etc/kubernetes/pki/ca.crt",
        "/var/lib/etcd/member",
        "/etc/etcdha/frontend",
    ] {
        assert!(!host.path(path).exists(), "{name}: {path}");
    }
    assert!(!read(host, "/etc/hosts").contains("etcdha"), "{name}");
    let left = "pgrep -a 'etcd$|kube-apiserver|haproxy|nginx|keepalived'; nft list tables | grep etcdha; \
                ip route show table all | grep 169.254.247";
    assert_eq!(host.run(&["sh", "-c", left]).unwrap().stdout, "", "{name}");
}

/// Cuts the power of these hosts, and boots them as new installations.
pub(super) fn reinstall_all(masters: &Masters, names: &[&str]) {
    let hosts = names.iter().map(|name| masters.host(name));
    hosts.clone().for_each(|host| host.power_off().unwrap());
    for host in hosts {
        reinstall(host);
        let has_sshd = || host.check(&words("systemctl is-active ssh"));
        wait::until("sshd", READY, has_sshd).unwrap();
    }
}

/// kubectl on the operator's machine.
pub(super) fn kubectl(masters: &Masters, arguments: &[&str]) -> Output {
    let mut command = masters.operator().command("kubectl");
    capture(
        command
            .args(["--kubeconfig=prod.conf", "--request-timeout=3s"])
            .args(arguments),
    )
    .unwrap()
}

#[test]
fn three_masters_are_created_reached_from_outside_and_reset() {
    const NODES: [&str; 5] = ["m1", "m2", "m3", "w1", "w2"];
    let masters = &bare(&NODES);
    let outside = Ipv4Addr::from_bits(masters.host("m1").address().to_bits() + 100);
    let more = format!(
        "addons: [addon.yaml]\npki: {{leafValidity: 5y}}\n\
         frontend: {{proxy: {{program: haproxy, address: {outside}, interface: eth0}}}}\n"
    );
    declare(masters, &NODES, &more);
    // kubeadm requires it of every member's certificate.
    edit(
        masters,
        "etcdha.yaml",
        "ssh: m2",
        "ssh: m2, extraNames: [m2.example]",
    );
    bad_input_changes_nothing(masters, outside);

    let page = Guide::read("start/kubernetes.md");
    let output = masters.run_expecting(0, &words(&page.confirmed("apply")));
    assert!(
        !format!("{output:?}").contains("has restarted"),
        "{output:?}"
    );
    let first = read(masters.host("m1"), "/etc/kubernetes/manifests/etcd.yaml");
    assert!(first.contains("--initial-cluster-state=existing"));
    let result = is_complete(masters, &NODES);
    let warning = result["warnings"][0].as_str().unwrap();
    assert!(
        warning.contains("DaemonSet kube-system/plugin names m1"),
        "{result}"
    );
    assert!(
        masters
            .manifest("m3")
            .contains("--max-requests-inflight=444")
    );
    for name in ["m1", "m3"] {
        let left = masters
            .host(name)
            .check(&["kubeadm", "certs", "check-expiration"])
            .unwrap()
            .stdout;
        assert!(left.matches(" 4y3").count() >= 10, "{left}");
    }
    let tokens = masters
        .host("m1")
        .check(&["kubeadm", "token", "list"])
        .unwrap()
        .stdout;
    assert!(
        tokens.lines().skip(1).all(|row| row.contains("<invalid>")),
        "{tokens}"
    );

    masters.run_expecting(0, &words(&page.command("kubeconfig")));
    the_address_moves(masters, outside);
    edit(masters, "etcdha.yaml", "haproxy", "nginx");
    edit(masters, "addon.yaml", "first", "second");
    masters.run_expecting(0, &["apply", "--yes"]);
    assert!(
        kubectl(masters, &["get", "ropes"])
            .stdout
            .contains("second")
    );
    assert_eq!(
        masters
            .host("m1")
            .run(&["pgrep", "haproxy"])
            .unwrap()
            .stdout,
        ""
    );

    reset_in_two_steps(masters, &NODES);

    declare(masters, &["m1", "w1", "w2"], "");
    masters.run_expecting(0, &["apply", "--yes"]);
    is_complete(masters, &["m1", "w1", "w2"]);
}

fn reset_in_two_steps(masters: &Masters, nodes: &[&str]) {
    refused(masters, &["reset", "m3"], "quorum-at-risk");
    let plan = masters.run_expecting(0, &["reset", "w1", "w2", "--dry-run"]);
    assert!(
        plan.stdout.contains("No node but w1, w2 takes pods"),
        "{plan:?}"
    );
    masters.run_expecting(0, &["reset", "w2", "m3", "--allow-quorum-risk", "--yes"]);
    is_bare(masters, "w2");
    is_bare(masters, "m3");
    assert_eq!(
        kubectl(masters, &["get", "nodes", "-o=name"]).stdout,
        "node/m1\nnode/m2\nnode/w1\n"
    );
    masters.run_expecting(2, &["reset"]);
    let plan = masters.run_expecting(0, &["reset", "--dry-run", "-o", "json"]);
    let steps = json(&plan.stdout)["steps"].as_array().unwrap().clone();
    let lines = steps
        .iter()
        .map(|step| format!("{} {}\n", step["on"], step["action"]["kind"]));
    insta::assert_snapshot!(
        "the_plan_that_ends_a_cluster",
        String::from_iter(lines).replace('"', "")
    );
    let result = json(
        &masters
            .run_expecting(0, &["reset", "--yes", "-o", "json"])
            .stdout,
    );
    masters.run_expecting(
        0,
        &["snapshot", "verify", result["snapshot"].as_str().unwrap()],
    );
    for name in nodes {
        is_bare(masters, name);
    }
    let kept = masters
        .host("m1")
        .check(&["find", "/var/lib/etcd", "-name", "db"]);
    assert!(kept.unwrap().stdout.contains(".etcdha-removed-"));
    // The last masters keep the cluster's keys. m3 has left while others had them.
    let script = "cd /var/lib/etcdha/backups/pki.* && ls ca.key sa.key etcd/ca.key";
    masters.host("m1").check(&["sh", "-c", script]).unwrap();
    assert!(masters.host("m3").check(&["sh", "-c", script]).is_err());
    assert!(
        masters
            .run_expecting(0, &["reset"])
            .stdout
            .contains("Nothing to do")
    );
}

fn bad_input_changes_nothing(masters: &Masters, outside: Ipv4Addr) {
    let before = fs::read(masters.file("etcdha.yaml")).unwrap();
    refused(masters, &["apply"], "addon-unusable");
    masters.operator().write("addon.yaml", ADDON).unwrap();
    edit(
        masters,
        "kubeadm.yaml",
        "networking:",
        "controlPlaneEndpoint: other\nnetworking:",
    );
    refused(masters, &["apply"], "kubeadm-config-unusable");
    edit(masters, "kubeadm.yaml", "controlPlaneEndpoint: other\n", "");
    // The test hosts have no IPVS: tests/ipvs/outside.sh runs that variant.
    edit(masters, "etcdha.yaml", "haproxy", "lvs");
    refused(masters, &["apply"], "host-unfit");
    edit(masters, "etcdha.yaml", "lvs", "haproxy");
    let (m3, w2) = (masters.host("m3"), masters.host("w2"));
    for (host, file) in [
        (m3, "/var/lib/etcd/data"),
        (w2, "/etc/kubernetes/manifests/etcd.yaml"),
    ] {
        host.write(file, "").unwrap();
        refused(masters, &["apply"], "cluster-exists");
        fs::remove_file(host.path(file)).unwrap();
    }
    let address = |verb| {
        w2.check(&[
            "ip",
            "address",
            verb,
            &format!("{outside}/24"),
            "dev",
            "eth0",
        ])
    };
    address("add").unwrap();
    refused(masters, &["apply"], "vip-in-use");
    address("del").unwrap();
    masters
        .host("m1")
        .check(&["ip", "neighbour", "flush", "all"])
        .unwrap();
    let plan = masters.run_expecting(0, &["apply", "--dry-run"]).stdout;
    assert!(
        plan.contains("create cluster prod") && plan.contains("New masters: m1, m2, m3."),
        "{plan}"
    );
    let plan = masters.run_expecting(0, &["apply", "--dry-run", "-o", "json"]);
    ensure_keeps_shape("cc048fb/output/apply-dry-run.json", &json(&plan.stdout)).unwrap();
    assert_eq!(fs::read(masters.file("etcdha.yaml")).unwrap(), before);
    assert!(!masters.host("m1").path("/etc/kubernetes/pki").exists());
}

fn the_address_moves(masters: &Masters, outside: Ipv4Addr) {
    let config = fs::read_to_string(masters.file("prod.conf")).unwrap();
    assert_eq!(json(&config)["current-context"], "prod");
    let has_it = |name: &&&str| {
        let addresses = masters.host(name).check(&["ip", "address"]).unwrap().stdout;
        addresses.contains(&format!("{outside}/32"))
    };
    let owners: Vec<_> = super::NAMES.iter().filter(has_it).collect();
    let [owner] = owners[..] else {
        panic!("{owners:?}")
    };
    masters.host(owner).power_off().unwrap();
    wait::until("kubectl to go on", READY, || {
        let output = kubectl(masters, &["get", "rope", "first"]);
        anyhow::ensure!(output.status.success(), "{output:?}");
        Ok(())
    })
    .unwrap();
    // Without the proxies, too, and although the CA is named on the host that is off.
    let direct = format!("--server={}:6443", masters.host(owner).address());
    masters.run_expecting(0, &["kubeconfig", &direct, "--out", "prod.conf", "--force"]);
    assert!(kubectl(masters, &["get", "rope", "first"]).status.success());
    masters.host(owner).power_on().unwrap();
    masters.operator().write("prod.conf", &config).unwrap();
    masters.wait_healthy();
}

#[test]
fn hosts_without_kubernetes_get_it_from_packages() {
    let nodes = ["m1", "m2", "m3", "w1"];
    let masters = &bare(&["m1", "m2", "m3", "w1", "source"]);
    declare(masters, &nodes, "");
    let file = packages::bundle(masters, "source");
    for name in nodes {
        packages::strip(masters.host(name));
    }
    refused(masters, &["apply"], "kubernetes-missing");
    let mut damaged = fs::read(masters.file(file)).unwrap();
    damaged.truncate(1 << 20);
    fs::write(masters.file("damaged.tar.gz"), damaged).unwrap();
    refused(
        masters,
        &["apply", "--packages=damaged.tar.gz"],
        "packages-damaged",
    );
    edit(masters, "etcdha.yaml", "version: 3.5.", "version: 3.5.1");
    refused(masters, &["apply", "--packages", file], "image-missing");
    assert!(!masters.host("m1").path("/usr/bin/kubeadm").exists());
    declare(masters, &nodes, "");
    masters.run_expecting(0, &["apply", "--packages", file, "--yes"]);
    is_complete(masters, &nodes);
    let again = masters
        .run_expecting(0, &["apply", "--packages", file])
        .stdout;
    assert!(again.contains("Nothing to do"), "{again}");
}

#[test]
fn a_kubeadm_that_has_ended_before_a_certificate_is_continued() {
    const NODES: [&str; 3] = ["m1", "m2", "m3"];
    let masters = &bare(&NODES);
    // With this, the other masters join the first one.
    let join = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: JoinConfiguration\n---\napiVersion:";
    edit(masters, "kubeadm.yaml", "apiVersion:", join);
    for (name, phase, file) in [
        ("m1", "phase certs ca", "ca"),
        ("m2", "phase control-plane-prepare", "apiserver"),
    ] {
        let (host, file) = (masters.host(name), format!("/etc/kubernetes/pki/{file}"));
        let interrupted = format!(
            "case \"$*\" in *'{phase}'*) /tmp/real/kubeadm \"$@\"; rm {file}.crt; \
             rm -f /etc/kubernetes/manifests/kube-*; exit 1;; esac"
        );
        with_kubeadm(host, &interrupted, || {
            let failed = masters.run_expecting(4, &["apply", "--yes"]).stderr;
            let expected = format!("kubeadm on {name} exited with 1");
            assert!(failed.contains(&expected), "{failed}");
        });
        assert!(host.path(format!("{file}.key")).exists());
    }
    masters.run_expecting(0, &["apply", "--yes"]);
    is_complete(masters, &NODES);
    for (name, file) in [("m1", "ca"), ("m2", "apiserver")] {
        let kept = format!("/etc/kubernetes/pki/{file}.key.unused-1");
        assert!(masters.host(name).path(&kept).exists(), "{name}");
    }
}

#[test]
fn masters_that_have_begun_together_finish_together() {
    const NODES: [&str; 3] = ["m1", "m2", "m3"];
    let masters = &bare(&NODES);
    let fails = "case \"$*\" in *--skip-token-print*) exit 1;; esac";
    with_kubeadm(masters.host("m3"), fails, || {
        let failed = masters.run_expecting(4, &["apply", "--yes"]).stderr;
        assert!(failed.contains("kubeadm on m3 exited with 1"), "{failed}");
    });
    let m3 = member_line(masters, "m3", false);
    edit(masters, "etcdha.yaml", &m3, "#m3\n");
    let refused = masters
        .run_expecting(3, &["apply", "--yes", "--allow-two"])
        .stderr;
    assert!(refused.contains("put that master back"), "{refused}");
    edit(masters, "etcdha.yaml", "#m3\n", &m3);

    masters.run_expecting(0, &["apply", "--yes"]);
    is_complete(masters, &NODES);
    let config = [
        "get",
        "-n=kube-system",
        "configmap/kubeadm-config",
        "-o=yaml",
    ];
    let config = masters.kubectl("m1").run(&config).unwrap().stdout;
    assert!(config.contains("initial-cluster-state"), "{config}");
    for name in NODES {
        let host = masters.host(name);
        let has = |file: &str| host.path(format!("/etc/kubernetes/{file}")).exists();
        assert_eq!(has("super-admin.conf"), name == "m1");
        assert!(has("pki/etcd/ca.key") && !has("pki/.etcdha-init"), "{name}");
        assert!(read(host, "/etc/kubernetes/manifests/etcd.yaml").contains("state=existing"));
        assert!(read(host, "/etc/kubernetes/kubelet.conf").contains("kubelet-client-current.pem"));
        host.check(&["kubeadm", "certs", "renew", "all"]).unwrap();
    }
}

#[test]
fn five_masters_are_created() {
    let nodes = ["m1", "m2", "m3", "m4", "m5", "w1", "w2"];
    let masters = &bare(&nodes);
    masters.run_expecting(0, &["apply", "--yes"]);
    is_complete(masters, &nodes);

    masters
        .host("w2")
        .check(&["kubeadm", "reset", "--force"])
        .unwrap();
    masters.run_expecting(0, &["node", "clean", "--yes"]);
    is_bare(masters, "w2");
    assert!(masters.host("w1").path("/etc/etcdha/frontend").exists());
}

#[test]
fn the_users_load_balancer_takes_the_place_of_the_front_end() {
    let nodes = ["m1", "m2", "m3", "w1"];
    let masters = &bare(&["m1", "m2", "m3", "w1", "lb"]);
    let (lb, mut config) = (masters.host("lb"), String::new());
    config += "defaults\n mode tcp\n timeout connect 1s\n timeout client 1h\n timeout server 1h\n \
               option redispatch 1\nlisten api\n bind :6443\n";
    for name in super::NAMES {
        config += &format!(
            " server {name} {}:6443 check inter 300ms\n",
            masters.host(name).address()
        );
    }
    lb.check(&["sh", "-ec", "apt-get update; apt-get install --yes haproxy"])
        .unwrap();
    lb.write("/etc/haproxy/haproxy.cfg", &config).unwrap();
    lb.check(&["systemctl", "restart", "haproxy"]).unwrap();
    let endpoint = format!("{}:6443", lb.address());
    declare(
        masters,
        &nodes,
        &format!("apiserver: {{controlPlaneEndpoint: '{endpoint}'}}\n"),
    );
    let result = masters.run_expecting(0, &["apply", "--yes"]).stdout;
    assert!(result.contains("not proven"), "{result}");
    let w1 = masters.host("w1");
    assert!(read(w1, "/etc/kubernetes/kubelet.conf").contains(&endpoint));
    assert!(!w1.path("/etc/etcdha/frontend").exists());
    let said = masters
        .run_expecting(0, &["kubeconfig", "--out", "prod.conf"])
        .stderr;
    assert!(said.contains(&format!("It uses {endpoint}")), "{said}");
    assert_eq!(
        kubectl(masters, &["get", "nodes", "-o=name"])
            .stdout
            .lines()
            .count(),
        4
    );
}

#[test]
fn a_cluster_with_external_etcd_is_created_repaired_and_reset() {
    let masters = &bare(&["e1", "e2", "e3", "m1", "m2", "w1"]);
    refused(masters, &["apply"], "program-missing");
    for name in ["e1", "e2", "e3"] {
        masters.install_etcd(name);
        masters
            .host(name)
            .check(&["useradd", "--system", "etcd"])
            .unwrap();
    }
    masters.run_expecting(0, &["apply", "--yes"]);
    is_complete(masters, &["m1", "m2", "w1"]);
    assert_eq!(masters.servers("m2"), masters.urls(&["e1", "e2", "e3"]));
    assert!(read(masters.host("e2"), "/etc/etcd/etcd.env").contains("existing"));

    let reinstall = "systemctl disable --now etcd && rm -r /etc/etcd /etc/kubernetes/pki /var/lib/etcd \
                     /etc/systemd/system/etcd.service";
    masters.host("e3").check(&["sh", "-c", reinstall]).unwrap();
    masters.run_expecting(0, &["apply", "--yes"]);
    is_complete(masters, &["m1", "m2", "w1"]);
    assert_eq!(masters.servers("m1"), masters.urls(&["e1", "e2", "e3"]));

    // A new CA would be of no use to the objects in that etcd.
    masters.run_expecting(0, &["reset", "m1", "m2", "w1", "--yes"]);
    refused(masters, &["apply"], "cluster-exists");
    masters.run_expecting(0, &["reset", "--yes"]);
    ["e1", "m1", "w1"]
        .iter()
        .for_each(|name| is_bare(masters, name));
    masters.run_expecting(0, &["apply", "--yes"]);
    is_complete(masters, &["m1", "m2", "w1"]);
}

#[test]
fn killed_in_every_step_the_creation_and_the_reset_finish() {
    let nodes = ["m1", "m2", "m3", "w1"];
    let masters = &bare(&nodes);
    interrupt_every_step(masters, "apply", Fault::Killed);
    is_complete(masters, &nodes);
    interrupt_every_step(masters, "reset", Fault::Killed);
    for name in nodes {
        is_bare(masters, name);
    }
}

#[test]
fn with_a_host_lost_in_every_step_the_creation_finishes() {
    let nodes = ["m1", "m2", "m3", "w1"];
    let masters = &bare(&nodes);
    interrupt_every_step(masters, "apply", Fault::HostLost);
    masters.wait_proven();
    is_complete(masters, &nodes);
}
