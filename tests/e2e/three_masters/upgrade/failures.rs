//! Upgrades that fail, are killed, or were begun by hand.

use std::thread;
use std::time::{Duration, Instant};

use etcdha_testbed::kubernetes::Installer;
use etcdha_testbed::wait;

use super::{
    apiserver_manifest, assert_upgraded, declare_new, declare_old, deploy_web, install_with,
    kubeadm_upgrade_node, old_cluster, releases,
};
use crate::guide::words;
use crate::kubernetes::masters::{Masters, READY};
use crate::kubernetes::packages::bundle;
use crate::takeover::fixture::{assert_has, etcdha, shell};
use crate::three_masters::bare::{bare, edit, reinstall_all};
use crate::three_masters::rotation::kubectl;

const NODES: [&str; 5] = ["m1", "m2", "m3", "w1", "w2"];

/// The old release accepts this feature gate, and the new one exits on it.
const REMOVED_GATE: &str = "PodDisruptionConditions";

const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";

fn kubelet_releases(masters: &Masters) -> String {
    kubectl(masters, "get nodes -o jsonpath={..kubeletVersion}")
}

/// Returns what `status` says once every master serves again.
fn status_of_unfinished(masters: &Masters) -> String {
    let status = wait::until("all masters to serve", READY, || {
        let said = etcdha(masters, 5, "status");
        anyhow::ensure!(said.contains("May any one master die? yes"), "{said}");
        Ok(said)
    });
    status.unwrap()
}

#[test]
fn what_does_not_start_is_taken_back_and_a_blocked_drain_names_its_budget() {
    let masters = &old_cluster(&NODES, Installer::Apt);
    let [old, new] = releases();
    deploy_web(masters, 0);
    let gate = format!("{{name: feature-gates, value: {REMOVED_GATE}=true}}");
    let settings = format!("apiserver: {{extraArgs: [{gate}]}}\n");
    declare_old(masters, &NODES, &settings);
    etcdha(masters, 0, "apply --yes");
    let processes = || ["m2", "m3"].map(|name| masters.apiserver_pid(name));
    let before = processes();

    declare_new(masters);
    let said = etcdha(masters, 4, "apply --yes");
    assert_has(
        &said,
        "The disruption budget default/web allows no eviction",
    );
    assert_has(
        &said,
        &format!("kube-apiserver on m1 does not start with {new}"),
    );
    assert_has(&said, REMOVED_GATE);
    assert!(apiserver_manifest(masters, "m1").contains(&old));
    assert_eq!(processes(), before);
    assert_has(&status_of_unfinished(masters), "is unfinished");

    edit(masters, "etcdha.yaml", &gate, "");
    edit(
        masters,
        "etcdha.yaml",
        "kubernetes: {",
        "kubernetes: {upgrade: {drainTimeout: 20s}, ",
    );
    let on_masters = |script: &str| {
        NODES[..3]
            .iter()
            .for_each(|name| shell(masters.host(name), script));
    };
    on_masters(&format!(
        "echo 'featureGates: {{{REMOVED_GATE}: true}}' >>{KUBELET_CONFIG}"
    ));
    let said = etcdha(masters, 4, "apply --yes");
    assert_has(&said, "has exited");
    assert_has(&said, REMOVED_GATE);
    assert_has(&status_of_unfinished(masters), &format!("has {old}"));
    assert!(!kubelet_releases(masters).contains(&new));
    assert!(!kubectl(masters, "get nodes").contains("SchedulingDisabled"));

    on_masters(&format!("sed -i /{REMOVED_GATE}/d {KUBELET_CONFIG}"));
    let said = etcdha(masters, 4, "apply --yes");
    assert_has(
        &said,
        "the disruption budget default/web allows no eviction",
    );
    assert!(!said.contains("front end: drain"), "{said}");
    assert_eq!(
        kubelet_releases(masters),
        [&*new, &new, &new, &old, &old].join(" ")
    );
    assert!(!kubectl(masters, "get nodes").contains("SchedulingDisabled"));

    kubectl(masters, "delete poddisruptionbudget,deployment web");
    kubectl(masters, "cordon w2");
    etcdha(masters, 0, "apply --yes");
    assert_has(&kubectl(masters, "get node w2"), "SchedulingDisabled");
    kubectl(masters, "uncordon w2");
    assert_upgraded(masters, &NODES);
}

#[test]
fn an_upgrade_from_an_archive_outlasts_kills_and_a_loss_of_power() {
    let masters = &bare(&[&NODES[..], &["source"]].concat());
    let [_, new] = releases();
    install_with(masters, &NODES, Installer::Files);
    for name in &NODES[..3] {
        let images =
            format!("registry.k8s.io/kube-{{apiserver,controller-manager,scheduler}}:{new}");
        let remove = [
            "bash",
            "-ec",
            &format!("ctr -n=k8s.io images remove {images}"),
        ];
        masters.host(name).check(&remove).unwrap();
    }
    declare_old(masters, &NODES, "");
    etcdha(masters, 0, "apply --yes");
    masters.record_writes();
    deploy_web(masters, 1);
    declare_new(masters);
    assert_has(&etcdha(masters, 3, "apply --yes"), "--packages");
    let apply = format!(
        "apply --yes --output=wide --packages {}",
        bundle(masters, "source")
    );
    masters.host("source").power_off().unwrap();

    let faults: [&[&str]; 7] = [
        &["beside the old programs", "m2"],
        &["restart kube-apiserver", "m1"],
        &["wait until the new kube-apiserver", "m2"],
        &["restart kube-proxy"],
        &["restart the kubelet, etcd"],
        &["restart the kubelet, etcd"],
        &["drain w1"],
    ];
    for (index, step) in faults.into_iter().enumerate() {
        let mut run = masters.start(&words(&apply));
        run.wait_for(true, step);
        thread::sleep(Duration::from_millis(700));
        println!("fault in {step:?}");
        // The master that has its turn a second time loses its power in it.
        if index == 5 {
            let marked = "get nodes -l etcdha.dev/upgrading -o jsonpath={.items[0].metadata.name}";
            let name = NODES[..3]
                .iter()
                .find_map(|it| masters.kubectl(it).run(&words(marked)).ok());
            let host = masters.host(&name.unwrap().stdout);
            run.while_suspended(|| host.power_off().unwrap());
            host.power_on().unwrap();
        }
        run.kill();
        wait_until_it_plans(masters, &apply);
    }
    println!("{}", etcdha(masters, 0, &apply));
    assert_upgraded(masters, &NODES);
}

/// A host may hold the lock a moment longer, or be booting.
fn wait_until_it_plans(masters: &Masters, apply: &str) {
    let dry_run = format!("{apply} --dry-run").replace(" --yes", "");
    let begin = Instant::now();
    while let Err(error) = masters.run_quietly(&words(&dry_run)) {
        println!("{error}");
        assert!(begin.elapsed() < READY, "{error}");
        thread::sleep(Duration::from_secs(1));
    }
}

#[test]
fn an_upgrade_that_was_begun_by_hand_is_finished() {
    let nodes = &NODES[..3];
    let masters = &old_cluster(nodes, Installer::Apt);
    let [old, new] = releases();
    kubeadm_upgrade_node(masters, "m1");
    kubectl(
        masters,
        &format!(
            "wait --for=jsonpath={{.status.nodeInfo.kubeletVersion}}={new} --timeout=120s node/m1"
        ),
    );
    masters.wait_proven();
    for command in ["status", "doctor"] {
        let said = etcdha(masters, 0, command);
        assert_has(&said, &format!("the apiserver of m2, m3 has {old}"));
        assert_has(
            &said,
            &format!("the cluster file says Kubernetes {old}, but it runs {new}"),
        );
    }
    declare_new(masters);
    let m1 = masters.apiserver_pid("m1");
    etcdha(masters, 0, "apply --yes");
    assert_eq!(masters.apiserver_pid("m1"), m1);
    assert_upgraded(masters, nodes);
}

#[test]
fn a_master_that_dies_halfway_is_removed_and_the_upgrade_finished() {
    let masters = &old_cluster(&NODES[..3], Installer::Apt);
    declare_new(masters);
    let mut run = masters.start(&words("apply --yes --output=wide"));
    run.wait_for(false, &["wait until the new kube-scheduler", "m1"]);
    run.kill();
    masters.host("m3").power_off().unwrap();
    let not_ready = "wait --for=condition=Ready=Unknown --timeout=200s node/m3";
    kubectl(masters, not_ready);

    edit(masters, "etcdha.yaml", "ssh: m3", "ssh: m3, state: absent");
    assert_has(&etcdha(masters, 3, "apply --yes"), "upgrade-unsupported");
    // Both runs exit with 5, because two masters outlive no failure.
    etcdha(masters, 5, "apply --yes --no-restart");
    etcdha(masters, 5, "apply --yes --allow-quorum-risk");
    let [_, new] = releases();
    assert_eq!(kubelet_releases(masters), format!("{new} {new}"));

    reinstall_all(masters, &["m3"]);
    edit(masters, "etcdha.yaml", "ssh: m3, state: absent", "ssh: m3");
    let joined = etcdha(masters, 0, "apply --yes --bring-back m3");
    assert_has(&joined, "m3 joins with the kubelet");
    etcdha(masters, 0, "apply --yes");
    assert_upgraded(masters, &NODES[..3]);
}
