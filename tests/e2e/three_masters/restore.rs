//! All masters lose etcd's data; one command brings the cluster back from a snapshot, also when it was killed on the
//! way, and a living one is put back when it can't be restored.

use std::fs;
use std::process::{Child, Command, Stdio};

use etcdha_testbed::etcd::{ClientTls, connect};
use etcdha_testbed::kubernetes::Kubeadm;
use etcdha_testbed::wait;
use serde_json::Value;

use super::NAMES;
use crate::kubernetes::masters::{ETCD, Masters, READY};

fn create(masters: &Masters, name: &str) {
    let words = ["create", "configmap", name, "--from-literal=word=here"];
    masters.kubectl("m1").run(&words).unwrap();
}

/// The version that a list of ConfigMaps has.
fn version(masters: &Masters) -> String {
    // kubectl's own lists have none.
    let path = "/api/v1/namespaces/default/configmaps";
    let raw = masters.kubectl("m1").run(&["get", "--raw", path]).unwrap();
    let list: Value = serde_json::from_str(&raw.stdout).unwrap();
    list["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .to_owned()
}

fn watch_path(version: &str) -> String {
    format!(
        "/api/v1/namespaces/default/configmaps?watch=1&resourceVersion={version}&timeoutSeconds=600"
    )
}

/// A watch that is open when the disaster comes.
fn open_watch(masters: &Masters, version: &str) -> Child {
    let path = watch_path(version);
    let kubectl = masters.kubectl("m2");
    let mut command: Command = kubectl.command(&["get", "--raw", &path]).unwrap();
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().unwrap()
}

fn has(masters: &Masters, master: &str, name: &str) -> bool {
    let words = [
        "get",
        "configmap",
        name,
        "--ignore-not-found",
        "--output=name",
    ];
    let found = masters.kubectl(master).run(&words).unwrap();
    !found.stdout.trim().is_empty()
}

/// Every master loses its power, and etcd's data.
fn all_is_lost(masters: &Masters) {
    for name in NAMES {
        masters.host(name).kill_all();
    }
    for name in NAMES {
        let host = masters.host(name);
        fs::remove_dir_all(host.path("/var/lib/etcd/member")).unwrap();
        host.start().unwrap();
    }
}

/// Leaves the first minutes behind: an apiserver whose etcd begins anew writes hundreds of revisions by itself, and where a snapshot
/// has fewer, that etcd counts as one with something to lose.
async fn grow_older(masters: &Masters) {
    let pki = masters.host("m1").path("/etc/kubernetes/pki/etcd");
    let tls = ClientTls {
        ca: pki.join("ca.crt"),
        cert: pki.join("healthcheck-client.crt"),
        key: pki.join("healthcheck-client.key"),
    };
    let url = masters.urls(&["m1"]);
    let mut client = connect(&url, Some(&tls), READY).await.unwrap();
    for _ in 0..2000 {
        client.put("/age", "older", None).await.unwrap();
    }
}

/// Returns how long it took.
pub(super) async fn play(masters: &Masters) -> String {
    let kubeadm = Kubeadm::new(masters.host("m1"), ETCD).unwrap();
    let controllers = ["control-plane", "controller-manager"];
    kubeadm.phase(&controllers).unwrap();
    grow_older(masters).await;
    one_that_fails_before_its_proof_puts_a_living_control_plane_back(masters);
    let took = all_lost_data_comes_back_by_one_command(masters);
    one_that_is_killed_while_apiservers_come_back_is_finished_and_wipes_nothing(masters);
    took
}

/// Returns how long it took.
fn all_lost_data_comes_back_by_one_command(masters: &Masters) -> String {
    create(masters, "precious");
    masters.run_expecting(0, &["snapshot", "save", "etcd.db"]);
    create(masters, "lost");
    let seen = version(masters);
    let mut watch = open_watch(masters, &seen);
    all_is_lost(masters);

    let words = [
        "snapshot",
        "restore",
        "--cluster",
        "etcd.db",
        "--yes",
        "-o",
        "json",
    ];
    let restored = masters.run_expecting(0, &words);
    let report: Value = serde_json::from_str(&restored.stdout).unwrap();
    assert_eq!(report["apiservers"], serde_json::json!(NAMES));
    let took = format!(
        "recovery of three masters: {} s, down {} s",
        report["recoverySeconds"], report["downSeconds"]
    );
    for name in NAMES {
        masters.kubectl(name).wait_ready(READY).unwrap();
        assert!(has(masters, name, "precious"), "{name}");
        assert!(!has(masters, name, "lost"), "{name}");
    }

    // The open watch ended, and one that goes on from what it saw is told to list again.
    watch.wait().unwrap();
    let path = watch_path(&seen);
    let told = masters
        .kubectl("m1")
        .capture(&["get", "--raw", &path])
        .unwrap();
    let told = format!("{}{}", told.stdout, told.stderr);
    assert!(
        told.contains("too old resource version") || told.contains("has been compacted"),
        "{told}"
    );
    controllers_go_on(masters);

    create(masters, "after");
    let again = masters.run_expecting(0, &words[..5]);
    assert!(again.stdout.contains("Nothing to do"), "{}", again.stdout);
    assert!(has(masters, "m3", "after"));
    took
}

/// A new namespace gets its service account from a controller.
fn controllers_go_on(masters: &Masters) {
    let kubectl = masters.kubectl("m1");
    kubectl.run(&["create", "namespace", "fresh"]).unwrap();
    wait::until("the controllers to go on", READY, || {
        let words = ["--namespace=fresh", "get", "serviceaccount", "default"];
        kubectl.run(&words).map(drop)
    })
    .unwrap();
}

fn one_that_is_killed_while_apiservers_come_back_is_finished_and_wipes_nothing(masters: &Masters) {
    masters.run_expecting(0, &["snapshot", "save", "second.db"]);
    create(masters, "lost-again");
    all_is_lost(masters);
    let words = ["snapshot", "restore", "--cluster", "second.db", "--yes"];
    let mut run = masters.start(&words);
    run.wait_for(true, &["put kube-apiserver.yaml back", "m2"]);
    run.kill();
    // m1 serves by now, and is written to.
    create(masters, "between");
    masters.run_expecting(0, &words);
    for name in NAMES {
        masters.kubectl(name).wait_ready(READY).unwrap();
        for kept in ["precious", "after", "between"] {
            assert!(has(masters, name, kept), "{kept} on {name}");
        }
        assert!(!has(masters, name, "lost-again"), "{name}");
    }
}

fn one_that_fails_before_its_proof_puts_a_living_control_plane_back(masters: &Masters) {
    masters.run_expecting(0, &["snapshot", "save", "first.db"]);
    create(masters, "recent");
    let before = NAMES.map(|name| masters.manifest(name));
    let cert = masters.host("m2").path("/etc/kubernetes/pki/etcd/peer.crt");
    let good = fs::read(&cert).unwrap();
    fs::write(&cert, "no certificate").unwrap();
    let words = [
        "snapshot",
        "restore",
        "--cluster",
        "first.db",
        "--yes",
        "--replace-living",
        "--wait=30s",
    ];
    let failed = masters.run_expecting(1, &words);
    assert!(
        failed.stderr.contains("everything is as before"),
        "{}",
        failed.stderr
    );
    fs::write(&cert, good).unwrap();
    assert_eq!(NAMES.map(|name| masters.manifest(name)), before);
    for name in NAMES {
        masters.kubectl(name).wait_ready(READY).unwrap();
        assert!(has(masters, name, "recent"), "{name}");
    }
}
