//! Restores of a member that runs, but does not let etcdha in.

use std::process::Command;

use etcdha_testbed::etcd::connect;
use etcdha_testbed::{Binaries, EtcdRelease, KubeadmPki, capture, wait};

use crate::cluster::Cluster;
use crate::member_add::run::Run;
use crate::operator::expect_code;
use crate::support::{TIMEOUT, bed};

const RESTORE: [&str; 3] = ["restore", "etcd.db", "--yes"];

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_rejects_etcdha_is_not_taken_for_dead() {
    let cluster = Cluster::on(bed(["m1"]), EtcdRelease::V3_5).await;
    let endpoint = &cluster.endpoints(&["m1"])[0];
    let mut client = connect(endpoint, Some(&cluster.tls), TIMEOUT)
        .await
        .unwrap();
    client.user_add("root", "old", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    let save = ["snapshot", "save", "etcd.db"];
    expect_code(with_password(&cluster, "old", &save), 0, &save);

    a_foreign_certificate_is_named(&cluster);
    writes_that_a_rollback_sets_aside_are_named(&cluster);

    // Nobody is left to ask, so only the snapshot shows that a user will be needed.
    cluster.host("m1").kill_all();
    let refused = cluster.run_expecting(3, &RESTORE).stderr;
    assert!(refused.contains("[user-needed]"), "{refused}");
    assert!(refused.contains("is on in the snapshot"), "{refused}");
}

fn with_password(cluster: &Cluster, password: &str, arguments: &[&str]) -> Command {
    let mut command = cluster.etcdha(arguments);
    command.env("ETCDHA_USER", format!("root:{password}"));
    command
}

/// Runs etcdctl as the user root, and returns whether it has succeeded.
fn etcdctl(cluster: &Cluster, password: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new(Binaries::find().etcdctl(EtcdRelease::V3_5).unwrap());
    command
        .arg(format!("--endpoints={}", cluster.endpoints(&["m1"])[0]))
        .arg(format!("--cacert={}", cluster.tls.ca.display()))
        .arg(format!("--cert={}", cluster.tls.cert.display()))
        .arg(format!("--key={}", cluster.tls.key.display()))
        .arg(format!("--user=root:{password}"))
        .args(arguments);
    capture(&mut command).unwrap().status.success()
}

/// Nobody writes, so the member's log does not show that it has a quorum.
fn a_foreign_certificate_is_named(cluster: &Cluster) {
    let other = KubeadmPki::create(&cluster.dir.join("other")).unwrap();
    other.issue_node("other", &[]).unwrap();
    let foreign = other.client();
    let cert = format!("--cert={}", foreign.cert.display());
    let key = format!("--key={}", foreign.key.display());
    let commands: [(&[&str], i32); 3] = [
        (&["status"], 1),
        (&RESTORE, 3),
        (&["recover", "rescued.db", "--yes"], 3),
    ];
    for (command, code) in commands {
        let arguments = [command, &[&cert, &key]].concat();
        let output = expect_code(with_password(cluster, "old", &arguments), code, &arguments);
        let text = output.stderr;
        assert!(
            text.contains("does not accept the client certificate"),
            "{text}"
        );
        assert!(!text.contains("etcdha recover"), "{text}");
    }
}

/// The password has changed since the snapshot, which shows only when the restored member runs.
fn writes_that_a_rollback_sets_aside_are_named(cluster: &Cluster) {
    let changes: [&[&str]; 5] = [
        &["auth", "disable"],
        &["user", "delete", "root"],
        &["user", "add", "root:new"],
        &["user", "grant-role", "root", "root"],
        &["auth", "enable"],
    ];
    for change in changes {
        assert!(etcdctl(cluster, "old", change), "{change:?}");
    }

    let restore = [&RESTORE[..], &["--replace-running"]].concat();
    let mut run = Run::of(with_password(cluster, "new", &restore), TIMEOUT);
    // The run blocks at its next line of output.
    run.wait_for(true, &["wait until 1 member of the new cluster"]);
    wait::until_true("a write to the restored data", TIMEOUT, || {
        etcdctl(cluster, "old", &["put", "precious", "1"])
    })
    .unwrap();
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(1), "{text}");
    let (_, error) = text.split_once("error: step").unwrap();
    for words in [
        "ETCDHA_USER",
        "does not have those writes",
        ".etcdha-undone-",
    ] {
        assert!(error.contains(words), "{words}: {text}");
    }
    assert!(!error.contains("as before"), "{text}");
    assert!(etcdctl(cluster, "new", &["get", "precious"]));
}
