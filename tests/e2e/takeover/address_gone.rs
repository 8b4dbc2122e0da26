//! `member update` after hosts have lost their addresses.

use etcdha_testbed::wait;

use super::fixture::{Installed, NAMES, assert_has, edit, etcdha, renumber};
use super::layouts::Layout;
use crate::guide::Guide;
use crate::kubernetes::masters::{Masters, READY};
use crate::member_remove::run_with_kills;

fn renumber_and_declare(hosts: &Masters, name: &str) {
    let (old, new) = (hosts.host(name).address(), renumber(hosts, name));
    edit(
        hosts,
        "etcdha.yaml",
        &format!("address: {old}\n"),
        &format!("address: {new}\n"),
    );
}

fn documented_update() -> String {
    Guide::read("emergency/members.md").confirmed("member update")
}

/// Both kubelets work, and kube-proxy and joining nodes know the new address.
fn assert_kubernetes_is_back(masters: &Masters, old: &str) {
    let m1 = masters.host("m1");
    let kubectl = |line: &str| {
        let line = format!("kubectl --kubeconfig=/etc/kubernetes/admin.conf {line}");
        wait::until(&line, READY, || m1.check(&Vec::from_iter(line.split(' '))))
            .unwrap()
            .stdout
    };
    kubectl("-n kube-system rollout restart daemonset/kube-proxy");
    kubectl("-n kube-system rollout status --timeout=200s daemonset/kube-proxy");
    let maps = kubectl("get configmaps --all-namespaces -o yaml");
    assert!(!maps.contains(&format!("{old}:")), "{maps}");
    masters.wait_healthy();
}

#[test]
fn one_member_of_three_moves_although_etcdha_is_killed_and_then_two() {
    let cluster = Installed::new(Layout::Kubespray, 2);
    let hosts = &cluster.hosts;
    etcdha(
        hosts,
        0,
        &format!("discover e1 e2 --member e3={}", hosts.host("e3").address()),
    );
    // The data of a member that has joined knows it only by its first address.
    etcdha(hosts, 0, "member add e3 --yes");
    let address = format!("--address={}", renumber(hosts, "e3"));
    assert_has(
        &etcdha(hosts, 5, "status"),
        "fix: etcdha member update e3 --address",
    );
    let killed_at = run_with_kills(|| hosts.etcdha(&["member", "update", "e3", &address, "--yes"]));
    assert!(killed_at.len() > 7, "{killed_at:?}");
    assert_has(&etcdha(hosts, 0, "member update e3"), "Nothing to do");

    renumber_and_declare(hosts, "e1");
    renumber_and_declare(hosts, "e2");
    etcdha(hosts, 0, &documented_update().replace("m1", "e1"));
    etcdha(hosts, 0, "status");
    cluster.assert_word("first");
}

#[test]
fn all_members_move_in_one_command_although_etcdha_is_killed() {
    let cluster = Installed::new(Layout::Kubeasz, 3);
    let hosts = &cluster.hosts;
    etcdha(hosts, 0, "discover e1 e2 e3");
    for name in NAMES {
        renumber_and_declare(hosts, name);
    }
    let killed_at = run_with_kills(|| hosts.etcdha(&["member", "update", "e1", "--yes"]));
    assert!(
        killed_at.iter().any(|it| it.contains("new data")),
        "{killed_at:?}"
    );
    assert_has(&etcdha(hosts, 0, "member update e1"), "Nothing to do");
    etcdha(hosts, 0, "status");
    cluster.assert_word("first");
}

#[test]
fn kubeadm_with_three_masters_that_have_all_moved_is_back_after_one_command() {
    let names = ["m1", "m2", "m3"];
    let masters = Masters::stock(&names);
    etcdha(&masters, 0, "discover m1 --force");
    for name in names {
        renumber_and_declare(&masters, name);
    }
    etcdha(&masters, 0, &documented_update());
    assert_has(&etcdha(&masters, 0, "status"), "tolerates 1 failure");
    assert_kubernetes_is_back(&masters, &masters.host("m1").address().to_string());
}

#[test]
fn kubeadm_with_a_single_master_is_back_after_one_command() {
    let masters = Masters::initialized(&["m1", "w1"]);
    masters.join().worker(masters.host("w1")).unwrap();
    etcdha(&masters, 0, "discover m1");
    let new = renumber(&masters, "m1");
    etcdha(
        &masters,
        0,
        &format!("member update m1 --address {new} --yes"),
    );
    assert_kubernetes_is_back(&masters, &masters.host("m1").address().to_string());
}
