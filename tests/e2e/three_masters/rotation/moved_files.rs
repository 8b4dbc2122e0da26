//! All commands find the keys of a master that has none of them where kubeadm keeps them.

use etcdha_testbed::wait;

use super::{PKI, assert_old_administrator_gets, backups_to, encrypted_cluster, leak, snapshots};
use crate::kubernetes::masters::{Masters, READY};
use crate::takeover::fixture::{assert_has, etcdha, shell};

const NODES: [&str; 2] = ["m1", "w1"];

/// Moves each certificate and key of Kubernetes to `pki/own/my-NAME`, and changes what names it.
fn move_files(masters: &Masters) {
    let script = format!(
        "cd {PKI}; mkdir own /root/edited; cp ../manifests/kube-*.yaml /root/edited
         for name in *.crt *.key sa.pub; do
             mv $name own/my-$name
             sed -i \"s|{PKI}/$name|{PKI}/own/my-$name|\" /root/edited/* /var/lib/kubelet/config.yaml
         done
         mv /root/edited/* ../manifests; systemctl restart kubelet"
    );
    let m1 = masters.host("m1");
    shell(m1, &script);
    wait::until("the edited pods", READY, || {
        for program in ["kube-apiserver", "kube-controller-manager"] {
            m1.check(&["pgrep", "-f", &format!("^{program} .*/own/my-")])?;
        }
        masters.kubectl("m1").is_ready()
    })
    .unwrap();
}

/// Returns the digest of each moved file whose name ends like this.
fn digests(masters: &Masters, ending: &str) -> Vec<String> {
    let script = format!("sha256sum {PKI}/own/my-*{ending}");
    let output = masters.host("m1").check(&["sh", "-c", &script]).unwrap();
    output.stdout.lines().map(str::to_owned).collect()
}

#[track_caller]
fn assert_all_differ(before: &[String], after: &[String]) {
    assert_eq!(before.len(), after.len());
    let same = Vec::from_iter(before.iter().filter(|it| after.contains(it)));
    assert!(same.is_empty(), "{same:?}");
}

#[test]
fn they_are_checked_renewed_rotated_and_restored_where_they_are() {
    let masters = &encrypted_cluster(&NODES);
    let m1 = masters.host("m1");
    leak(masters, &NODES);
    move_files(masters);
    wait::until("doctor", READY, || masters.run_quietly(&["doctor"])).unwrap();

    let before = digests(masters, "etcd-client.crt");
    etcdha(masters, 0, "certs renew --yes");
    assert_all_differ(&before, &digests(masters, "etcd-client.crt"));

    let before = digests(masters, ".key");
    let backups = backups_to(masters, "backups");
    let rotate = format!("certs rotate --all --yes --allow-quorum-risk {backups}");
    etcdha(masters, 0, &rotate);
    assert_all_differ(&before, &digests(masters, ".key"));
    assert_old_administrator_gets(masters, &NODES, "401");
    // No command has made a second copy at kubeadm's path.
    shell(
        m1,
        &format!("test -z \"$(find {PKI} -maxdepth 1 -name '*.key')\""),
    );

    // These endings also stand for the CA of the front proxy.
    let shared = || ["ca.key", "ca.crt", "sa.key", "sa.pub"].map(|it| digests(masters, it));
    let before = shared();
    shell(m1, &format!("rm -r {PKI}/own"));
    assert_has(&etcdha(masters, 5, "doctor"), "own/my-");
    let backup = snapshots(masters, "backups").pop().unwrap();
    let restore = format!("restore {backup} --identity identity.txt --files-only --yes");
    etcdha(masters, 0, &restore);
    assert_eq!(shared(), before);
    masters.assert_works();
}
