//! A kubeadm master whose etcd was given cfssl's file names, as the how-tos describe.

use std::fs;

use etcdha_testbed::wait;

use super::fixture::{etcdha, shell};
use crate::kubernetes::masters::{Masters, READY};

const RENAME: &str = r"
    cd /etc/kubernetes/pki; mkdir etcd-certs
    for pair in ca:ca server:server peer:peer1 healthcheck-client:client; do
        old=etcd/${pair%:*} new=etcd-certs/${pair#*:}
        mv $old.crt $new.pem; mv $old.key $new-key.pem
        echo s,$old.crt,$new.pem, >>/root/edits; echo s,$old.key,$new-key.pem, >>/root/edits
    done
    rm apiserver-etcd-client.*
    sed -i -f /root/edits -e 's,pki/etcd$,pki/etcd-certs,' \
        -e s,apiserver-etcd-client.crt,etcd-certs/client.pem, \
        -e s,apiserver-etcd-client.key,etcd-certs/client-key.pem, ../manifests/*.yaml";

#[test]
fn kubeadm_with_the_names_of_cfssl_lives_through_all_commands() {
    let masters = Masters::single(["m1", "m2", "m3"]);
    let [m1, m2, m3] = ["m1", "m2", "m3"].map(|name| masters.host(name));
    shell(m1, &format!("systemctl stop kubelet; {RENAME}"));
    m1.power_off().unwrap();
    m1.power_on().unwrap();
    masters.kubectl("m1").wait_ready(READY).unwrap();
    masters
        .kubectl("m1")
        .run(&["create", "configmap", "kept"])
        .unwrap();

    etcdha(
        &masters,
        0,
        &format!(
            "discover m1 --force --member m2={} --member m3={}",
            m2.address(),
            m3.address()
        ),
    );
    etcdha(&masters, 0, "member add --yes --no-restart");
    let peer = || fs::read(m3.path("/etc/kubernetes/pki/etcd-certs/peer3.pem")).unwrap();
    let before = peer();
    etcdha(&masters, 0, "certs renew --yes");
    assert_ne!(peer(), before);
    etcdha(&masters, 0, "certs check");
    etcdha(&masters, 0, "snapshot save etcd.db");
    etcdha(&masters, 0, "restore etcd.db --replace-running --yes");
    m2.power_off().unwrap();
    fs::remove_dir_all(m2.path("/var/lib/etcd/member")).unwrap();
    m2.remove_manifest("etcd.yaml").unwrap();
    m2.power_on().unwrap();
    // An active unit is not enough: a kubelet that starts before containerd exits again.
    wait::until("the kubelet", READY, || {
        m2.check(&["curl", "-fsS", "http://127.0.0.1:10248/healthz"])
    })
    .unwrap();
    etcdha(&masters, 0, "member replace m2 --yes");
    m2.power_off().unwrap();
    m3.power_off().unwrap();
    etcdha(
        &masters,
        0,
        "recover rescued.db --without m2,m3 --ssh-timeout 5s --yes",
    );
    wait::until("the API", READY, || {
        masters.kubectl("m1").get_json(&["configmap", "kept"])
    })
    .unwrap();
}
