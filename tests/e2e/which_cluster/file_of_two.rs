//! A cluster file that names members of two clusters, which one CA has signed.

use std::fs;

use etcdha_testbed::{EtcdRelease, KubeadmPki, manifest};

use crate::cluster::Cluster;
use crate::support::{Member, bed};

/// x1 bootstraps its own cluster with the CA of m1.
async fn second_cluster(cluster: &Cluster) -> Member {
    let (m1, x1) = (cluster.host("m1"), cluster.host("x1"));
    let pki = x1.path("/etc/kubernetes/pki");
    fs::create_dir_all(pki.join("etcd")).unwrap();
    for file in ["ca.crt", "ca.key"] {
        let path = format!("/etc/kubernetes/pki/etcd/{file}");
        fs::copy(m1.path(&path), x1.path(&path)).unwrap();
    }
    let pki = KubeadmPki::adopt(&pki);
    pki.issue_node("x1", &[x1.address().into()]).unwrap();
    let pod = manifest::kubeadm_etcd(x1, EtcdRelease::V3_5);
    x1.write_manifest("etcd.yaml", &pod).unwrap();
    let member = Member {
        endpoint: format!("https://{}:2379", x1.address()),
        tls: pki.client(),
    };
    member.healthy().await;
    member
}

#[tokio::test(flavor = "multi_thread")]
async fn whichever_answers_first_is_not_changed() {
    let bed = bed(["m1", "x1", "m2", "m3"]);
    let cluster = Cluster::without_kubelet_on(bed, EtcdRelease::V3_5, &["m2", "m3"]).await;
    let x1 = second_cluster(&cluster).await;
    cluster.load(5).await;

    let status = cluster.run_expecting(5, &["status", "-o", "json"]);
    let status: serde_json::Value = serde_json::from_str(&status.stdout).unwrap();
    assert_eq!(status["otherClusters"][0]["members"][0], "x1", "{status}");
    assert_eq!(status["unlisted"], serde_json::json!(["m2", "m3"]));
    let problems = status["problems"].to_string();
    assert!(
        problems.contains("m1 in this one, x1 in cluster "),
        "{problems}"
    );

    let grow = ["member", "add", "m2", "m3", "--yes"];
    for change in [&grow[..], &["snapshot", "save", "mixed.db"]] {
        let refused = cluster.run_expecting(3, change);
        assert!(
            refused.stderr.contains("refused [two-clusters]"),
            "{}",
            refused.stderr
        );
    }
    assert!(!cluster.dir.join("mixed.db").exists());

    // m1 is rebooted: the other cluster is all that answers.
    cluster.host("m1").kill_all();
    let refused = cluster.run_expecting(3, &grow);
    assert!(
        refused.stderr.contains("refused [two-clusters]")
            && refused.stderr.contains("m1 of the cluster file holds data"),
        "{}",
        refused.stderr
    );
    let endpoint = format!("--endpoints={}", x1.endpoint);
    let list = cluster.run_expecting(0, &["member", "list", &endpoint]);
    assert_eq!(list.stdout.matches("voter").count(), 0, "{}", list.stdout);
}
