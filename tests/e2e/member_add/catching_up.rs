//! Failures of a new member while it copies the data of the others.

use std::fs::{self, File};

use etcdha_testbed::etcd::{Acked, load};
use etcdha_testbed::{Bed, BedConfig, EtcdRelease, Host, HostConfig, wait};
use rustix::fs::{FallocateFlags, fallocate};

use super::hosts::{data_bytes, tree};
use super::run::Run;
use crate::cluster::{Cluster, GROW_WITHOUT_RESTART};
use crate::support::{PROGRAM, TIMEOUT, start_kubelet};

/// With values of this size, a page of 1,000 keys just fits the client's response limit.
const VALUE_BYTES: usize = 4000;
const MIB: u64 = 1 << 20;

/// Hosts with etcd's data in memory. On the machine's disk, the kernel may page out an idle
/// database. etcd then reads it back 4 KiB at a time for a HashKV, and takes no writes meanwhile.
fn bed_in_memory(names: &[&str], disk_bytes: u64) -> Bed {
    let hosts = names
        .iter()
        .map(|name| HostConfig::named(name).disk(disk_bytes));
    Bed::new(hosts.fold(BedConfig::new(PROGRAM), BedConfig::host)).unwrap()
}

async fn load_mib(cluster: &Cluster, mib: usize) -> Vec<Acked> {
    let endpoint = &cluster.endpoints(&["m1"])[0];
    let count = mib * 1_048_576 / VALUE_BYTES;
    load(endpoint, Some(&cluster.tls), "big/", count, VALUE_BYTES)
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_killed_while_it_catches_up_is_started_again_and_gets_its_vote() {
    let bed = bed_in_memory(&["m1", "m2"], 2048 * MIB);
    let cluster = Cluster::on(bed, EtcdRelease::V3_5).await.by_ssh();
    let mut writes = load_mib(&cluster, 200).await;
    let writer = cluster.writer().await;
    let m2 = cluster.host("m2");

    let grow = ["member", "add", "m2", "--allow-two", "--yes", "--wait=120s"];
    let mut run = Run::start(&cluster, &grow);
    run.wait_for(true, &["wait until started", "m2"]);
    wait::until_true("some of the data to be there", TIMEOUT, || {
        // The kubelet reports a process a moment after it has started it.
        let pod = m2.pod("etcd").unwrap();
        data_bytes(m2) > 10 * MIB && pod.is_some_and(|pod| pod.containers[0].pid.is_some())
    })
    .unwrap();
    let caught = data_bytes(m2);
    let pid = m2.pod("etcd").unwrap().unwrap().containers[0].pid.unwrap();
    m2.run(&["kill", "-9", &pid.to_string()]).unwrap();
    assert!(caught < 150 * MIB, "it was killed too late: {caught}");

    // etcd blocks writes while it hashes, which can exceed their timeout on a busy machine.
    run.wait_for(false, &["promote m2"]);
    let report = writer.stop();
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(0), "{text}");
    assert_eq!(m2.pod("etcd").unwrap().unwrap().containers[0].starts, 2);
    assert_eq!(report.failed, [""; 0], "no write is refused");
    writes.extend(report.acked);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter"]);
    cluster.verify(&["m1", "m2"], &writes).await;
}

/// Fills a host's disk until only `bytes` are free.
fn leave_free(host: &Host, bytes: u64) -> std::path::PathBuf {
    let path = host.path("/var/lib/etcd/ballast");
    let file = File::create(&path).unwrap();
    let free = || {
        let output = host.run(&["stat", "-f", "-c", "%a %S", "/var/lib/etcd"]);
        let text = output.unwrap().stdout;
        let numbers: Vec<u64> = text
            .split_whitespace()
            .map(|n| n.parse().unwrap())
            .collect();
        numbers[0] * numbers[1]
    };
    // fallocate is instant, which matters because etcdha is waiting for the member.
    fallocate(&file, FallocateFlags::empty(), 0, free() - bytes).unwrap();
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_fills_during_catch_up_is_rolled_back_and_free_space_lets_it_join() {
    let bed = bed_in_memory(&["m1", "m2", "m3"], 720 * MIB);
    let cluster = Cluster::without_kubelet_on(bed, EtcdRelease::V3_5, &["m2"])
        .await
        .by_ssh();
    let mut writes = load_mib(&cluster, 60).await;
    let writer = cluster.writer().await;
    let (m2, before) = (cluster.host("m2"), cluster.identities());

    let mut run = Run::start(
        &cluster,
        &["member", "add", "m2", "m3", "--yes", "--wait=30s"],
    );
    run.wait_for(true, &["wait until started", "m2"]);
    // Enough for the two WAL segments that etcd preallocates, and for some of the data.
    let ballast = leave_free(m2, 140 * MIB);
    start_kubelet(m2, EtcdRelease::V3_5);
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(1), "{text}");
    assert!(text.contains("everything is as before"), "{text}");
    assert!(
        m2.log("etcd").contains("no space left on device"),
        "{}",
        m2.log("etcd")
    );
    assert_eq!(cluster.identities(), before);
    let kept: Vec<_> = tree([m2]).into_keys().collect();
    assert_eq!(kept, [ballast.display().to_string()]);

    fs::remove_file(ballast).unwrap();
    cluster.run_expecting(0, &GROW_WITHOUT_RESTART);
    let report = writer.stop();
    assert_eq!(report.failed, [""; 0], "no write is refused");
    writes.extend(report.acked);
    cluster.verify(&["m1", "m2", "m3"], &writes).await;
}
