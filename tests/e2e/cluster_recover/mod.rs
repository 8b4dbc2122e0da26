//! The quorum is lost permanently: all members are killed while clients write, and two of three
//! disks are gone. What is left is recovered and grown again.

mod damage;
mod fixture;
mod variations;

use std::fs;
use std::os::unix::fs::FileExt;

use etcdha_testbed::etcd::{Acked, load, wait_healthy};
use etcdha_testbed::{Binaries, EtcdRelease, Host, Writer, WriterConfig, wait};

use crate::cluster::Cluster;
use crate::guide::{self, Guide};
use crate::member_add::run::Run;
use crate::support::{TIMEOUT, json};
use crate::which_cluster::second_cluster::allow_bootstrap;

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// Number of writers, so that some writes are always in flight.
const WRITERS: usize = 4;

pub(crate) fn etcd_flag() -> String {
    format!(
        "--etcd-binary={}",
        Binaries::find().etcd(EtcdRelease::V3_5).unwrap().display()
    )
}

fn recover(cluster: &Cluster, code: i32, words: &[&str]) -> String {
    let etcd = etcd_flag();
    let recovered = cluster.run_expecting(code, &[&["recover", &etcd, "--yes"], words].concat());
    format!("{}{}", recovered.stdout, recovered.stderr)
}

/// The operator gives a wrong CA: no member can be queried, although all of them work.
async fn an_unreachable_cluster_is_left_alone(cluster: &Cluster) {
    let writer = cluster.writer().await;
    let etcd = etcd_flag();
    let ca = format!("--cacert={}", cluster.tls.cert.display());
    let recover = ["recover", "early.db", &etcd, &ca, "--yes"];
    let refused = cluster.run_expecting(3, &recover).stderr;
    assert!(refused.contains("[quorum-unknown]"), "{refused}");
    assert_eq!(writer.stop().failed, [""; 0]);
}

/// Flips a byte in the middle of a member's log, and returns a closure that restores it.
fn damage_log(host: &Host) -> impl Fn() {
    let (log, records) = variations::log(host);
    // Padding has no checksum.
    let middle = (records.len() / 2..).find(|at| records[*at] != 0).unwrap();
    let (byte, offset) = (records[middle], middle as u64);
    log.write_all_at(&[!byte], offset).unwrap();
    move || log.write_all_at(&[byte], offset).unwrap()
}

/// The snapshot is saved while the members are cut off from each other, and m3's log is damaged.
async fn a_quorum_that_returns_keeps_its_writes(cluster: &Cluster) {
    let [m1, m2, m3] = NAMES.map(|name| cluster.host(name));
    m3.kill_all();
    let repair = damage_log(m3);
    m1.partition(m2).unwrap();
    let etcd = etcd_flag();
    let words = ["recover", "late.db", &etcd, "--timeout=2s"];
    wait::until_true("the quorum to be lost", TIMEOUT, || {
        let dry = cluster.run(&[&words[..], &["--dry-run"]].concat());
        dry.status.success()
    })
    .unwrap();
    let mut run = Run::of(cluster.etcdha(&[&words[..], &["--yes"]].concat()), TIMEOUT);
    // The run blocks at its next line of output.
    run.wait_for(true, &["make its new data", "m1"]);
    m1.heal_partition(m2).unwrap();
    let (endpoint, tls) = (&cluster.endpoints(&["m2"])[0], Some(&cluster.tls));
    wait_healthy(endpoint, tls, TIMEOUT).await.unwrap();
    let late = load(endpoint, tls, "late/", 1, 10).await.unwrap();
    repair();
    m3.start().unwrap();
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(1), "{text}");
    assert!(text.contains("a client's write at term"), "{text}");
    cluster.wait_healthy();
    cluster.assert_has_writes("m1", &late).await;
}

/// Every host loses power during writes; m1 also loses its data, and m3 all of etcd.
async fn disaster(cluster: &Cluster) -> Vec<Acked> {
    let mut writers = Vec::new();
    for number in 0..WRITERS {
        let endpoints = cluster.endpoints(&["m2"]);
        let mut config = WriterConfig::new(endpoints, Some(cluster.tls.clone()));
        config.prefix = format!("/last-moments/{number}/");
        writers.push(Writer::start(config).await.unwrap());
    }
    for writer in &writers {
        writer.wait_for(100, TIMEOUT).await.unwrap();
    }
    for name in NAMES {
        cluster.host(name).kill_all();
    }
    let acked = writers.into_iter().flat_map(|writer| writer.stop().acked);
    let acked = acked.collect();
    for name in ["m1", "m3"] {
        let host = cluster.host(name);
        fs::remove_dir_all(host.path("/var/lib/etcd/member")).unwrap();
    }
    cluster.host("m3").remove_manifest("etcd.yaml").unwrap();
    acked
}

#[tokio::test(flavor = "multi_thread")]
async fn one_disk_of_three_is_enough_to_recover() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await;
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    let refused = recover(&cluster, 3, &["early.db"]);
    assert!(refused.contains("[quorum-lives]"), "{refused}");
    an_unreachable_cluster_is_left_alone(&cluster).await;
    variations::run_all(&cluster).await;
    a_quorum_that_returns_keeps_its_writes(&cluster).await;
    // The leader has every write before it is acknowledged.
    cluster.run_expecting(0, &["member", "move-leader", "m2", "--yes"]);
    let acked = disaster(&cluster).await;
    assert!(acked.len() >= WRITERS * 100);

    // A file of this name is left from an earlier disaster.
    fs::rename(cluster.dir.join("0-0.db"), cluster.dir.join("rescued.db")).unwrap();
    let dry = cluster.run_expecting(0, &["recover", "rescued.db", &etcd_flag(), "--dry-run"]);
    assert!(dry.stdout.contains("cluster prod (2 members)"), "{dry:?}");
    assert!(!cluster.dir.join("rescued-2.db").exists());
    allow_bootstrap(cluster.host("m1"));
    cluster.host("m1").start().unwrap();
    wait::until_true("m1 to bootstrap its own cluster", TIMEOUT, || {
        let endpoint = format!("--endpoints={}", cluster.endpoints(&["m1"])[0]);
        cluster.run(&["member", "list", &endpoint]).status.success()
    })
    .unwrap();
    let refused = recover(&cluster, 3, &["rescued.db", "--timeout=1s"]);
    assert!(refused.contains("add --started-empty m1"), "{refused}");
    a_refused_restore_stops_nothing(&cluster);
    for name in ["m2", "m3"] {
        cluster.host(name).start().unwrap();
    }
    let output = recover(
        &cluster,
        0,
        &["rescued.db", "--started-empty=m1", "--timeout=2s"],
    );
    for words in [
        "m2: log to term",
        "m3: nothing left",
        "may be missing: only 1 of 3 disks",
        "rescued-2.db: HashKV",
        "before the failure may be missing",
    ] {
        assert!(output.contains(words), "{words}: {output}");
    }
    cluster.assert_has_writes("m1", &acked).await;
    assert!(recover(&cluster, 0, &["rescued.db"]).contains("Nothing to do"));
    // Of the page's two hosts, only m3 was left out here.
    let add = Guide::read("emergency/restore.md").confirmed("member add");
    cluster.run_expecting(0, &guide::words(&add.replace(" m2", "")));
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
    cluster.assert_has_writes("m3", &acked).await;
    a_resumed_recovery_reports_that_nothing_is_lost(&cluster);
    cluster.assert_has_writes("m1", &acked).await;

    // The disks that were left out are a majority, but of a cluster that has been replaced.
    cluster.host("m1").kill_all();
    fs::remove_dir_all(cluster.host("m1").path("/var/lib/etcd/member")).unwrap();
    let output = recover(&cluster, 0, &["old.db", "--save-only", "--timeout=1s"]);
    assert!(
        output.contains("may be missing: the cluster was restored at"),
        "{output}"
    );
}

/// The only host with data lacks a file that its etcd needs after the restore.
fn a_refused_restore_stops_nothing(cluster: &Cluster) {
    let m2 = cluster.host("m2");
    let (needed, away) = (
        m2.path("/etc/kubernetes/pki/etcd/peer.crt"),
        m2.path("/peer.crt"),
    );
    fs::copy(&needed, &away).unwrap();
    fs::remove_file(&needed).unwrap();
    let output = recover(
        cluster,
        3,
        &["kept.db", "--started-empty=m1", "--timeout=1s"],
    );
    assert!(output.contains("[file-not-in-pod]"), "{output}");
    assert!(m2.path("/etc/kubernetes/manifests/etcd.yaml").exists());
    fs::copy(away, needed).unwrap();
}

/// Two hosts are dead, and their disks can be read. The log of the third is damaged in the middle.
fn a_resumed_recovery_reports_that_nothing_is_lost(cluster: &Cluster) {
    for name in ["m2", "m3"] {
        cluster.host(name).kill_all();
    }
    let _ = damage_log(cluster.host("m1"));
    let etcd = etcd_flag();
    let line = "recover later.db --without=m2,m3 --timeout=2s --yes -o json";
    let words: Vec<_> = line.split(' ').chain([etcd.as_str()]).collect();
    let mut run = Run::of(cluster.etcdha(&words), TIMEOUT);
    run.wait_for(false, &["swap data"]);
    run.kill();
    let finished = cluster.run_expecting(0, &words);
    assert!(finished.stderr.contains("An earlier run"), "{finished:?}");
    assert_eq!(json(&finished.stdout)["complete"], true, "{finished:?}");
}
