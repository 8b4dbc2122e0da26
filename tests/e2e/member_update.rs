//! A member gets another address and keeps its data, while somebody writes.

use std::fs;

use etcdha_testbed::{EtcdRelease, Writer, WriterConfig, verify};

use crate::cluster::Cluster;
use crate::member_add::run::Run;
use crate::member_remove::killed_at_every_step;
use crate::support::{PATIENCE, json};

const UPDATE: [&str; 5] = ["member", "update", "m2", "--yes", "--allow-quorum-risk"];

/// Writes the cluster file anew with other addresses for m2.
fn declare(cluster: &Cluster, old: &str, now: &str) {
    let text = cluster.file(EtcdRelease::V3_5, "");
    let text = text.replace(&format!("address: {old}\n"), &format!("address: {now}\n"));
    cluster.write_file(&text);
}

/// A firewall lets nobody at the new address: the member stays where it was.
fn one_that_the_others_do_not_reach_is_taken_back(cluster: &Cluster, new: &str) {
    let (m1, m2) = (cluster.host("m1"), cluster.host("m2"));
    let before = fs::read_to_string(m2.manifest_path("etcd.yaml")).unwrap();
    let rule = format!(
        "table inet wall {{ chain out {{ type filter hook output priority 0; ip daddr {new} tcp dport 2380 drop; }}; }}"
    );
    assert!(m1.run(&["nft", &rule]).unwrap().status.success());
    let failed = cluster.run_expecting(1, &UPDATE);
    let told = "2380 as m1 sees it";
    assert!(failed.stderr.contains(told) && failed.stderr.contains("everything is as before"));
    let after = fs::read_to_string(m2.manifest_path("etcd.yaml")).unwrap();
    assert_eq!(after, before);
    let open = m1.run(&["nft", "delete table inet wall"]).unwrap();
    assert!(open.status.success());
    cluster.settled();
}

/// m3 fails once the plan is made: a restart of m2 would leave one member of three.
fn it_does_not_restart_while_another_is_down(cluster: &Cluster) {
    let mut run = Run::of(cluster.etcdha(&UPDATE), PATIENCE);
    run.wait_for(false, &["certificates"]);
    cluster.host("m3").kill_all();
    let (status, said) = run.end();
    assert!(
        status.code() == Some(1) && said.contains("a quorum while m2 restarts"),
        "{said}"
    );
    cluster.host("m3").start().unwrap();
    cluster.settled();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_moves_to_another_address_and_loses_nothing() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await.by_ssh();
    let mut writes = cluster.load(500).await;
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    let config = WriterConfig::new(cluster.endpoints(&["m1", "m3"]), Some(cluster.tls.clone()));
    let writer = Writer::start(config).await.unwrap();

    let m2 = cluster.host("m2");
    let old = m2.address().to_string();
    let nobodys = format!("--address={}.222", old.rsplit_once('.').unwrap().0);
    let refused = cluster.run_expecting(3, &[&UPDATE[..], &[&nobodys, "--timeout=2s"]].concat());
    assert!(refused.stderr.contains("[host-unreachable]"), "{refused:?}");
    let anothers = format!("--address={}", cluster.host("m3").address());
    cluster.run_expecting(2, &[&UPDATE[..], &[&anothers]].concat());
    let new = m2.add_address().unwrap().to_string();
    declare(&cluster, &old, &format!("{new}\n  extraAddresses: [{old}]"));
    let refused = cluster.run_expecting(3, &UPDATE[..4]);
    assert!(refused.stderr.contains("[quorum-at-risk]"), "{refused:?}");
    it_does_not_restart_while_another_is_down(&cluster);
    one_that_the_others_do_not_reach_is_taken_back(&cluster, &new);
    let killed_at = killed_at_every_step(&cluster, &UPDATE);
    assert!(killed_at.len() >= 4, "{killed_at:?}");
    let as_json = [&UPDATE[..], &["-o", "json"]].concat();
    let again = cluster.run_expecting(0, &as_json);
    assert_eq!(json(&again.stdout)["result"], "unchanged");
    assert!(again.stderr.contains("Nothing to do"), "{again:?}");
    let listed = cluster.members();
    let m2_is = listed.iter().find(|member| member["name"] == "m2").unwrap();
    assert_eq!(
        m2_is["peerUrls"][0],
        format!("https://{new}:2380"),
        "{m2_is}"
    );
    assert_eq!(
        m2_is["clientUrls"][0],
        format!("https://{new}:2379"),
        "{m2_is}"
    );

    declare(&cluster, &old, &new);
    let applied = cluster.run_expecting(0, &as_json);
    assert_eq!(json(&applied.stdout)["result"], "applied");
    let manifest = fs::read_to_string(m2.manifest_path("etcd.yaml")).unwrap();
    assert!(
        !manifest.contains(&old) && manifest.contains(&new),
        "{manifest}"
    );
    cluster.run_expecting(0, &["status"]);

    writer.wait_for(20, PATIENCE).await.unwrap();
    let report = writer.stop();
    assert_eq!(report.failed, [""; 0]);
    writes.extend(report.acked);
    let endpoints = [format!("https://{new}:2379")];
    let proof = verify::acked(&endpoints, Some(&cluster.tls), &writes).await;
    proof.unwrap();
}
