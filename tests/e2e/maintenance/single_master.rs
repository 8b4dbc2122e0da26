//! Maintenance of a stock kubeadm cluster that has never grown.

use std::fs;

use etcdha_testbed::kubernetes::Kubernetes;
use etcdha_testbed::{Binaries, capture, etcd_version, wait};

use super::declare;
use crate::kubernetes::masters::{Masters, READY};
use crate::takeover::fixture::{assert_has, edit, etcdha, shell};

fn assert_writable(masters: &Masters, name: &str) {
    let create = || masters.kubectl("m1").run(&["create", "configmap", name]);
    wait::until("a write", READY, create).unwrap();
}

/// Rewrites one large object until its history exceeds the quota.
fn fill(masters: &Masters) {
    let write =
        "export KUBECONFIG=/etc/kubernetes/admin.conf; head -c 900000 /dev/urandom >/root/data
        kubectl create configmap large --from-file /root/data --dry-run=client -o json |
        kubectl apply --server-side -f -";
    let error = (0..100).find_map(|_| masters.host("m1").check(&["sh", "-c", write]).err());
    assert_has(&format!("{error:?}"), "database space exceeded");
}

#[test]
fn it_recovers_from_nospace_and_gets_new_certificates_and_a_new_release() {
    let masters = &Masters::initialized(&["m1"]);
    let with_pause = |line: &str| etcdha(masters, 0, &format!("{line} --allow-quorum-risk --yes"));
    etcdha(masters, 0, "discover m1");
    declare(masters, "quotaBackendBytes: 16Mi");
    assert_has(
        &etcdha(masters, 3, "member restart --settings --yes"),
        "[quorum-at-risk]",
    );
    with_pause("member restart --settings");
    fill(masters);
    assert_has(
        &etcdha(masters, 5, "doctor"),
        "fix: etcdha etcd defrag --nospace",
    );
    etcdha(masters, 0, "etcd defrag --nospace --yes");
    assert_writable(masters, "defragmented");

    // To etcdha, every process is then years old.
    let (m1, old) = (masters.host("m1"), masters.apiserver_pid("m1"));
    shell(
        m1,
        "echo 400000000.00 0.00 >/root/uptime; mount --bind /root/uptime /proc/uptime",
    );
    edit(
        masters,
        "etcdha.yaml",
        "\npki:\n",
        "\npki:\n  leafValidity: 2y\n",
    );
    assert_has(
        &etcdha(masters, 0, "certs renew --all --yes"),
        "the API pauses",
    );
    shell(m1, "umount /proc/uptime");
    assert_ne!(masters.apiserver_pid("m1"), old);

    let newest = etcd_version(&Binaries::find().new_etcd().unwrap()).unwrap();
    with_pause("certs renew-ca --validity 20y");
    with_pause("certs rotate etcd-ca");
    with_pause(&format!("etcd upgrade --to {newest}"));
    assert_writable(masters, "upgraded");
    etcdha(masters, 0, "certs check");
}

#[test]
fn an_image_that_is_older_than_the_data_is_replaced_and_one_that_exits_is_rolled_back() {
    let masters = &Masters::initialized(&["m1"]);
    let m1 = masters.host("m1");
    etcdha(masters, 0, "discover m1");
    let image = Kubernetes::find().image("etcd-3.4").unwrap();
    fs::copy(image, m1.path("/root/image.tar")).unwrap();
    // Under the second name, it is a release that exits for a reason which no check has foreseen.
    shell(
        m1,
        "ctr -n k8s.io images import /root/image.tar
         old=$(ctr -n k8s.io images ls -q | grep -m 1 etcd:3.4)
         ctr -n k8s.io images tag --force $old registry.k8s.io/etcd:3.4.0-0 registry.k8s.io/etcd:3.5.99-0",
    );
    let failed = etcdha(
        masters,
        1,
        "etcd upgrade --to 3.5.99 --wait 1h --allow-quorum-risk --yes",
    );
    for part in [
        "the new etcd of m1 has exited",
        "etcd on m1 logged:",
        "everything is as before",
    ] {
        assert_has(&failed, part);
    }
    assert_writable(masters, "rolled-back");

    shell(
        m1,
        "sed -Ei 's/etcd:3[.0-9]+-0/etcd:3.4.0-0/' /etc/kubernetes/manifests/etcd.yaml",
    );
    let advice = wait::until("the advice", READY, || {
        let status = capture(&mut masters.etcdha(&["status"]))?.stderr;
        let advice = status
            .lines()
            .find_map(|line| line.strip_prefix("fix: etcdha etcd upgrade "));
        advice
            .map(str::to_owned)
            .ok_or_else(|| anyhow::anyhow!("{status}"))
    });
    etcdha(
        masters,
        0,
        &format!("etcd upgrade {} --yes", advice.unwrap()),
    );
    assert_writable(masters, "repaired");
}
