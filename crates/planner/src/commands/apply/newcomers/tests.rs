//! What the hosts that join are given, from facts. m2 is bare, and m3 is a worker.

use std::collections::{BTreeMap, BTreeSet};

use etcdha_inventory::nodes::{KubeletFacts, Missing};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod, flag_values};
use etcdha_manifest::kubeadm::{ClusterConfiguration, KubeletConfiguration};
use etcdha_model::systemd::{Service, Specifiers, Unit};
use serde_json::{Value, json};

use super::*;
use crate::commands::apply::tests::{request, stock};

const MANIFESTS: [&str; 3] = [
    include_str!("../../../../../../tests/data/control-plane/kube-apiserver.yaml"),
    include_str!("../../../../../../tests/data/control-plane/kube-controller-manager.yaml"),
    include_str!("../../../../../../tests/data/control-plane/kube-scheduler.yaml"),
];
const NO_LOAD_BALANCER: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

fn pods(edit: impl Fn(&str) -> String) -> Vec<ComponentPod> {
    let texts = Component::ALL.into_iter().zip(MANIFESTS);
    let parse = |(component, text)| ComponentPod::parse(component, edit(text).as_bytes()).unwrap();
    texts.map(parse).collect()
}

fn master_taint() -> Value {
    json!({"key": "node-role.kubernetes.io/control-plane", "value": "", "effect": "NoSchedule"})
}

/// A master as `kubeadm init` leaves it.
fn model() -> Model {
    let node = json!({
        "metadata": {"labels": {
            "kubernetes.io/hostname": "m1",
            "node-role.kubernetes.io/control-plane": "",
            NO_LOAD_BALANCER: "",
        }},
        "spec": {"taints": [master_taint(), {"key": "node.kubernetes.io/not-ready"}]},
    });
    let config = KubeletConfiguration::parse("maxPods: 110\nresolvConf: /run/resolv.conf").unwrap();
    Model {
        member: stock().nodes[0].member.clone(),
        node_name: "m1".to_owned(),
        nodes: [("m1".to_owned(), node), ("m3".to_owned(), json!({}))].into(),
        pods: pods(|text| text.replace("10.0.0.12", "10.0.0.11")),
        apiservers: Vec::new(),
        kubelet: KubeletFacts {
            config: Some(config.clone()),
            ..KubeletFacts::default()
        },
        kubelet_variables: BTreeMap::new(),
        shared_kubelet: config,
        other_addresses: Vec::new(),
        other_manifests: Vec::new(),
        files: etcdha_inventory::nodes::SharedFiles::default(),
        elections: Vec::new(),
    }
}

/// Compares the model with m2 and m3. `change` edits the host m2.
fn compared(model: &Model, change: impl Fn(&mut NewHost<'_>)) -> Result<Newcomers, Refusal> {
    compared_in(&stock(), model, change)
}

fn compared_in(
    facts: &ClusterNodes,
    model: &Model,
    change: impl Fn(&mut NewHost<'_>),
) -> Result<Newcomers, Refusal> {
    let mut hosts = [1, 2].map(|index| {
        let node = &facts.nodes[index];
        let address = node.member.address;
        NewHost {
            facts: node,
            addresses: vec![address],
            service: Service::default(),
            lacking_paths: BTreeSet::new(),
            rendered: Some(pods(|text| text.replace("10.0.0.12", &address.to_string()))),
            missing: Ok(Missing::default()),
            moves_flex_volumes: false,
        }
    });
    change(&mut hosts[0]);
    compare(&request(), facts, model, &hosts)
}

fn given(newcomers: &Newcomers) -> [Newcomer; 2] {
    [1, 2].map(|index| newcomers.of(&stock().nodes[index]))
}

fn kubelet_flags(newcomer: &Newcomer) -> String {
    let flags = newcomer.join.kubelet_flags.iter();
    Vec::from_iter(flags.map(|(name, value)| format!("--{name}={value}"))).join(" ")
}

#[test]
fn a_stock_master_needs_no_patch_and_no_warning() {
    let newcomers = compared(&model(), |_| {}).unwrap();
    for newcomer in given(&newcomers) {
        assert!(newcomer.pod_patches.is_empty() && newcomer.kubelet_patches.is_empty());
    }
    assert!(newcomers.kubeadm_config.is_none() && newcomers.warnings.is_empty());
    assert_eq!(kubelet_flags(&given(&newcomers)[0]), "--node-ip=10.0.0.12");
}

#[test]
fn a_read_only_usr_gets_another_directory_for_flex_volumes() {
    let newcomers = compared(&model(), |host| host.moves_flex_volumes = true).unwrap();
    let [read_only, usual] = given(&newcomers);
    let [(file, patch)] = &read_only.pod_patches[..] else {
        panic!("expected one patch");
    };
    assert!(file.starts_with("kube-controller-manager"));
    assert!(
        patch.contains(r#""hostPath":{"path":"/opt/libexec/"#),
        "{patch}"
    );
    assert!(usual.pod_patches.is_empty() && newcomers.kubeadm_config.is_none());
    assert!(newcomers.warnings[0].contains("flex-volume-plugin-dir"));
}

#[test]
fn a_worker_keeps_its_pods_and_its_traffic_and_a_bare_host_is_like_the_model() {
    let newcomers = compared(&model(), |_| {}).unwrap();
    let [bare, worker] = given(&newcomers);
    assert_eq!(bare.join.taints, [master_taint()]);
    assert!(bare.labels.contains_key(NO_LOAD_BALANCER));
    assert!(worker.join.taints.is_empty());
    assert_eq!(
        Vec::from_iter(worker.labels.keys()),
        ["node-role.kubernetes.io/control-plane"]
    );
    insta::assert_snapshot!(newcomers.differences.join("\n"), @"Masters that take pods: m3. Taints keep pods off m1, m2.");

    let mut model = model();
    let labels = json!({"ingress": "yes", "topology.kubernetes.io/zone": "a"});
    let annotations = json!({"node.alpha.kubernetes.io/ttl": "0", "example.com/rack": "7"});
    model.nodes.insert(
        "m1".to_owned(),
        json!({"metadata": {"labels": labels, "annotations": annotations}}),
    );
    let newcomers = compared(&model, |_| {}).unwrap();
    let [bare, _] = given(&newcomers);
    assert!(bare.join.taints.is_empty());
    assert!(kubelet_flags(&bare).ends_with("--node-labels=ingress=yes"));
    let said = [newcomers.differences, newcomers.warnings].concat();
    insta::assert_snapshot!(said.join("\n"), @r"
    All masters take pods: m1, m2, m3.
    These labels and annotations may describe only m1, so they are not copied: topology.kubernetes.io/zone, example.com/rack.
    ");
}

#[test]
fn edits_of_all_three_pods_are_patched_recorded_and_explained() {
    let mut model = model();
    model.pods = pods(|text| {
        text.replace("10.0.0.12", "10.0.0.11")
            .replace("    image: ", "    - --profiling=false\n    image: ")
            .replace("scheduler:v1.34.3", "scheduler:v1.34.1")
            .replace("cpu: 250m", "cpu: '1'")
    });
    model.other_manifests = vec!["kube-vip.yaml".to_owned()];
    let newcomers = compared(&model, |_| {}).unwrap();
    for newcomer in given(&newcomers) {
        assert_eq!(newcomer.pod_patches.len(), 3);
        assert_eq!(newcomer.images, ["registry.k8s.io/kube-scheduler:v1.34.1"]);
    }
    let recorded = newcomers.kubeadm_config.unwrap();
    assert!(
        recorded.before.contains("api.prod.internal"),
        "{recorded:?}"
    );
    assert_eq!(recorded.after.matches("name: profiling").count(), 3);
    let said = [newcomers.differences, newcomers.warnings].concat();
    insta::assert_snapshot!(said.join("\n"), @r"
    New masters get what m1 has beyond kubeadm-config: kube-apiserver (--profiling, resources); kube-controller-manager (--profiling); kube-scheduler (--profiling, image).
    kubeadm-config gets the flags and volumes that it lacks, so that upgrades keep them.
    Masters that take pods: m3. Taints keep pods off m1, m2.
    kubeadm-config can't hold these, so kubeadm upgrade keeps them only with --patches: kube-apiserver (resources).
    m1 has more static pods, which are not copied: kube-vip.yaml. If the API needs one, set it up on the new masters.
    ");
}

#[test]
fn a_bare_masters_kubelet_gets_the_models_settings_unless_it_has_its_own() {
    let mut model = model();
    let flags =
        "--hostname-override=m1 --node-ip=10.0.0.11 --address=10.0.0.11 --v=2 --root-dir=/data";
    model.kubelet.flags = flag_values(flags.split(' '));
    model.kubelet.config = KubeletConfiguration::parse("maxPods: 250").ok();
    let variables = [
        ("HTTPS_PROXY", "http://proxy"),
        ("KUBELET_EXTRA_ARGS", "--v=2"),
    ];
    model.kubelet_variables = variables
        .map(|(name, value)| (name.into(), value.into()))
        .into();
    let newcomers = compared(&model, |host| {
        let unit = Unit::parse(["[Service]\nExecStart=kubelet --v=5"]);
        host.service = Service::of(&unit, &Specifiers::default());
        host.lacking_paths = ["/data", "/run/resolv.conf"].map(str::to_owned).into();
    });
    let [bare, worker] = given(&newcomers.unwrap());
    insta::assert_snapshot!(kubelet_flags(&bare), @"--node-ip=10.0.0.12 --address=10.0.0.12 --root-dir=/data --resolv-conf=/etc/resolv.conf");
    assert!(bare.kubelet_patches[0].1.contains("250"));
    insta::assert_snapshot!(bare.kubelet_environment.unwrap().contents, @r#"
    # Written by etcdha apply.
    [Service]
    Environment="HTTPS_PROXY=http://proxy"
    Environment="NO_PROXY=api.prod.internal,10.0.0.11,10.0.0.12,10.0.0.13"
    "#);
    assert!(worker.kubelet_patches.is_empty() && worker.kubelet_environment.is_none());
    assert_eq!(kubelet_flags(&worker), "");
}

#[test]
fn a_file_of_the_models_kubelet_that_the_host_lacks_is_refused_by_name() {
    let mut model = model();
    model.kubelet.flags = flag_values(["--tls-private-key-file=/etc/own.key"]);
    assert!(kubelet::named_paths(&model).contains(&"/etc/own.key".to_owned()));
    let lacking = |host: &mut NewHost<'_>| host.lacking_paths = ["/etc/own.key".to_owned()].into();
    let refusal = compared(&model, lacking).unwrap_err();
    assert_eq!(refusal.id.as_str(), "master-not-reproducible");
    assert!(refusal.what.contains("tls-private-key-file"), "{refusal:?}");
    assert!(compared(&model, |_| {}).is_ok());
}

#[test]
fn an_address_that_the_host_does_not_have_is_not_given_to_its_kubelet() {
    let newcomers = compared(&model(), |host| host.addresses.clear()).unwrap();
    assert_eq!(kubelet_flags(&given(&newcomers)[0]), "");
}

#[test]
fn a_repeated_flag_of_the_kubelet_keeps_its_meaning() {
    let mut model = model();
    let flags = "--max-pods=50 --feature-gates=A=true --max-pods=250 --feature-gates=B=true \
                 --client-ca-file=/etc/kubernetes/pki/ca.crt";
    model.kubelet.flags = flag_values(flags.split(' '));
    assert_eq!(kubelet::named_paths(&model), ["/run/resolv.conf"]);
    let [bare, _] = given(&compared(&model, |_| {}).unwrap());
    let flags = kubelet_flags(&bare);
    assert!(
        flags.ends_with("--feature-gates=A=true,B=true --max-pods=250"),
        "{flags}"
    );
}

#[test]
fn a_bare_master_of_a_dual_stack_cluster_needs_both_addresses() {
    let mut model = model();
    model.kubelet.flags = flag_values(["--node-ip=10.0.0.11,fd00::11"]);
    assert!(
        compared(&model, |_| {})
            .unwrap_err()
            .fix
            .contains("extraAddresses")
    );
    let both = compared(&model, |host| {
        host.addresses.push("fd00::12".parse().unwrap());
    });
    let [bare, _] = given(&both.unwrap());
    assert_eq!(kubelet_flags(&bare), "--node-ip=10.0.0.12,fd00::12");
}

#[test]
fn serving_certificates_that_need_approval_are_announced() {
    let mut model = model();
    model.kubelet.config = KubeletConfiguration::parse("serverTLSBootstrap: true").ok();
    let warnings = compared(&model, |_| {}).unwrap().warnings;
    assert!(
        warnings[0].starts_with("The kubelets of m2 will request"),
        "{warnings:?}"
    );
}

#[test]
fn no_new_master_gets_the_models_public_address_or_its_member() {
    let mut model = model();
    let member = "--etcd-servers=https://10.0.0.11:2379";
    let with_member = |text: &str| text.replace("--etcd-servers=https://127.0.0.1:2379", member);
    model.pods = pods(|text| {
        let text = text.replace("10.0.0.12", "10.0.0.11");
        with_member(&text).replace(
            "--advertise-address=10.0.0.11",
            "--advertise-address=203.0.113.7",
        )
    });
    let newcomers = compared(&model, |host| host.rendered = Some(pods(with_member))).unwrap();
    let [bare, _] = given(&newcomers);
    let (_, patch) = &bare.pod_patches[0];
    assert!(
        patch.contains("--etcd-servers=https://10.0.0.12:2379"),
        "{patch}"
    );
    assert!(patch.contains("--advertise-address=10.0.0.12"), "{patch}");
    assert!(newcomers.kubeadm_config.is_none());
}

#[test]
fn the_settings_that_a_workers_kubelet_does_not_get_are_named() {
    let mut model = model();
    model.kubelet.flags = flag_values(["--registry-qps=7", "--node-ip=10.0.0.11"]);
    model.kubelet.config = KubeletConfiguration::parse("maxPods: 201").ok();
    let said = compared(&model, |_| {}).unwrap().differences;
    let expected = "The kubelets that run on m3 stay as they are, and differ from m1's in: \
                    --registry-qps, maxPods.";
    assert!(said.contains(&expected.to_owned()), "{said:?}");
}

#[test]
fn an_apiserver_that_would_call_a_new_kubelet_through_its_proxy_is_refused() {
    let apiserver = |name: &str, no_proxy: &str| {
        let variables = format!(
            "    env:\n    - {{name: HTTPS_PROXY, value: 'http://proxy'}}\n\
             \x20   - {{name: NO_PROXY, value: '{no_proxy}'}}\n    image: "
        );
        let mut pods = pods(|text| text.replace("    image: ", &variables));
        (name.parse().unwrap(), pods.remove(0))
    };
    let with_lists = |of_model: &str, of_other: &str| {
        let mut model = model();
        model.apiservers = vec![apiserver("m1", of_model), apiserver("m4", of_other)];
        compared(&model, |_| {})
    };
    let complete = ".svc,10.0.0.0/24";
    for (of_model, of_other, name) in [(".svc", complete, "m1"), (complete, ".svc", "m4")] {
        let refusal = with_lists(of_model, of_other).unwrap_err();
        assert!(refusal.what.contains(name), "{refusal:?}");
        assert!(
            refusal.fix.contains("add 10.0.0.12 to NO_PROXY"),
            "{refusal:?}"
        );
    }
    with_lists(complete, complete).unwrap();
}

#[test]
fn what_kubeadm_can_not_pass_on_is_refused() {
    let mut spaced = model();
    spaced.kubelet.flags = flag_values(["--provider-note=two words"]);
    let refusal = compared(&spaced, |_| {}).unwrap_err();
    assert!(refusal.what.contains("has a space"), "{refusal:?}");

    let mut old = stock();
    let config = "apiVersion: kubeadm.k8s.io/v1beta2\nkubernetesVersion: v1.21.14\n";
    (old.kubeadm.config, old.kubeadm.api) = ClusterConfiguration::parse(config).unwrap();
    let refusal = compared_in(&old, &model(), |host| host.moves_flex_volumes = true).unwrap_err();
    assert!(
        refusal.fix.contains("whose kubeadm takes patches"),
        "{refusal:?}"
    );

    let mut edited = model();
    edited.kubelet.config = KubeletConfiguration::parse("maxPods: 250").ok();
    let refusal = compared_in(&old, &edited, |_| {}).unwrap_err();
    assert!(refusal.what.contains("in maxPods"), "{refusal:?}");
}
