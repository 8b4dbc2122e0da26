//! Static pods are replaced although their kubelet has reached no apiserver since it started, and
//! the log of a failing pod is quoted.

use std::path::Path;

use etcdha_testbed::{Binaries, EtcdRelease, KubeadmPki, KubeletConfig, manifest, wait};

use crate::cluster::Cluster;
use crate::member_add::run::Run;
use crate::support::{Member, TIMEOUT, bed, binary};

const RELEASE: EtcdRelease = EtcdRelease::V3_5;

async fn single_member() -> Cluster {
    let bed = bed(["m1", "m2"]);
    let etcd = Binaries::find().etcd(RELEASE).unwrap();
    for host in bed.hosts() {
        let kubelet = KubeletConfig::new().program("etcd", &etcd);
        let kubelet = kubelet.program("etcdha", Path::new(binary()));
        let kubelet = kubelet.without_apiserver().restarting_old_containers();
        host.start_kubelet(kubelet).unwrap();
    }
    let m1 = bed.host("m1");
    let member = Member {
        tls: KubeadmPki::on(m1).unwrap().client(),
        endpoint: format!("https://{}:2379", m1.address()),
    };
    m1.write_manifest("etcd.yaml", &manifest::kubeadm_etcd(m1, RELEASE))
        .unwrap();
    member.healthy().await;
    let cluster = Cluster::from_bed(bed, member.tls);
    cluster.write_file(&cluster.file(RELEASE, ""));
    cluster.by_ssh()
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_are_replaced_under_a_kubelet_without_apiserver() {
    let cluster = single_member().await;
    a_pod_that_crashes_is_quoted(&cluster);

    let file = cluster.file(RELEASE, "");
    cluster.write_file(file.split("- name: m2").next().unwrap());
    let acked = cluster.load(20).await;
    cluster.run_expecting(0, &["snapshot", "save", "etcd.db"]);
    let restore = ["restore", "etcd.db", "--yes"];
    let restore = cluster.etcdha(&[&restore[..], &["--replace-running"]].concat());
    let mut run = Run::of(restore, TIMEOUT);
    // This kubelet never stops the old member and even starts it again, so etcdha has stopped it
    // twice. Without systemd it asks for the restart.
    run.wait_for(true, &["of the new cluster"]);
    let old = cluster.host("m1").pod("etcd").unwrap().unwrap();
    let container = &old.containers[0];
    assert_eq!((container.starts, container.pid), (2, None));
    cluster.host("m1").restart_kubelet().unwrap();
    let (status, output) = run.end();
    assert!(status.success(), "{output}");
    let advice = "Now run on m1 as root: systemctl restart kubelet";
    assert!(output.contains(advice), "{output}");
    cluster.assert_has_writes("m1", &acked).await;
    a_pod_of_etcdha_is_ended_too(&cluster);
}

fn a_pod_of_etcdha_is_ended_too(cluster: &Cluster) {
    let install = "snapshot schedule install --as=static-pod /var/lib/kubelet/backups --yes \
                   --image=etcdha:test";
    cluster.run_expecting(0, &install.split(' ').collect::<Vec<_>>());
    let runs = || {
        let pod = cluster.host("m1").pod("etcdha-snapshot").unwrap();
        pod.is_some_and(|pod| pod.containers[0].pid.is_some())
    };
    assert!(runs());
    cluster.run_expecting(0, &["undo", "--yes"]);
    wait::until_true("the pod's process to end", TIMEOUT, || !runs()).unwrap();
}

fn a_pod_that_crashes_is_quoted(cluster: &Cluster) {
    let mut squatter = crate::member_add::hosts::squat(cluster.host("m2"), "127.0.0.1:2381");
    let add = ["member", "add", "m2", "--allow-two", "--yes", "--wait=10s"];
    let output = cluster.run_expecting(1, &add).stderr;
    let mut lines = output.lines();
    let quote = lines.find(|line| line.contains("etcd on m2 logged: "));
    assert!(
        quote.is_some_and(|line| line.contains("address already in use")),
        "{output}"
    );
    assert!(!output.contains("correct the cause"), "{output}");
    squatter.kill().unwrap();
}
