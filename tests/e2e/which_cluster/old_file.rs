//! A cluster file from before the growth, used with the grown cluster.

use std::fs;
use std::time::{Duration, Instant};

use etcdha_testbed::{EtcdRelease, manifest};

use crate::cluster::Cluster;
use crate::support::Member;

/// Long enough that a busy machine alone does not add the same time again.
const CALL_TIMEOUT: Duration = Duration::from_secs(8);

/// The file with its first member alone.
fn before_the_growth(file: &str) -> String {
    let second = file.find("- name: m2").unwrap();
    file[..second].to_owned()
}

/// m3 was lost, and its host has since bootstrapped its own cluster with the same CA.
async fn a_foreign_etcd_at_a_members_address_counts_as_down(cluster: &Cluster, file: &str) {
    let m3 = cluster.host("m3");
    m3.kill_all();
    fs::remove_dir_all(m3.path("/var/lib/etcd/member")).unwrap();
    m3.write_manifest("etcd.yaml", &manifest::kubeadm_etcd(m3, EtcdRelease::V3_5))
        .unwrap();
    m3.start().unwrap();
    let foreign = Member {
        endpoint: format!("https://{}:2379", m3.address()),
        tls: cluster.tls.clone(),
    };
    foreign.healthy().await;

    let first = format!("--endpoints={}", cluster.endpoints(&["m1"])[0]);
    let status = cluster.run_expecting(5, &["status", "-o", "json", &first]);
    let expected = "answers for another cluster";
    assert!(status.stdout.contains(expected), "{}", status.stdout);

    // A member given in `--without` counts as down, whatever answers at its address now.
    let third = file.find("- name: m3").unwrap();
    cluster.write_file(&file[..third]);
    let restore = ["restore", "after.db", "--dry-run"];
    let lost = ["--replace-running", "--without=m3"];
    cluster.run_expecting(0, &[&restore[..], &lost].concat());
    cluster.write_file(&before_the_growth(file));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_refuses_to_drop_members_missing_from_the_file() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await;
    let file = cluster.file(EtcdRelease::V3_5, "");
    // The snapshot predates the growth too: only the running members and their data know of it.
    cluster.run_expecting(0, &["snapshot", "save", "before.db"]);
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    cluster.run_expecting(0, &["snapshot", "save", "after.db"]);
    let ids = cluster.ids();
    cluster.write_file(&before_the_growth(&file));

    let status = cluster.run_expecting(0, &["status", "-o", "json"]);
    let status: serde_json::Value = serde_json::from_str(&status.stdout).unwrap();
    assert_eq!(status["undeclared"], serde_json::json!(["m2", "m3"]));

    let refuses = |id: &str, file: &str, more: &[&str]| {
        let restore = ["restore", file, "--yes"];
        let restore = [&restore[..], &["--replace-running"], more].concat();
        let refused = cluster.run_expecting(3, &restore);
        let headline = format!("refused [{id}]: nothing was changed");
        assert!(refused.stderr.contains(&headline), "{}", refused.stderr);
    };
    refuses("members-unnamed", "after.db", &[]);
    refuses("members-unnamed", "before.db", &[]);
    refuses("members-unnamed", "after.db", &["--without=m2"]);
    let both = ["--without=m2", "--without=m3"];
    refuses("left-out-lives", "after.db", &both);
    let unknown = ["restore", "after.db", "--without=m7"];
    cluster.run_expecting(2, &unknown);

    // A member that is cut off costs one timeout in total, however many requests there are.
    cluster.host("m3").cut().unwrap();
    let begin = Instant::now();
    let timeout = format!("--timeout={}s", CALL_TIMEOUT.as_secs());
    cluster.run_expecting(5, &["status", &timeout]);
    let took = begin.elapsed();
    assert!(took < CALL_TIMEOUT * 2, "{took:?}");
    println!("status with one of three cut off: {took:?}");
    cluster.host("m3").heal().unwrap();

    a_foreign_etcd_at_a_members_address_counts_as_down(&cluster, &file).await;

    // m1 is down, and its data still knows the others.
    cluster.host("m1").kill_all();
    refuses("members-unnamed", "before.db", &[]);
    cluster.write_file(&file);
    let status = cluster.run(&["status", "-o", "json", "--timeout=3s"]);
    let status: serde_json::Value = serde_json::from_str(&status.stdout).unwrap();
    assert_eq!(status["members"].as_array().unwrap().len(), 3, "{status}");
    assert_eq!(ids.len(), 3);
}
