//! What `apply` plans and refuses, from facts.

use etcdha_examples::{MASTERS_AND_WORKER as HEAD, spec_with_endpoint as spec};
use etcdha_inventory::CaCopy;
use etcdha_inventory::control_plane::ConfigMap;
use etcdha_inventory::nodes::{
    AbsentFacts, AbsentHost, ClusterNodes, ConfigMapFacts, KubeProxyFacts, KubeadmFacts,
    KubeletFacts, Missing, NameUse, Newcomers, NodeFacts, Resolved,
};
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{ClusterSpec, MemberSpec, Refusal};
use etcdha_steps::{Action, KUBELET_CONF, Plan, Step, Target, UpdateKubeadmConfig};
use serde_json::json;

use super::still_used::Servers;
use super::*;
use crate::Planning;
use crate::credentials::ADMIN_CONF;
use crate::request::NodesRequest;

const ENDPOINT: &str = "api.prod.internal:6443";
const M1: &str = "10.0.0.11:6443";

pub(crate) fn listed(name: &str, is_control_plane: bool) -> ListedNode {
    ListedNode {
        name: name.to_owned(),
        address: None,
        is_control_plane,
        is_ready: true,
        is_cordoned: false,
        release: None,
    }
}

pub(crate) fn bare(member: &MemberSpec) -> NodeFacts {
    NodeFacts {
        member: member.clone(),
        listed: None,
        kubeconfigs: Vec::new(),
        ca: None,
        frontend: Vec::new(),
        manifests: [false; 3],
        releases: [const { None }; 3],
        has_etcd: false,
        has_kubelet_flags: false,
        lacks_certificate: false,
        is_restart_due: false,
        drained: Vec::new(),
        kubelet: KubeletFacts::default(),
    }
}

pub(crate) fn join(node: &mut NodeFacts, server: &str, is_master: bool) {
    node.listed = Some(listed(node.member.name.as_str(), is_master));
    node.kubeconfigs = vec![(KUBELET_CONF, server.parse().unwrap())];
    if is_master {
        node.kubeconfigs.push((ADMIN_CONF, server.parse().unwrap()));
        (node.manifests, node.has_etcd) = ([true; 3], true);
    }
}

/// A stock cluster of m1 and the workers m3 and w1. m2 is bare.
pub(crate) fn stock() -> ClusterNodes {
    let spec = spec();
    let source = spec.members[0].name.clone();
    let api = clients::api_of(&spec, &spec.members[0], &source);
    let config = "apiVersion: kubeadm.k8s.io/v1beta4\netcd: {local: {dataDir: /var/lib/etcd}}\n";
    let with_endpoint = format!("{config}controlPlaneEndpoint: {ENDPOINT}\n");
    let (parsed, kubeadm_api) = ClusterConfiguration::parse(&with_endpoint).unwrap();
    let update = Action::UpdateKubeadmConfig(UpdateKubeadmConfig {
        url: api.url.clone(),
        credentials: api.credentials.clone(),
        before: config.to_owned(),
        after: with_endpoint,
        what: None,
    });
    let mut nodes: Vec<_> = spec.members.iter().map(bare).collect();
    for index in [0, 2, 3] {
        join(&mut nodes[index], M1, index == 0);
    }
    let map = |map| ConfigMapFacts {
        map,
        server: M1.parse().unwrap(),
        is_restart_due: false,
    };
    let mut newcomers = Newcomers::default();
    for node in &nodes[1..3] {
        let missing = Missing {
            files: vec!["/ca.key".into()],
            ..Missing::default()
        };
        newcomers.expect_missing(&node.member.name, missing);
    }
    ClusterNodes {
        newcomers,
        kube_proxy: KubeProxyFacts {
            config_map: json!({"data": {"config.conf": "mode: ''"}}),
            daemon_set: json!({"spec": {"template": {"spec": {"containers": [{}]}}}}),
        },
        source,
        kubeadm: KubeadmFacts {
            endpoint: None,
            leads_to_one_master: false,
            text: config.to_owned(),
            update: Plan {
                steps: vec![Step::new(Target::Cluster, update)],
                ..Plan::default()
            },
            config: parsed,
            api: kubeadm_api,
        },
        api,
        config_maps: [ConfigMap::ClusterInfo, ConfigMap::KubeProxy]
            .map(map)
            .into(),
        addons: serde_json::Value::Null,
        etcd_hosts: Vec::new(),
        other_nodes: Vec::new(),
        has_tokens: false,
        saved_labels: Vec::new(),
        upgrading: Vec::new(),
        published_frontend: None,
        absent: Vec::new(),
        nodes,
    }
}

/// The same cluster after `apply`.
pub(crate) fn finished() -> ClusterNodes {
    let mut facts = stock();
    for node in &mut facts.nodes {
        join(node, ENDPOINT, !node.member.is_worker());
    }
    for map in &mut facts.config_maps {
        map.server = ENDPOINT.parse().unwrap();
    }
    for node in &mut facts.nodes {
        node.frontend = vec!["169.254.247.1:6443".parse().unwrap()];
    }
    facts.newcomers = Newcomers::default();
    facts.kubeadm.endpoint = ENDPOINT.parse().ok();
    facts.published_frontend = crate::commands::frontend::published::text(&spec());
    facts
}

pub(crate) fn request() -> Planning<NodesRequest> {
    Planning {
        spec: spec(),
        allow_quorum_risk: false,
        wait_seconds: 600,
        request: NodesRequest::default(),
    }
}

fn steps(facts: &ClusterNodes) -> String {
    let request = request();
    let steps = [
        join::preflight(&request, facts),
        kube_proxy::before_frontend(&request.spec, facts).steps,
        clients::plan(&request.spec, facts).steps,
        join::nodes(&request, facts),
        join::control_planes(&request, facts),
    ];
    let line = |step: &Step| format!("{} {}", step.on, step.action);
    Vec::from_iter(steps.iter().flatten().map(line)).join("\n")
}

#[test]
fn the_endpoint_is_tried_on_every_node_before_anything_uses_it() {
    insta::assert_snapshot!(steps(&stock()), @r"
    m2 kubeadm: check the host and pull the images
    m3 kubeadm: check the host and pull the images
    m1 wait for api.prod.internal:6443 (≤ 2m)
    m2 wait for api.prod.internal:6443 (≤ 2m)
    m3 wait for api.prod.internal:6443 (≤ 2m)
    w1 wait for api.prod.internal:6443 (≤ 2m)
    m1 put the endpoint into admin.conf
    m3 restart the kubelet with api.prod.internal
    w1 restart the kubelet with api.prod.internal
    all put the endpoint into cluster-info
    all restart kube-proxy with the endpoint
    m2 copy 1 shared file from m1
    m3 copy 1 shared file from m1
    m2 kubeadm: join the cluster
    m2 kubeadm: start the control plane
    m2 let its apiserver call the kubelets
    m2 wait for 10.0.0.12:6443 (≤ 5m)
    m2 wait until kube-controller-manager serves
    m2 wait until kube-scheduler serves
    m3 kubeadm: start the control plane
    m3 let its apiserver call the kubelets
    m3 wait for 10.0.0.13:6443 (≤ 5m)
    m3 wait until kube-controller-manager serves
    m3 wait until kube-scheduler serves
    m2 mark it as a master
    m3 mark it as a master
    ");
    assert_eq!(steps(&finished()), "");
}

#[test]
fn what_a_killed_run_has_left_is_finished() {
    let mut facts = finished();
    facts.has_tokens = true;
    facts.config_maps[1].is_restart_due = true;
    facts.nodes[3].is_restart_due = true;
    facts.nodes[1].listed = Some(listed("m2", false));
    let planned = steps(&facts);
    let changes: Vec<_> = planned
        .lines()
        .filter(|line| !line.contains("wait"))
        .collect();
    insta::assert_snapshot!(changes.join("\n"), @r"
    w1 restart the kubelet
    all restart kube-proxy
    all delete the join tokens of an earlier run
    m2 let its apiserver call the kubelets
    m2 mark it as a master
    ");
}

#[test]
fn a_kubelet_that_uses_another_master_gets_the_endpoint() {
    let mut facts = finished();
    let back = "restart the kubelet with api.prod.internal";
    join(&mut facts.nodes[0], "10.0.0.12:6443", true);
    assert!(steps(&facts).contains(&format!("m1 {back}")));
}

#[test]
fn a_kubelet_that_has_asked_its_own_dead_apiserver_for_a_certificate_asks_the_endpoint() {
    let mut facts = finished();
    join(&mut facts.nodes[1], "10.0.0.12:6443", true);
    (facts.nodes[1].listed, facts.nodes[1].lacks_certificate) = (None, true);
    let steps = clients::plan(&spec(), &facts).steps;
    let servers = steps.iter().filter_map(|step| match &step.action {
        Action::BootstrapKubelet(bootstrap) => Some(bootstrap.server.endpoint().to_string()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(servers), [ENDPOINT]);
}

#[test]
fn a_reinstalled_master_gets_a_new_node() {
    let mut facts = finished();
    facts.nodes[2] = NodeFacts {
        listed: Some(listed("m3.example.com", true)),
        ..bare(&facts.nodes[2].member)
    };
    assert_eq!(preflight::check(&spec(), &facts, &[]), Ok(Vec::new()));
    let planned = steps(&facts);
    let order = "m3 delete the Node m3.example.com\nm3 kubeadm: join the cluster\n";
    assert!(planned.contains(order), "{planned}");
}

#[test]
fn a_node_that_has_missed_a_renewal_of_the_ca_is_accepted_and_named() {
    let mut facts = stock();
    facts.nodes[2].ca = Some(CaCopy::Outdated);
    let notes = preflight::check(&spec(), &facts, &[]).unwrap().concat();
    assert!(notes.contains("Kubernetes CA: m3."), "{notes}");
    assert!(notes.ends_with("etcdha certs renew-ca"), "{notes}");
}

#[test]
fn hosts_that_contradict_the_file_are_refused() {
    let refused = |id: &str, change: fn(&mut ClusterNodes)| {
        let mut facts = stock();
        change(&mut facts);
        assert_eq!(
            preflight::check(&spec(), &facts, &[])
                .unwrap_err()
                .id
                .as_str(),
            id
        );
    };
    refused("host-of-other-cluster", |facts| {
        facts.nodes[1].ca = Some(CaCopy::Foreign);
    });
    refused("host-unexpected", |facts| facts.nodes[1].has_etcd = true);
    refused("host-unexpected", |facts| {
        join(&mut facts.nodes[3], M1, true);
    });
    refused("host-unexpected", |facts| {
        facts.nodes[0].manifests[2] = false;
    });
    refused("endpoint-differs", |facts| {
        facts.kubeadm.endpoint = "lb.example.com:6443".parse().ok();
    });
    refused("node-undeclared", |facts| {
        facts.other_nodes.push(listed("w2", false));
    });
}

#[test]
fn a_deleted_line_is_reported_and_not_acted_on() {
    let mut facts = finished();
    facts.other_nodes.push(listed("w2", false));
    let notes = preflight::check(&spec(), &facts, &[]).unwrap();
    assert_eq!(notes, ["Not in the cluster file, and left alone: w2."]);
    assert_eq!(steps(&facts), "");
    // Its line in the front ends would go.
    facts.other_nodes.push(listed("m4", true));
    let refusal = preflight::check(&spec(), &facts, &[]).unwrap_err();
    assert_eq!(refusal.what, "the master m4 is not in the cluster file");
}

#[test]
fn a_host_that_is_down_is_skipped_unless_it_is_needed() {
    let check = |mut facts: ClusterNodes| {
        let down = facts.nodes.remove(1);
        facts.other_nodes.extend(down.listed);
        preflight::check(&spec(), &facts, &[down.member]).map_err(|refusal| refusal.id.as_str())
    };
    let note =
        "Not reachable, and left alone: m2. Run apply again when that has changed.".to_owned();
    assert_eq!(check(finished()), Ok(vec![note]));
    assert_eq!(check(stock()), Err("host-root-missing"));
    let mut facts = stock();
    join(&mut facts.nodes[1], M1, true);
    assert_eq!(check(facts), Err("host-root-missing"));
}

#[test]
fn a_file_that_lacks_the_installed_virtual_address_is_refused() {
    let mut facts = finished();
    facts.nodes[3].frontend = vec!["169.254.247.1:6443".parse().unwrap()];
    assert_eq!(preflight::check(&spec(), &facts, &[]), Ok(Vec::new()));
    for vip in [None, "169.254.247.2".parse().ok()] {
        let mut spec = spec();
        spec.frontend.vip = vip;
        let refusal = preflight::check(&spec, &facts, &[]).unwrap_err();
        assert!(
            refusal.fix.contains("frontend.vip: 169.254.247.1"),
            "{refusal:?}"
        );
    }
}

#[test]
fn no_client_is_pointed_at_a_load_balancer_while_a_master_is_out_of_reach() {
    let mut spec = spec();
    let mut facts = stock();
    spec.frontend.vip = None;
    join(&mut facts.nodes[1], M1, true);
    let down = facts.nodes.remove(1);
    facts.other_nodes.extend(down.listed);
    let refusal = preflight::check(&spec, &facts, &[down.member]).unwrap_err();
    assert!(refusal.what.contains("certificate"), "{refusal:?}");
}

#[test]
fn the_node_of_an_absent_host_is_deleted_only_if_its_kubelet_is_gone() {
    let joined = AbsentHost::Joined { has_etcd: false };
    for (host, is_ready, deletions) in [
        (AbsentHost::Unavailable, false, 1),
        (AbsentHost::Unavailable, true, 0),
        (AbsentHost::Bare, true, 1),
        (joined, false, 0),
    ] {
        let mut facts = finished();
        let node = facts.nodes.remove(3);
        facts.absent.push(AbsentFacts {
            removal: None,
            joined_at: None,
            member: node.member,
            listed: node.listed.map(|listed| ListedNode { is_ready, ..listed }),
            host,
        });
        assert_eq!(absent::delete_nodes(&facts).len(), deletions, "{host:?}");
    }
}

#[test]
fn an_absent_master_is_no_member_and_no_endpoint() {
    let text = HEAD.replace("10.0.0.11}", "10.0.0.11, state: absent}");
    let text = format!("{text}apiserver: {{controlPlaneEndpoint: '{M1}'}}\n");
    let spec = ClusterSpec::parse(&text).unwrap().spec;
    assert_eq!((spec.members.len(), spec.absent.len()), (3, 1));
    let (endpoint, _) = endpoint::default_endpoint(&spec, NameUse::Shared).unwrap();
    assert_eq!(endpoint.to_string(), ENDPOINT);
}

#[test]
fn the_last_masters_behind_a_name_do_not_leave() {
    let mut spec = spec();
    let way = Resolved {
        node: spec.members[3].clone(),
        server: "k8s.corp:6443".parse().unwrap(),
        addresses: vec![spec.members[0].address, spec.members[1].address],
    };
    let m1 = spec.members[0].clone();
    let is_refused = |spec: &ClusterSpec, facts: &ClusterNodes, servers| {
        let ways = std::slice::from_ref(&way);
        still_used::ensure_name_keeps_a_master(spec, facts, &m1, ways, servers).is_err()
    };
    spec.absent.push(m1.clone());
    assert!(!is_refused(&spec, &finished(), Servers::Present));
    // m2 is bare, and only apply would set it up first.
    assert!(is_refused(&spec, &stock(), Servers::Present));
    assert!(!is_refused(&spec, &stock(), Servers::Declared));
    let m2 = spec.members[1].clone();
    spec.absent.push(m2);
    assert!(is_refused(&spec, &finished(), Servers::Declared));
}

#[test]
fn a_reset_takes_neither_the_endpoint_nor_a_part_of_etcd() {
    let spec = spec();
    let [m1, m2] = [0, 1].map(|index| [spec.members[index].clone()]);
    let id = |result: Result<(), Refusal>| result.err().map(|refusal| refusal.id.as_str());
    let leaving = |master: &[MemberSpec; 1], facts: &ClusterNodes, server: &str, address: &str| {
        let way = Resolved {
            node: spec.members[3].clone(),
            server: server.parse().unwrap(),
            addresses: vec![address.parse().unwrap()],
        };
        id(still_used::ensure_not_endpoint(
            &spec,
            facts,
            &master[0],
            &[way],
        ))
    };
    let in_use = Some("endpoint-in-use");
    assert_eq!(leaving(&m1, &stock(), M1, "10.0.0.11"), in_use);
    assert_eq!(leaving(&m1, &stock(), "k8s.corp:6443", "10.0.0.11"), in_use);
    assert_eq!(leaving(&m2, &stock(), M1, "10.0.0.11"), None);
    assert_eq!(leaving(&m1, &finished(), ENDPOINT, "169.254.247.1"), None);
    let mut facts = with_fallback();
    facts.other_nodes.push(listed("w2", false));
    assert_eq!(leaving(&m1, &facts, ENDPOINT, "169.254.247.1"), in_use);
    assert_eq!(leaving(&m2, &facts, ENDPOINT, "169.254.247.1"), None);
    assert_eq!(
        id(reset::ensure_all_members(&spec, &m1, true)),
        Some("etcd-partly-reset")
    );
    assert_eq!(
        id(reset::ensure_all_members(&spec, &spec.members, true)),
        None
    );
}

#[test]
fn kubeadm_and_the_kubelet_must_suit_the_cluster() {
    let cluster = "v1.34.3".parse().ok();
    for (versions, expected) in [
        (["v1.34.0", "v1.31.9"], None),
        (["", "v1.34.3"], Some("kubernetes-missing")),
        (["v1.34.3", ""], Some("kubernetes-missing")),
        (["v1.33.3", "v1.34.3"], Some("release-differs")),
        (["v1.35.0", "v1.34.3"], Some("release-differs")),
        (["v1.34.3", "v1.35.0"], Some("release-differs")),
        (["v1.34.3", "v1.30.0"], Some("release-differs")),
    ] {
        let found = versions.map(|text| text.parse().ok());
        let result = preflight::check_programs(&spec().members[1], found, cluster.as_ref());
        assert_eq!(
            result.err().map(|refusal| refusal.id.as_str()),
            expected,
            "{versions:?}"
        );
    }
}

#[test]
fn only_several_masters_without_an_endpoint_get_the_default() {
    let default = |text: &str| {
        let found =
            endpoint::default_endpoint(&ClusterSpec::parse(text).unwrap().spec, NameUse::Shared);
        found.map(|(endpoint, vip)| format!("{endpoint} {vip}"))
    };
    let stock = Some(format!("{ENDPOINT} 169.254.247.1"));
    assert_eq!(default(HEAD), stock);
    for (endpoint, expected) in [(M1, &stock), ("m1:6443", &stock), ("lb:443", &None)] {
        let text = format!("{HEAD}apiserver: {{controlPlaneEndpoint: '{endpoint}'}}\n");
        assert_eq!(default(&text), *expected, "{endpoint}");
    }
    let single = HEAD.split("- {name: m2").next().unwrap();
    assert_eq!(default(single), None);
    let leaving = |roles| {
        let entry = format!("- {{name: old, address: 10.0.0.9, state: absent, roles: [{roles}]}}");
        default(&format!("{single}{entry}\n"))
    };
    assert_eq!(leaving("etcd, control-plane"), stock);
    assert_eq!(leaving("etcd"), None, "a host of etcd is not a master");
}

/// The cluster after an `apply` that could not reach a worker.
fn with_fallback() -> ClusterNodes {
    let mut facts = finished();
    let aliases = json!([{"ip": "10.0.0.11", "hostnames": ["api.prod.internal"]}]);
    facts.kube_proxy.daemon_set["spec"]["template"]["spec"]["hostAliases"] = aliases;
    facts
}

fn kube_proxy_steps(facts: &ClusterNodes) -> String {
    let planned = steps(facts);
    let lines = planned.lines().filter(|line| line.starts_with("all "));
    Vec::from_iter(lines).join("\n")
}

#[test]
fn masters_without_a_front_end_are_no_reason_to_restart_kube_proxy() {
    let mut facts = finished();
    facts.nodes[0].frontend.clear();
    assert_eq!(steps(&facts), "");
}

#[test]
fn a_worker_that_is_off_does_not_block_the_growth_and_is_finished_later() {
    let mut facts = stock();
    let off = facts.nodes.remove(3);
    let skipped = [off.member];
    assert_eq!(
        preflight::check(&spec(), &facts, &skipped).unwrap().len(),
        1
    );
    facts.other_nodes.extend(off.listed);
    assert_eq!(
        preflight::check(&spec(), &facts, &skipped).unwrap().len(),
        1
    );
    insta::assert_snapshot!(kube_proxy_steps(&facts), @r"
    all let kube-proxy fall back to 10.0.0.11
    all restart kube-proxy
    all put the endpoint into cluster-info
    all restart kube-proxy with the endpoint
    ");

    let mut facts = with_fallback();
    insta::assert_snapshot!(kube_proxy_steps(&facts), @r"
    all remove kube-proxy's fallback address
    all restart kube-proxy
    ");
    let off = facts.nodes.remove(3);
    facts.other_nodes.extend(off.listed);
    assert_eq!(steps(&facts), "");
}

#[test]
fn kube_proxy_is_prepared_and_restarted_before_anything_uses_the_front_end() {
    let mut facts = stock();
    facts.kube_proxy.config_map["data"]["config.conf"] = "mode: ipvs".into();
    let container = json!({"env": [{"name": "HTTPS_PROXY", "value": "http://proxy"}]});
    facts.kube_proxy.daemon_set["spec"]["template"]["spec"]["containers"] = json!([container]);
    insta::assert_snapshot!(kube_proxy_steps(&facts), @r"
    all add the front end to ipvs.excludeCIDRs
    all add the endpoint to kube-proxy's NO_PROXY
    all restart kube-proxy
    all put the endpoint into cluster-info
    all restart kube-proxy with the endpoint
    ");
}

#[test]
fn a_name_that_leads_to_one_master_gets_the_front_end() {
    let text = format!("{HEAD}apiserver: {{controlPlaneEndpoint: 'k8s.corp:6443'}}\n");
    let declared = ClusterSpec::parse(&text).unwrap().spec;
    let endpoint = |name_use| endpoint::default_endpoint(&declared, name_use);
    let name = |name_use| endpoint(name_use).map(|(endpoint, _)| endpoint.to_string());
    assert_eq!(name(NameUse::OneMaster).unwrap(), "k8s.corp:6443");
    assert_eq!(name(NameUse::HostName).unwrap(), ENDPOINT);
    assert_eq!(name(NameUse::Shared), None);
    // kube-proxy keeps its server, and must still restart to see the name's new address.
    let mut facts = finished();
    facts.nodes[3].frontend.clear();
    assert_eq!(steps(&facts), "all record that kube-proxy has to restart");
}

#[test]
fn two_entries_for_one_node_are_refused() {
    let mut facts = stock();
    for index in [2, 3] {
        facts.nodes[index].kubelet.node_name = Some("pi-3".to_owned());
    }
    let refusal = preflight::check(&spec(), &facts, &[]).unwrap_err();
    assert_eq!(refusal.what, "m3 and w1 are both the Node pi-3");
}

#[test]
fn the_plan_says_that_a_plain_join_will_need_the_front_end() {
    let mentions_it = |facts: &ClusterNodes| {
        let notes = clients::plan(&spec(), facts).notes;
        notes.iter().any(|note| note.contains("plain kubeadm join"))
    };
    assert!(mentions_it(&stock()) && !mentions_it(&finished()));
}

#[test]
fn lvs_is_refused_beside_kube_proxy_in_the_mode_ipvs() {
    let mut spec = spec();
    let mut facts = stock();
    spec.frontend.proxy.program = Some(etcdha_model::OutsideProxy::Lvs);
    preflight::check(&spec, &facts, &[]).unwrap();
    facts.kube_proxy.config_map["data"]["config.conf"] = "mode: ipvs".into();
    let refusal = preflight::check(&spec, &facts, &[]).unwrap_err();
    assert!(refusal.fix.contains("haproxy or nginx"), "{refusal:?}");
}

#[test]
fn a_master_that_is_to_join_must_be_reached() {
    let mut facts = finished();
    let absent = facts.nodes.remove(1).member;
    let refusal = preflight::check(&spec(), &facts, &[absent]).unwrap_err();
    assert_eq!(refusal.what, "m2 is to join, and can't be reached by ssh");
}
