//! `restore` on a single master, which has no other to take anything from.

use std::fs;

use etcdha_testbed::wait;

use super::apply::reinstall;
use super::total_loss::{is_back, stock};
use crate::guide::words;
use crate::kubernetes::masters::{Masters, READY};
use crate::takeover::fixture::{assert_has, etcdha, shell};

const RESTORE: &str = "restore backups/ --identity backup.key --yes";

fn lose_all_files(masters: &Masters) {
    let m1 = masters.host("m1");
    shell(m1, "rm -r /etc/kubernetes");
    wait::until("the pods to stop", READY, || {
        m1.check(&["sh", "-c", "! pgrep -x etcd"])
    })
    .unwrap();
}

#[test]
fn data_on_its_disk_is_kept_also_if_it_was_moved_and_the_cluster_file_is_lost() {
    let (masters, before) = &stock(&["m1", "w1"]);
    let (m1, kubectl) = (masters.host("m1"), masters.kubectl("m1"));
    etcdha(masters, 0, "snapshot save etcd.db");
    kubectl.run(&words("create configmap later")).unwrap();

    shell(m1, "rm /etc/kubernetes/pki/sa.key");
    let refusal = etcdha(masters, 3, "restore etcd.db --replace-running --yes");
    assert_has(&refusal, "because it lacks /etc/kubernetes/pki/sa.key");
    kubectl.is_ready().unwrap();

    lose_all_files(masters);
    shell(m1, "mkdir /srv/moved; mv /var/lib/etcd/member /srv/moved");
    fs::remove_file(masters.file("etcdha.yaml")).unwrap();
    assert_has(
        &etcdha(masters, 3, RESTORE),
        "put /srv/moved/member in the place of /var/lib/etcd/member",
    );
    shell(m1, "mv /srv/moved/member /var/lib/etcd");
    assert_has(&etcdha(masters, 0, RESTORE), "etcd has kept its data");
    kubectl.get_json(&["configmap", "later"]).unwrap();
    is_back(masters, before, &["m1", "w1"]);
}

#[test]
fn data_that_was_renamed_before_an_empty_start_is_named_and_comes_back() {
    let (masters, _) = &stock(&["m1", "w1"]);
    let (m1, kubectl) = (masters.host("m1"), masters.kubectl("m1"));
    kubectl.run(&words("create configmap later")).unwrap();
    let stop = "systemctl stop kubelet; pkill -KILL -x etcd; cd /var/lib/etcd";
    shell(
        m1,
        &format!("{stop}; mv member member.bak; systemctl start kubelet"),
    );
    wait::until("an empty etcd", READY, || {
        m1.check(&["curl", "-sf", "http://127.0.0.1:2381/health"])
    })
    .unwrap();

    let advice =
        "put /var/lib/etcd/member.bak in the place of /var/lib/etcd/member, then: reboot m1";
    assert_has(&etcdha(masters, 3, RESTORE), advice);
    shell(
        m1,
        &format!("{stop}; rm -r member; mv member.bak member; sync"),
    );
    m1.power_off().unwrap();
    m1.power_on().unwrap();
    wait::until("the later write", READY, || {
        kubectl.get_json(&["configmap", "later"])
    })
    .unwrap();
    masters.assert_works();
}

#[test]
fn a_later_snapshot_without_files_is_rebuilt_on_a_host_with_another_resolver() {
    let (masters, before) = &stock(&["m1", "w1"]);
    let (m1, kubectl) = (masters.host("m1"), masters.kubectl("m1"));
    shell(
        m1,
        "sed -i '/^resolvConf:/d' /var/lib/kubelet/config.yaml
         echo 'resolvConf: /run/resolver/resolv.conf' >>/var/lib/kubelet/config.yaml
         echo 'KUBELET_EXTRA_ARGS=--max-pods=77' >>/etc/default/kubelet",
    );
    let key = fs::read_to_string(masters.file("backup.key")).unwrap();
    let recipient = key.lines().find_map(|it| it.strip_prefix("# public key: "));
    etcdha(
        masters,
        0,
        &format!("snapshot save backups/ --recipient {}", recipient.unwrap()),
    );
    kubectl.run(&words("create configmap later")).unwrap();
    etcdha(masters, 0, "snapshot save backups/");
    etcdha(masters, 0, "snapshot save etcd.db");

    m1.power_off().unwrap();
    assert_has(&etcdha(masters, 5, "doctor"), "--member NAME=ADDRESS");
    reinstall(m1);
    assert_has(&etcdha(masters, 5, "doctor"), "etcdha restore BACKUP");
    let dry_run = etcdha(
        masters,
        0,
        "restore backups/ --identity backup.key --dry-run",
    );
    assert_has(
        &dry_run,
        "was saved without the CAs and keys, so they are taken from",
    );
    assert_has(&etcdha(masters, 3, "restore etcd.db --yes"), "--files-from");
    etcdha(
        masters,
        0,
        "restore etcd.db --files-from backups/ --identity backup.key --yes",
    );
    kubectl.get_json(&["configmap", "later"]).unwrap();
    m1.check(&["pgrep", "-f", "kubelet.*--max-pods=77"])
        .unwrap();
    is_back(masters, before, &["m1", "w1"]);
}
