//! Maintenance of a stock kubeadm cluster that has never grown.

use etcdha_testbed::{Binaries, etcd_version, wait};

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
    etcdha(masters, 0, "kubeadm discover m1");
    declare(masters, "quotaBackendBytes: 16Mi");
    assert_has(
        &etcdha(masters, 3, "member restart --settings --yes"),
        "[quorum-at-risk]",
    );
    with_pause("member restart --settings");
    fill(masters);
    assert_has(
        &etcdha(masters, 5, "doctor"),
        "fix: etcdha defrag --nospace",
    );
    etcdha(masters, 0, "defrag --nospace --yes");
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
    with_pause("certs rotate-ca");
    with_pause(&format!("upgrade --to {newest}"));
    assert_writable(masters, "upgraded");
    etcdha(masters, 0, "certs check");
}
