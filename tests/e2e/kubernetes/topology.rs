//! A master's etcd moves to dedicated hosts and back, while the API is written to.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};

use etcdha_testbed::kubernetes::{Api, ApiClients};
use etcdha_testbed::{BedConfig, Host, HostConfig};

use super::masters::{Masters, READY};
use crate::support::PROGRAM;

const HOSTS: [&str; 3] = ["e1", "e2", "e3"];

/// Name and ID of each member in `member list`.
fn listed(masters: &Masters) -> Vec<(String, String)> {
    let output = masters.run_expecting(0, &["member", "list", "-o", "json"]);
    let list: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    let members = list["members"].as_array().unwrap().iter();
    let text = |member: &serde_json::Value, key: &str| member[key].as_str().unwrap().to_owned();
    members
        .map(|member| (text(member, "name"), text(member, "id")))
        .collect()
}

/// Removes a member with etcdctl, before it is stopped.
fn remove_by_hand(masters: &Masters, name: &str, via: &str) {
    let members = listed(masters);
    let (_, id) = members.iter().find(|(member, _)| member == name).unwrap();
    masters.etcdctl(&masters.urls(&[via]), &["member", "remove", id]);
}

/// The members' data directory. On the dedicated hosts it is a link to another disk.
const DATA: &str = "/var/lib/etcd/data";
const DISK: &str = "/var/lib/etcd/disk";

/// Creates the link as an administrator would, with an absolute path on the host.
fn link_data(host: &Host) {
    fs::create_dir_all(host.path(DISK)).unwrap();
    symlink(DISK, host.path(DATA)).unwrap();
    // etcd runs as its own user there, who must be able to traverse the directory.
    fs::set_permissions(host.path("/var/lib/etcd"), Permissions::from_mode(0o755)).unwrap();
}

fn declare(masters: &Masters, topology: &str, m1: &str, others: &str) {
    let others = HOSTS.map(|name| (name, others));
    masters.declare(topology, &[&[("m1", m1)][..], &others].concat());
    let file = masters.file("etcdha.yaml");
    let text = fs::read_to_string(&file).unwrap();
    let etcd = format!("\netcd:\n  dataDir: {DATA}\n");
    fs::write(file, text.replace("\netcd:\n", &etcd)).unwrap();
}

/// `m1` is a single master. The other hosts have etcd's program and user, as from a package.
fn master_and_etcd_hosts() -> Masters {
    let config = BedConfig::new(PROGRAM).systemd_hosts(&["m1"]);
    let hosts = HOSTS.map(HostConfig::workstation).into_iter();
    let mut masters = Masters::booted(hosts.fold(config, BedConfig::host));
    masters.init("");
    for name in HOSTS {
        masters.install_etcd(name);
        let host = masters.host(name);
        host.check(&["useradd", "--system", "etcd"]).unwrap();
        link_data(host);
    }
    masters
}

fn unmanaged_units_are_left_to_the_operator(masters: &Masters) {
    let text = fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
    let text = text.replace("service: {", "service: {manage: false, ");
    masters.operator().write("unmanaged.yaml", &text).unwrap();
    let args = ["etcd", "move", "--dry-run", "--config=unmanaged.yaml"];
    let plan = masters.run_expecting(0, &args).stdout;
    assert!(plan.contains("systemctl enable --now etcd"), "{plan}");
}

fn runs_with(masters: &Masters, servers: &str) {
    assert_eq!(masters.servers("m1"), servers);
    let status = masters.status();
    let apiserver = &status["apiservers"][0];
    assert_eq!(apiserver["ready"], true, "{status}");
    assert_eq!(
        apiserver["runningEtcdServers"],
        serde_json::json!(servers.split(',').collect::<Vec<_>>()),
        "{status}"
    );
}

/// kubeadm's endpoint list has a member that has left, and lacks two that have joined.
fn kubeadm_config_follows_the_members(masters: &Masters) {
    let (kubectl, map) = (
        masters.kubectl("m1"),
        ["configmap", "kubeadm-config", "--namespace=kube-system"],
    );
    let urls = masters.urls(&["m1", "e1"]).replace(',', "\n    - ");
    let text = format!(
        "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n\
         etcd:\n  external:\n    endpoints:\n    - {urls}\n"
    );
    let patch = serde_json::json!({"data": {"ClusterConfiguration": text}}).to_string();
    kubectl
        .run(&[&["patch"], &map[..], &["--patch", &patch]].concat())
        .unwrap();
    for (command, left) in [
        (["remove", "m1"], &HOSTS[..1]),
        (["promote", "e2"], &HOSTS[..2]),
        (["add", "e3"], &HOSTS[..]),
    ] {
        let args = ["member", command[0], command[1], "--yes"];
        let mut run = masters.start(&args);
        run.wait_for(true, &["kubeadm-config"]);
        run.kill();
        masters.run_expecting(0, &args);
        let found = kubectl.get_json(&map).unwrap();
        let found: serde_json::Value =
            serde_saphyr::from_str(found["data"]["ClusterConfiguration"].as_str().unwrap())
                .unwrap();
        let urls: Vec<_> = left.iter().map(|name| masters.urls(&[name])).collect();
        assert_eq!(
            found["etcd"]["external"]["endpoints"],
            serde_json::json!(urls)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_masters_etcd_moves_to_hosts_of_its_own_and_back() {
    let masters = master_and_etcd_hosts();
    let stacked = masters.manifest("m1");
    let external = masters.urls(&HOSTS);
    declare(&masters, "external", "topology: stacked", "");
    let clients = ApiClients::start(Api::new(masters.host("m1"), &[masters.host("m1")])).unwrap();
    clients.wait_for(5, READY).await.unwrap();

    let early = masters.run_expecting(3, &["etcd", "repoint", "--yes"]);
    assert!(
        early.stderr.contains("etcdha etcd move"),
        "{}",
        early.stderr
    );
    let dry = masters.run_expecting(0, &["etcd", "move", "--dry-run"]);
    for part in [
        "promote e3",
        "write kube-apiserver.yaml (etcd:",
        "e1 e2 e3)",
        "The plan ends there: m1 keeps voting",
    ] {
        assert!(dry.stdout.contains(part), "{part}: {}", dry.stdout);
    }
    unmanaged_units_are_left_to_the_operator(&masters);
    assert_eq!(masters.manifest("m1"), stacked);

    masters.run_expecting(0, &["etcd", "move", "--yes"]);
    runs_with(&masters, &external);
    for name in HOSTS {
        let host = masters.host(name);
        host.check(&["systemctl", "is-enabled", "etcd"]).unwrap();
        let link = fs::symlink_metadata(host.path(DATA)).unwrap();
        assert!(link.is_symlink() && host.path(DISK).join("member/wal").is_dir());
    }
    let only_servers = |text: &str, servers| text.replace(servers, "https://127.0.0.1:2379");
    assert_eq!(only_servers(&masters.manifest("m1"), &external), stacked);
    // No apiserver uses the old member, but it stays until the operator removes it.
    let status = masters.status();
    let members = status["members"].as_array().unwrap();
    assert!(members.iter().any(|it| it["name"] == "m1"), "{status}");

    masters.run_expecting(0, &["etcd", "repoint", "--servers", "previous", "--yes"]);
    assert_eq!(masters.manifest("m1"), stacked);
    masters.run_expecting(0, &["etcd", "move", "--yes"]);
    runs_with(&masters, &external);
    clients.wait_for(5, READY).await.unwrap();

    // With the last old member, the old topology leaves kubeadm's configuration.
    masters.run_expecting(0, &["member", "remove", "m1", "--yes"]);
    let map = ["configmap", "kubeadm-config", "--namespace=kube-system"];
    let map = masters.kubectl("m1").get_json(&map).unwrap().to_string();
    assert!(external.split(',').all(|url| map.contains(url)), "{map}");
    let m1 = masters.host("m1");
    declare(&masters, "external", "roles: [control-plane]", "");
    masters.wait_healthy();
    clients.wait_for(5, READY).await.unwrap();

    kubeadm_config_follows_the_members(&masters);

    declare(&masters, "stacked", "", "topology: external");
    masters.run_expecting(0, &["etcd", "move", "--yes"]);
    runs_with(&masters, &masters.urls(&["m1"]));
    for name in HOSTS {
        remove_by_hand(&masters, name, "m1");
        masters.host(name).kill_all();
    }
    masters.declare("stacked", &[("m1", "")]);
    masters.wait_healthy();
    clients.wait_for(5, READY).await.unwrap();
    let written = clients.verify_stored(&[m1]).unwrap();
    println!("{written} objects acknowledged, none lost");
}
