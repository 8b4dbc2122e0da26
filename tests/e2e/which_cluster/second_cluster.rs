//! No member bootstraps a second cluster; one that is forced to is reported, stopped and replaced.

use std::fs;

use etcdha_testbed::etcd::{load, wait_healthy};
use etcdha_testbed::{EtcdRelease, Host, wait};

use crate::cluster::Cluster;
use crate::guide::{Guide, words};
use crate::member_add::run::Run;
use crate::member_remove::assert_retired;
use crate::support::{TIMEOUT, json};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];
const EXISTING: &str = "    - --initial-cluster-state=existing\n";

fn manifest(host: &Host) -> String {
    fs::read_to_string(host.manifest_path("etcd.yaml")).unwrap()
}

/// Takes the flag out of the first member's manifest, as a stock `kubeadm upgrade` does.
pub(crate) fn allow_bootstrap(host: &Host) {
    let text = manifest(host);
    assert!(text.contains(EXISTING), "{text}");
    let text = text.replace(EXISTING, "");
    host.write_manifest("etcd.yaml", &text).unwrap();
}

fn empty(host: &Host) {
    host.kill_all();
    fs::remove_dir_all(host.path("/var/lib/etcd/member")).unwrap();
}

async fn serves(cluster: &Cluster, name: &str) {
    let endpoint = &cluster.endpoints(&[name])[0];
    let healthy = wait_healthy(endpoint, Some(&cluster.tls), TIMEOUT);
    healthy.await.unwrap();
}

/// What `status` prints while something is wrong, without its line breaks.
fn complaint(cluster: &Cluster) -> String {
    let status = cluster.run_expecting(5, &["status"]);
    let text = format!("{} {}", status.stdout, status.stderr);
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_first_member_bootstraps_nothing_and_is_replaced() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await.by_ssh();
    let m1 = cluster.host("m1");
    a_forgotten_rescue_flag_is_refused(&cluster).await;
    let writes = cluster.load(50).await;
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--no-restart", "--yes"]);
    let warned = complaint(&cluster);
    assert!(
        warned.contains("m1 would bootstrap a second cluster"),
        "{warned}"
    );
    assert!(warned.contains("etcdha member add m1"), "{warned}");

    // Killed while the kubelet replaces the pod, and repeated immediately.
    let restart = ["member", "add", "m1", "--yes"];
    let mut run = Run::of(cluster.etcdha(&restart), TIMEOUT);
    run.wait_for(false, &["etcd.yaml (state: existing)"]);
    run.kill();
    cluster.run_expecting(0, &restart);
    cluster.run_expecting(0, &["status"]);

    empty(m1);
    m1.start().unwrap();
    wait::until_true("m1's etcd to give up", TIMEOUT, || {
        m1.log("etcd").contains("cannot fetch cluster info")
    })
    .unwrap();
    assert!(!complaint(&cluster).contains("second cluster"));
    cluster.run_expecting(0, &["member", "replace", "m1", "--yes"]);
    cluster.wait_healthy();
    cluster.verify(&NAMES, &writes).await;
}

async fn a_forgotten_rescue_flag_is_refused(cluster: &Cluster) {
    let m1 = cluster.host("m1");
    let stock = manifest(m1);
    let forced = stock.replace("    - --name=", "    - --force-new-cluster\n    - --name=");
    let boot = |text: &str| {
        m1.kill_all();
        m1.write_manifest("etcd.yaml", text).unwrap();
        m1.start().unwrap();
    };
    boot(&forced);
    serves(cluster, "m1").await;
    let add = ["member", "add", "m2", "m3", "--dry-run"];
    let refused = cluster.run_expecting(3, &add).stderr;
    assert!(refused.contains("[lint-error]"), "{refused}");
    assert!(refused.contains("force-new-cluster"), "{refused}");
    cluster.run_expecting(0, &[&add[..], &["--ignore-lint=M068"]].concat());
    boot(&stock);
    serves(cluster, "m1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_cluster_is_shown_and_stopped() {
    // By ssh: through a mount, the files of a host that is off could still be set aside.
    let cluster = Cluster::single(EtcdRelease::V3_5).await.by_ssh();
    let stock = manifest(cluster.host("m1"));
    let writes = cluster.load(50).await;
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--no-restart", "--yes"]);
    cluster.run_expecting(0, &["snapshot", "save", "s.db"]);
    a_removed_first_member_returns_empty(&cluster).await;
    a_member_starts_empty_after_a_restore(&cluster, &stock).await;
    hosts_that_were_left_out_return(&cluster).await;
    for name in NAMES {
        cluster.assert_has_writes(name, &writes).await;
    }
}

/// Its new cluster has the same ID as the real one.
async fn a_removed_first_member_returns_empty(cluster: &Cluster) {
    let m1 = cluster.host("m1");
    empty(m1);
    cluster.run_expecting(0, &["member", "remove", "m1", "--yes"]);
    m1.start().unwrap();
    serves(cluster, "m1").await;
    let output = complaint(cluster);
    assert!(output.contains("stop the etcd on m1 now"), "{output}");
    assert!(output.contains("etcdha node clean m1"), "{output}");
    let clean = Guide::read("emergency/members.md").confirmed("node clean");
    cluster.run_expecting(0, &words(&clean));
    assert_retired(m1);
    cluster.run_expecting(0, &["member", "add", "m1", "--yes"]);
}

/// Its new cluster has another ID, and answers first.
async fn a_member_starts_empty_after_a_restore(cluster: &Cluster, stock: &str) {
    let m1 = cluster.host("m1");
    m1.kill_all();
    m1.write_manifest("etcd.yaml", stock).unwrap();
    m1.start().unwrap();
    let restore = ["restore", "s.db", "--yes"];
    cluster.run_expecting(0, &[&restore[..], &["--replace-running"]].concat());
    cluster.wait_healthy();

    empty(m1);
    allow_bootstrap(m1);
    m1.start().unwrap();
    serves(cluster, "m1").await;
    let endpoint = &cluster.endpoints(&["m1"])[0];
    let lost = load(endpoint, Some(&cluster.tls), "lost/", 5, 10).await;
    lost.unwrap();
    let status = json(&cluster.run_expecting(5, &["status", "-o", "json"]).stdout);
    assert_eq!(status["members"].as_array().unwrap().len(), 3, "{status}");
    assert_eq!(status["otherClusters"][0]["members"][0], "m1", "{status}");
    // Not before the others have a leader.
    let advises = || complaint(cluster).contains("etcdha member replace m1");
    wait::until_true("the advice to replace m1", TIMEOUT, advises).unwrap();
    let replaced = cluster.run_expecting(0, &["member", "replace", "m1", "--yes"]);
    assert!(replaced.stdout.contains("1  stop it"), "{replaced:?}");
    cluster.wait_healthy();
}

/// The old cluster has a quorum and more members than the real one.
async fn hosts_that_were_left_out_return(cluster: &Cluster) {
    cluster.run_expecting(0, &["snapshot", "save", "later.db"]);
    for name in ["m2", "m3"] {
        cluster.host(name).kill_all();
    }
    let restore = ["restore", "later.db", "--yes"];
    cluster.run_expecting(0, &[&restore[..], &["--without=m2,m3"]].concat());
    for name in ["m2", "m3"] {
        cluster.host(name).start().unwrap();
    }
    for name in ["m2", "m3"] {
        serves(cluster, name).await;
    }
    let output = complaint(cluster);
    assert!(output.contains("stop the etcd on m2, m3 now"), "{output}");
    assert!(output.contains("etcdha node clean m2 m3"), "{output}");
    let refused = cluster.run_expecting(3, &["member", "replace", "m1", "--yes"]);
    assert!(refused.stderr.contains("[member-lives]"), "{refused:?}");
    cluster.run_expecting(0, &["node", "clean", "m2", "m3", "--yes"]);
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    cluster.wait_healthy();
}
