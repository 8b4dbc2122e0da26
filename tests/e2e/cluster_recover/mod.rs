//! The quorum is lost for good: all members are killed while clients write, and two of three disks are gone. What is left is
//! recovered and grows again.

mod variations;

use std::collections::BTreeSet;
use std::fs;

use etcdha_testbed::etcd::Acked;
use etcdha_testbed::{Binaries, EtcdRelease, Writer, WriterConfig, wait};

use crate::cluster::Cluster;
use crate::member_add::run::Run;
use crate::support::{PATIENCE, json};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// Writers, so that some writes are always on their way.
const WRITERS: usize = 4;

pub(crate) fn etcd_flag() -> String {
    format!(
        "--etcd={}",
        Binaries::find().etcd(EtcdRelease::V3_5).unwrap().display()
    )
}

/// The writers' keys in a database or a log, found without etcdha's readers.
fn keys_in(bytes: &[u8]) -> BTreeSet<String> {
    let key = regex::bytes::Regex::new("/testbed/[a-z0-9-]+/[0-9]{8}").unwrap();
    key.find_iter(bytes)
        .map(|found| String::from_utf8_lossy(found.as_bytes()).into_owned())
        .collect()
}

fn recover(cluster: &Cluster, code: i32, words: &[&str]) -> String {
    let etcd = etcd_flag();
    let recovered = cluster.run_expecting(
        code,
        &[&["cluster", "recover", &etcd, "--yes"], words].concat(),
    );
    format!("{}{}", recovered.stdout, recovered.stderr)
}

/// The operator names a wrong CA: nobody answers him, and all members work.
async fn a_cluster_that_can_not_be_asked_is_left_alone(cluster: &Cluster) {
    let writer = cluster.writer().await;
    let etcd = etcd_flag();
    let ca = format!("--cacert={}", cluster.tls.cert.display());
    let recover = ["cluster", "recover", "early.db", &etcd, &ca, "--yes"];
    let refused = cluster.run_expecting(3, &recover).stderr;
    assert!(refused.contains("[quorum-unknown]"), "{refused}");
    assert_eq!(writer.stop().failed, [""; 0]);
}

/// Every host loses its power in the midst of writes, m1 its data as well, and m3 all of etcd.
async fn disaster(cluster: &Cluster) -> Vec<Acked> {
    let mut writers = Vec::new();
    for number in 0..WRITERS {
        let endpoints = cluster.endpoints(&["m2"]);
        let mut config = WriterConfig::new(endpoints, Some(cluster.tls.clone()));
        config.prefix = format!("/last-moments/{number}/");
        writers.push(Writer::start(config).await.unwrap());
    }
    for writer in &writers {
        writer.wait_for(100, PATIENCE).await.unwrap();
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
async fn one_disk_of_three_is_enough_to_go_on() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await;
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    let refused = recover(&cluster, 3, &["early.db"]);
    assert!(refused.contains("[quorum-lives]"), "{refused}");
    a_cluster_that_can_not_be_asked_is_left_alone(&cluster).await;
    variations::play(&cluster).await;
    // A leader has every write before anybody hears that it was made.
    cluster.run_expecting(0, &["member", "move-leader", "m2", "--yes"]);
    let acked = disaster(&cluster).await;
    assert!(acked.len() >= WRITERS * 100);

    // A file of this name is left from an earlier disaster.
    fs::rename(cluster.dir.join("0-0.db"), cluster.dir.join("rescued.db")).unwrap();
    let dry = cluster.run_expecting(
        0,
        &[
            "cluster",
            "recover",
            "rescued.db",
            &etcd_flag(),
            "--dry-run",
        ],
    );
    assert!(dry.stdout.contains("is restored on m1, m2, by"), "{dry:?}");
    cluster.host("m1").start().unwrap();
    wait::until_true("m1 to found a cluster of its own", PATIENCE, || {
        let endpoint = format!("--endpoints={}", cluster.endpoints(&["m1"])[0]);
        cluster.run(&["member", "list", &endpoint]).status.success()
    })
    .unwrap();
    let refused = recover(&cluster, 3, &["rescued.db", "--timeout=1s"]);
    assert!(refused.contains("add --started-empty m1"), "{refused}");
    for name in ["m2", "m3"] {
        cluster.host(name).start().unwrap();
    }
    let told = recover(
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
        assert!(told.contains(words), "{words}: {told}");
    }
    cluster.has_all("m1", &acked).await;
    assert!(recover(&cluster, 0, &["rescued.db"]).contains("Nothing to do"));
    cluster.run_expecting(0, &["member", "add", "m3", "--yes"]);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
    cluster.has_all("m3", &acked).await;
    a_run_that_finishes_another_knows_that_nothing_is_lost(&cluster);
    cluster.has_all("m1", &acked).await;
}

/// Two hosts are dead, and their disks can be read.
fn a_run_that_finishes_another_knows_that_nothing_is_lost(cluster: &Cluster) {
    for name in ["m2", "m3"] {
        cluster.host(name).kill_all();
    }
    let etcd = etcd_flag();
    let line = "cluster recover later.db --without=m2,m3 --timeout=2s --yes -o json";
    let words: Vec<_> = line.split(' ').chain([etcd.as_str()]).collect();
    let mut run = Run::of(cluster.etcdha(&words), PATIENCE);
    run.wait_for(false, &["swap data"]);
    run.kill();
    let finished = cluster.run_expecting(0, &words);
    assert!(finished.stderr.contains("An earlier run"), "{finished:?}");
    assert_eq!(json(&finished.stdout)["complete"], true, "{finished:?}");
}
