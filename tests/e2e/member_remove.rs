//! Members leave a running cluster while a writer keeps writing: the leader, one whose disk was
//! lost, and one whose host is down.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use etcd_client::{AlarmAction, AlarmOptions, AlarmType};
use etcdha_testbed::etcd::connect;
use etcdha_testbed::{EtcdRelease, Host, wait};

use crate::cluster::Cluster;
use crate::cluster_recover::etcd_flag;
use crate::guide::{self, Guide};
use crate::member_add::refusals::copy_pair;
use crate::member_add::run::{Run, StepEvent};
use crate::support::{TIMEOUT, bed};

const LEAVE: [&str; 5] = ["member", "remove", "m1", "--allow-quorum-risk", "--yes"];

/// What removed members have left in their data directories.
fn kept(host: &Host) -> Vec<String> {
    let entries = fs::read_dir(host.path("/var/lib/etcd")).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().display().to_string());
    names.filter(|name| name.contains("-removed-")).collect()
}

pub(crate) fn assert_retired(host: &Host) {
    assert!(!host.manifest_path("etcd.yaml").exists());
    assert!(!host.path("/var/lib/etcd/member").exists());
    let kept = kept(host);
    let data = host.path("/var/lib/etcd").join(&kept[0]);
    assert!(data.join("member/snap/db").is_file(), "{kept:?}");
}

/// Kills a command as each step begins, until a run finishes. Returns the steps.
pub(crate) fn killed_at_every_step(cluster: &Cluster, words: &[&str]) -> BTreeSet<String> {
    run_with_kills(|| cluster.etcdha(words))
}

/// The same for any way to start etcdha.
pub(crate) fn run_with_kills(etcdha: impl Fn() -> Command) -> BTreeSet<String> {
    run_with_kills_until(0, etcdha)
}

/// Like [`run_with_kills`], for a command whose last run ends with this exit code.
pub(crate) fn run_with_kills_until(code: i32, etcdha: impl Fn() -> Command) -> BTreeSet<String> {
    let mut killed_at = BTreeSet::new();
    loop {
        let mut run = Run::of(etcdha(), TIMEOUT);
        let mut is_killed = false;
        while let Some(event) = run.next() {
            if let StepEvent::Started(step) = event
                && killed_at.insert(step)
            {
                is_killed = true;
                break;
            }
        }
        if !is_killed {
            let (status, text) = run.end();
            assert_eq!(status.code(), Some(code), "{text}");
            return killed_at;
        }
        run.kill();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_leave_are_replaced_and_come_back() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await;
    let mut writes = cluster.load(500).await;
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    let writer = cluster.writer_on(cluster.all_endpoints()).await;

    the_leader_leaves(&cluster);
    a_lost_disk_is_replaced(&cluster);
    a_host_that_is_down_is_left_for_later(&cluster);

    writer.wait_for(20, TIMEOUT).await.unwrap();
    writes.extend(writer.stop().acked);
    a_corrupt_member_is_replaced_as_the_refusal_says(&cluster).await;
    cluster.verify(&["m1", "m2", "m3"], &writes).await;
}

/// While an alarm is raised, every member reports it as its own error.
async fn a_corrupt_member_is_replaced_as_the_refusal_says(cluster: &Cluster) {
    cluster.run_expecting(0, &["member", "move-leader", "m1", "--yes"]);
    let id = cluster.members()[1]["id"].as_str().unwrap().to_owned();
    let mut of_m2 = AlarmOptions::new();
    of_m2.with_member(u64::from_str_radix(&id, 16).unwrap());
    let endpoints = cluster.endpoints(&["m1"]);
    let client = connect(&endpoints[0], Some(&cluster.tls), TIMEOUT);
    let mut client = client.await.unwrap();
    let raised = client.alarm(AlarmAction::Activate, AlarmType::Corrupt, Some(of_m2));
    raised.await.unwrap();
    for command in ["replace", "remove", "move-leader", "update"] {
        let refused = cluster.run_expecting(3, &["member", command, "m2", "--yes"]);
        for words in ["[alarm-raised]", "stop the etcd on m2"] {
            assert!(refused.stderr.contains(words), "{refused:?}");
        }
    }
    cluster.run_expecting(3, &["recover", "no.db", &etcd_flag(), "--yes"]);

    let m2 = cluster.host("m2");
    m2.kill_all();
    // Damage the log so badly that it no longer identifies its member.
    let log = "/var/lib/etcd/member/wal/0000000000000000-0000000000000000.wal";
    fs::write(m2.path(log), [0x55; 4096]).unwrap();
    m2.start().unwrap();
    let page = Guide::read("emergency/members.md").section("A member's data is corrupt");
    for command in ["etcd disarm", "member replace"] {
        let line = page.confirmed(command).replace("m1", "m2");
        cluster.run_expecting(0, &guide::words(&line));
    }
    assert_ne!(cluster.members()[1]["id"], id);
    let aside = format!("/var/lib/etcd/.etcdha-removed-{id}/member/snap/db");
    assert!(m2.path(&aside).is_file());
}

fn the_leader_leaves(cluster: &Cluster) {
    let refused = cluster.run_expecting(3, &["member", "remove", "m1", "--yes"]);
    assert!(refused.stderr.contains("[quorum-at-risk]"), "{refused:?}");
    cluster.run_expecting(0, &["member", "move-leader", "m1", "--yes"]);
    let again = cluster.run_expecting(0, &["member", "move-leader", "m1", "--yes"]);
    assert!(again.stdout.contains("Nothing to do"), "{again:?}");
    let killed_at = killed_at_every_step(cluster, &LEAVE);
    for words in [
        "move leadership to",
        "remove member m1",
        "set its manifest and data aside m1",
    ] {
        let is_there = killed_at.iter().any(|step| step.contains(words));
        assert!(is_there, "{words}: {killed_at:?}");
    }
    assert_eq!(cluster.roles(), ["m2:voter", "m3:voter"]);
    assert_retired(cluster.host("m1"));
    let again = cluster.run_expecting(0, &LEAVE);
    assert!(again.stdout.contains("Nothing to do"), "{again:?}");
    let refused = cluster.run_expecting(3, &["undo", "--yes"]);
    assert!(refused.stderr.contains("[no-way-back]"), "{refused:?}");

    // Its old data does not get in the way.
    cluster.run_expecting(0, &["member", "add", "m1", "--yes"]);
    assert_eq!(kept(cluster.host("m1")).len(), 1);
}

fn a_lost_disk_is_replaced(cluster: &Cluster) {
    let refused = cluster.run_expecting(3, &["member", "replace", "m3", "--yes"]);
    assert!(refused.stderr.contains("[member-lives]"), "{refused:?}");
    let m3 = cluster.host("m3");
    m3.kill_all();
    fs::remove_dir_all(m3.path("/var/lib/etcd/member")).unwrap();
    // With its manifest, it would start again by itself with empty data.
    m3.remove_manifest("etcd.yaml").unwrap();
    m3.start().unwrap();
    // As when an addition is repeated because its new member failed during the verification.
    let repeated = cluster.run_expecting(1, &["member", "add", "m3", "--yes"]);
    assert!(
        repeated.stderr.contains("fix: etcdha status"),
        "{repeated:?}"
    );
    for names in [["m3", "--with=m33"], ["m33", "--with=m3"]] {
        let unknown = cluster.run_expecting(2, &[&["member", "replace"], &names[..]].concat());
        assert!(unknown.stderr.contains("under members:"), "{unknown:?}");
    }
    // A cluster file from before an upgrade.
    let path = cluster.dir.join("etcdha.yaml");
    let declared = fs::read_to_string(&path).unwrap();
    let version = format!("version: {}", EtcdRelease::V3_5.version());
    fs::write(&path, declared.replace(&version, "version: 3.4.23")).unwrap();
    for how in ["--dry-run", "--yes"] {
        let refused = cluster.run_expecting(3, &["member", "replace", "m3", how]);
        assert!(refused.stderr.contains("[version-mismatch]"), "{refused:?}");
    }
    fs::write(&path, declared).unwrap();
    assert_eq!(cluster.roles().len(), 3, "a mistake removes no member");
    let foreign = m3.path("/var/lib/etcd/somebody's");
    fs::write(&foreign, "").unwrap();
    for how in ["--dry-run", "--yes"] {
        let refused = cluster.run_expecting(3, &["member", "replace", "m3", how]);
        assert!(
            refused.stderr.contains("[data-dir-occupied]"),
            "{refused:?}"
        );
    }
    assert_eq!(
        cluster.roles().len(),
        3,
        "the addition is checked before the removal"
    );
    fs::remove_file(foreign).unwrap();
    copy_pair(cluster.host("m2"), m3, "server");
    let replace = ["member", "replace", "m3", "--yes"];
    let flag = "--replace-certificates";
    let refused = cluster.run_expecting(3, &replace);
    assert!(refused.stderr.contains(flag), "{refused:?}");
    cluster.run_expecting(0, &[&replace[..], &[flag]].concat());
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
}

fn a_host_that_is_down_is_left_for_later(cluster: &Cluster) {
    let m2 = cluster.host("m2");
    m2.kill_all();
    let page = Guide::read("emergency/members.md");
    let [remove, add] =
        ["member remove", "member add"].map(|it| page.confirmed(it).replace("m1", "m2"));
    // etcd decides whether the other two are enough.
    let removed = cluster.run_expecting(0, &guide::words(&remove));
    assert!(
        removed.stdout.contains("2 voting members, tolerates 0"),
        "{removed:?}"
    );
    m2.start().unwrap();
    wait::until_true(
        "the removed member's manifest to be set aside",
        TIMEOUT,
        || {
            cluster
                .run(&["member", "remove", "m2", "--yes"])
                .status
                .success()
                && !m2.manifest_path("etcd.yaml").exists()
        },
    )
    .unwrap();
    assert_retired(m2);
    cluster.run_expecting(0, &guide::words(&add));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_grows_to_five_and_shrinks_to_three() {
    let hosts = bed(["m1", "m2", "m3", "m4", "m5"]);
    let cluster = Cluster::on(hosts, EtcdRelease::V3_5).await.by_ssh();
    let writer = cluster.writer_on(cluster.all_endpoints()).await;
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
    let add = ["member", "add", "m4", "m5", "--yes"];
    cluster.run_expecting(0, &add);
    let again = cluster.run_expecting(0, &add);
    assert!(again.stdout.contains("Nothing to do"), "{again:?}");
    let mistake = cluster.run_expecting(3, &["member", "replace", "m2", "--with=m5", "--yes"]);
    assert!(mistake.stderr.contains("[already-member]"), "{mistake:?}");
    assert_eq!(cluster.roles().len(), 5);

    cluster.host("m3").kill_all();
    let status = cluster.run_expecting(5, &["status"]).stdout;
    assert!(status.contains("etcdha member replace m3"), "{status}");
    for name in ["m3", "m5"] {
        cluster.run_expecting(0, &["member", "remove", name, "--yes"]);
    }
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m4:voter"]);
    let refused = cluster.run_expecting(3, &["member", "remove", "m4", "--yes"]);
    assert!(refused.stderr.contains("[quorum-at-risk]"), "{refused:?}");
    another_host_takes_over_a_name(&cluster);
    the_master_with_the_ca_is_replaced(&cluster);
    writer.wait_for(20, TIMEOUT).await.unwrap();
    cluster
        .verify(&["m2", "m3", "m5"], &writer.stop().acked)
        .await;
}

/// The host m5 becomes the member m4.
fn another_host_takes_over_a_name(cluster: &Cluster) {
    let file = cluster.file(EtcdRelease::V3_5, "");
    let (before, _) = file.split_once("- name: m4").unwrap();
    let (_, after) = file.split_once("- name: m5").unwrap();
    cluster.write_file(&format!("{before}- name: m4{after}"));
    let m5 = cluster.host("m5");
    fs::remove_dir_all(m5.path("/etc/kubernetes/pki")).unwrap();
    let replace = ["member", "replace", "m4", "--yes"];
    let refused = cluster.run_expecting(3, &replace);
    assert!(refused.stderr.contains("[member-lives]"), "{refused:?}");
    cluster.host("m4").kill_all();
    cluster.run_expecting(0, &replace);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m4:voter"]);
}

/// m1 is dead, and the cluster file names the CA there. Tested without and with a copy on another
/// master, as kubeadm makes it.
fn the_master_with_the_ca_is_replaced(cluster: &Cluster) {
    let [m1, m2, m3] = ["m1", "m2", "m3"].map(|name| cluster.host(name));
    m1.kill_all();
    m3.start().unwrap();
    cluster.run_expecting(0, &["member", "remove", "m3", "--yes"]);
    fs::remove_dir_all(m3.path("/etc/kubernetes/pki")).unwrap();
    let replace = ["member", "replace", "m1", "--with=m3", "--yes"];
    let refused = cluster.run_expecting(3, &replace);
    assert!(
        refused.stderr.contains("no other node has a copy"),
        "{refused:?}"
    );
    let key = "/etc/kubernetes/pki/etcd/ca.key";
    fs::copy(m1.path(key), m2.path(key)).unwrap();
    let replaced = cluster.run_expecting(0, &replace);
    assert!(replaced.stdout.contains("the copy on m2"), "{replaced:?}");
    let again = cluster.run_expecting(0, &replace);
    assert!(again.stderr.contains("etcdha node clean m1"), "{again:?}");
    let again = cluster.run_expecting(0, &["member", "remove", "m1", "--yes"]);
    assert!(again.stdout.contains("etcdha node clean m1"), "{again:?}");
    assert!(!m3.path(key).exists());
    assert_eq!(cluster.roles(), ["m2:voter", "m3:voter", "m4:voter"]);
}
