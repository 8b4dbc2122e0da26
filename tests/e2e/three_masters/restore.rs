//! All masters lose etcd's data. One command restores the cluster from a snapshot, even if it is
//! killed halfway, and a running cluster is rolled back if the restore fails.

use std::fs;
use std::process::{Child, Command, Stdio};

use etcdha_testbed::etcd::{ClientTls, connect};
use etcdha_testbed::wait;
use serde_json::Value;

use super::NAMES;
use crate::kubernetes::masters::{Masters, READY};

pub(super) fn create(masters: &Masters, name: &str) {
    let words = ["create", "configmap", name, "--from-literal=word=here"];
    masters.kubectl("m1").run(&words).unwrap();
}

/// The resource version of a list of ConfigMaps.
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

pub(super) fn has(masters: &Masters, master: &str, name: &str) -> bool {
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

/// Every master loses power and etcd's data.
fn lose_all_data(masters: &Masters) {
    for name in NAMES {
        masters.host(name).power_off().unwrap();
    }
    for name in NAMES {
        let host = masters.host(name);
        fs::remove_dir_all(host.path("/var/lib/etcd/member")).unwrap();
        host.power_on().unwrap();
    }
}

/// Advances the revision. An apiserver on an empty etcd writes hundreds of revisions by itself, and
/// if a snapshot has fewer, that etcd counts as having data to lose.
async fn advance_revision(masters: &Masters) {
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
pub(super) async fn run_all(masters: &Masters) -> String {
    masters.record_writes();
    advance_revision(masters).await;
    a_restore_that_fails_before_verification_is_rolled_back(masters);
    let took = all_lost_data_comes_back_by_one_command(masters);
    a_restore_killed_while_apiservers_restart_is_finished_and_wipes_nothing(masters);
    masters.assert_works();
    took
}

/// Returns how long it took.
fn all_lost_data_comes_back_by_one_command(masters: &Masters) -> String {
    create(masters, "precious");
    masters.run_expecting(0, &["snapshot", "save", "etcd.db"]);
    create(masters, "lost");
    let seen = version(masters);
    let mut watch = open_watch(masters, &seen);
    lose_all_data(masters);

    let words = ["restore", "etcd.db", "--yes", "-o", "json"];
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

    // The open watch has ended, and one that resumes from its version is told to relist.
    watch.wait().unwrap();
    let path = watch_path(&seen);
    let output = masters
        .kubectl("m1")
        .capture(&["get", "--raw", &path])
        .unwrap();
    let output = format!("{}{}", output.stdout, output.stderr);
    assert!(
        output.contains("too old resource version") || output.contains("has been compacted"),
        "{output}"
    );
    controllers_resume(masters);

    create(masters, "after");
    let again = masters.run_expecting(0, &words[..3]);
    assert!(again.stdout.contains("Nothing to do"), "{}", again.stdout);
    assert!(has(masters, "m3", "after"));
    took
}

/// A new namespace gets its service account from a controller.
fn controllers_resume(masters: &Masters) {
    let kubectl = masters.kubectl("m1");
    kubectl.run(&["create", "namespace", "fresh"]).unwrap();
    wait::until("the controllers to go on", READY, || {
        let words = ["--namespace=fresh", "get", "serviceaccount", "default"];
        kubectl.run(&words).map(drop)
    })
    .unwrap();
}

fn a_restore_killed_while_apiservers_restart_is_finished_and_wipes_nothing(masters: &Masters) {
    masters.run_expecting(0, &["snapshot", "save", "second.db"]);
    create(masters, "lost-again");
    lose_all_data(masters);
    let words = ["restore", "second.db", "--yes"];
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

fn a_restore_that_fails_before_verification_is_rolled_back(masters: &Masters) {
    masters.run_expecting(0, &["snapshot", "save", "first.db"]);
    create(masters, "recent");
    let before = NAMES.map(|name| masters.manifest(name));
    let cert = masters.host("m2").path("/etc/kubernetes/pki/etcd/peer.crt");
    let good = fs::read(&cert).unwrap();
    fs::write(&cert, "no certificate").unwrap();
    let words = [
        "restore",
        "first.db",
        "--yes",
        "--replace-running",
        "--wait=30s",
    ];
    let failed = masters.run_expecting(1, &words);
    for words in ["m2 does not serve", "everything is as before"] {
        assert!(failed.stderr.contains(words), "{}", failed.stderr);
    }
    fs::write(&cert, good).unwrap();
    assert_eq!(NAMES.map(|name| masters.manifest(name)), before);
    for name in NAMES {
        masters.kubectl(name).wait_ready(READY).unwrap();
        assert!(has(masters, name, "recent"), "{name}");
    }
}
