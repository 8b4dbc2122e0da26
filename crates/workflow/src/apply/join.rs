//! Plans the calls of kubeadm that make a host a node, and a node a master. Pure.

use std::net::SocketAddr;

use etcdha_manifest::kubeadm::{JoinConfig, render_join};
use etcdha_plan::{
    Action, CopyFromMaster, DeleteNode, DeleteTokens, JoinPart, KubeadmJoin, Step, Target,
};

use super::endpoint::shared_endpoint;
use super::facts::{Facts, NodeFacts};
use super::{ApplyRequest, clients, observe};

/// Longest wait for a new apiserver, in seconds. Its images are there by then.
const APISERVER_TIMEOUT: u64 = 300;

/// The checks that a host fails if kubeadm has started its kubelet.
const KUBELET_CHECKS: [&str; 3] = [
    "FileAvailable--etc-kubernetes-kubelet.conf",
    "FileAvailable--etc-kubernetes-bootstrap-kubelet.conf",
    "Port-10250",
];

/// Whatever can fail on a new master does so here, before etcd grows. Hosts work in parallel.
pub(super) fn nodes(request: &ApplyRequest, facts: &Facts) -> Vec<Step> {
    let mut steps = Vec::new();
    for node in &facts.nodes {
        let step = |action| Step::new(&node.member.name, action).independent();
        if !node.missing_files.is_empty() {
            steps.push(step(Action::CopyFromMaster(CopyFromMaster {
                from: facts.source.clone(),
                paths: node.missing_files.clone(),
            })));
        }
        // Once it has etcd, it has passed these checks, and would now fail them.
        if node.is_new_master() && !node.has_etcd && !node.manifests.contains(&true) {
            steps.push(kubeadm(request, facts, node, JoinPart::Preflight).independent());
        }
    }
    let bare = || facts.nodes.iter().filter(|node| !node.has_joined());
    for node in bare() {
        steps.extend(node.listed.iter().map(|old| {
            let (api, name) = (facts.api.clone(), old.name.clone());
            Step::new(
                &node.member.name,
                Action::DeleteNode(DeleteNode { api, name }),
            )
            .independent()
        }));
    }
    steps.extend(bare().map(|node| kubeadm(request, facts, node, JoinPart::Node).independent()));
    if facts.has_tokens {
        let api = facts.api.clone();
        let action = Action::DeleteTokens(DeleteTokens { api });
        steps.push(Step::new(Target::Cluster, action));
    }
    steps
}

/// Masters are marked only after all new apiservers are ready, so that a failure can be undone.
pub(super) fn control_planes(request: &ApplyRequest, facts: &Facts) -> Vec<Step> {
    let unmarked = || facts.masters().filter(|node| !node.is_marked());
    let start = |node| kubeadm(request, facts, node, JoinPart::ControlPlane).independent();
    let starts = unmarked().filter(|node| node.is_new_master()).map(start);
    let waits = unmarked().map(|node| {
        let own = observe::api_of(&request.spec, &node.member, &facts.source);
        clients::wait(facts, node, own.url, APISERVER_TIMEOUT)
    });
    let marks = unmarked().map(|node| kubeadm(request, facts, node, JoinPart::Mark));
    starts.chain(waits).chain(marks).collect()
}

fn kubeadm(request: &ApplyRequest, facts: &Facts, node: &NodeFacts, part: JoinPart) -> Step {
    let (spec, member) = (&request.spec, &node.member);
    let is_node = part == JoinPart::Node;
    let config = render_join(&JoinConfig {
        api: facts.kubeadm.api,
        name: node.node_name(),
        discovery: KubeadmJoin::DISCOVERY,
        is_tainted: !member.is_worker(),
        apiserver: (!is_node).then(|| SocketAddr::new(member.address, spec.apiserver.port)),
    });
    let mut ignored_checks = Vec::new();
    if is_node || part == JoinPart::Preflight {
        // etcdha has checked the CA and, on a master, etcd's directory.
        let data_dir = spec.etcd.data_dir.to_string_lossy().replace('/', "-");
        ignored_checks.push("FileAvailable--etc-kubernetes-pki-ca.crt".to_owned());
        ignored_checks.extend((!is_node).then(|| format!("DirAvailable-{data_dir}")));
        if node.has_joined() || node.has_kubelet_flags {
            ignored_checks.extend(KUBELET_CHECKS.map(str::to_owned));
        }
        // kubeadm accepts no other name beside this one.
        if request.ignored_checks.iter().any(|it| it == "all") {
            ignored_checks.clear();
        }
        ignored_checks.extend_from_slice(&request.ignored_checks);
    }
    let endpoint = shared_endpoint(spec).filter(|_| is_node);
    let join = KubeadmJoin {
        part,
        server: endpoint.map_or_else(|| facts.api.url.clone(), |it| (&it).into()),
        api: facts.api.clone(),
        config,
        ignored_checks,
    };
    Step::new(&member.name, Action::KubeadmJoin(Box::new(join)))
}
