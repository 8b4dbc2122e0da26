//! Plans the calls of kubeadm that make a host a node, and a node a master.
//!
//! kubeadm does the work, with two exceptions. `member add` joins etcd, because it has the learner's
//! checks and the rollback. And etcdha labels the Node, because kubeadm would also taint a former
//! worker.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_inventory::control_plane::{ConfigMap, ELECTED};
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use etcdha_manifest::kubeadm::{JoinConfig, NewMaster, render_join};
use etcdha_model::{ClusterSpec, Topology};
use etcdha_steps::{
    Action, AllowKubeletAccess, ApiClient, CopyFromMaster, DeleteNode, DeleteTokens, InitFiles,
    InitPart, JoinPart, KubeadmInit, KubeadmJoin, MarkMaster, PullImage, RestoreLabels, Step,
    Target, Transient, WaitComponent,
};

use super::clients;
use super::endpoint::shared_endpoint;
use crate::Planning;
use crate::request::NodesRequest;

/// Longest wait for a new component, in seconds. Its image is there by then.
const COMPONENT_TIMEOUT: u64 = 300;

/// The checks that a host fails if kubeadm has started its kubelet.
const KUBELET_CHECKS: [&str; 3] = [
    "FileAvailable--etc-kubernetes-kubelet.conf",
    "FileAvailable--etc-kubernetes-bootstrap-kubelet.conf",
    "Port-10250",
];

/// The checks of an external etcd, whose certificates a new master gets later.
const EXTERNAL_ETCD_CHECKS: [&str; 2] = ["ExternalEtcdVersion", "ExternalEtcdClientCertificates"];

/// The checks that a host may fail until `node prepare` has run. kubeadm repeats them later.
const PREPARED_CHECKS: [&str; 5] = [
    "Swap",
    "FileContent--proc-sys-net-ipv4-ip_forward",
    "FileContent--proc-sys-net-ipv6-conf-default-forwarding",
    "FileContent--proc-sys-net-bridge-bridge-nf-call-iptables",
    "FileContent--proc-sys-net-bridge-bridge-nf-call-ip6tables",
];

/// Checks the new masters and pulls their images. This needs no cluster, so it can come first.
pub fn preflight(request: &Planning<NodesRequest>, facts: &ClusterNodes) -> Vec<Step> {
    let spec = &request.spec;
    // Once it has etcd, it has passed these checks, and would now fail them.
    let is_due = |node: &&NodeFacts| {
        node.is_new_master() && !node.has_etcd && !node.manifests.contains(&true)
    };
    let steps_of = |node: &NodeFacts| {
        let newcomer = facts.newcomers.of(node);
        let master = NewMaster {
            cri_socket: newcomer.join.cri_socket.as_deref(),
            ..new_master(request, facts, node)
        };
        let config = facts.kubeadm.config.preflight(&master, &spec.etcd.image);
        // etcdha has checked etcd's directory.
        let data_dir = spec.etcd.data_dir.to_string_lossy().replace('/', "-");
        let data_dir = format!("DirAvailable-{data_dir}");
        let init = KubeadmInit {
            part: InitPart::Preflight,
            ignored_checks: ignored_checks(
                request,
                node,
                &[&EXTERNAL_ETCD_CHECKS[..], &PREPARED_CHECKS, &[&data_dir]].concat(),
            ),
            certificates_dir: facts.kubeadm.config.certificates_dir().to_owned(),
            files: Transient::new(InitFiles {
                joint: None,
                config,
                etcd: None,
                patches: Vec::new(),
            }),
        };
        let pulls = newcomer.images.into_iter();
        let pulls = pulls.map(|image| Action::PullImage(PullImage { image }));
        let actions = [Action::KubeadmInit(init)].into_iter().chain(pulls);
        Vec::from_iter(actions.map(|action| Step::new(&node.member.name, action).independent()))
    };
    facts
        .nodes
        .iter()
        .filter(is_due)
        .flat_map(steps_of)
        .collect()
}

/// A new master, as kubeadm's phases of `init` need it.
pub fn new_master<'a>(
    request: &'a Planning<NodesRequest>,
    facts: &ClusterNodes,
    node: &'a NodeFacts,
) -> NewMaster<'a> {
    NewMaster {
        user: &request.inputs.kubeadm,
        api: facts.kubeadm.api,
        name: node.node_name(),
        apiserver: SocketAddr::new(node.member.address, request.spec.apiserver.port),
        cri_socket: None,
    }
}

/// The images without which a node that joins would not work. kubeadm alone knows the tags of the
/// pause image and of CoreDNS, so they are not among them.
pub fn images(spec: &ClusterSpec, facts: &ClusterNodes, node: &NodeFacts) -> Vec<String> {
    let mut programs = Vec::new();
    if node.is_new_master() {
        programs.extend([
            "kube-apiserver",
            "kube-controller-manager",
            "kube-scheduler",
        ]);
    }
    let mut maps = facts.config_maps.iter();
    if !node.has_joined() && maps.any(|found| found.map == ConfigMap::KubeProxy) {
        programs.push("kube-proxy");
    }
    let has_etcd = node.is_new_master() && spec.topology == Topology::Stacked;
    let images = programs
        .iter()
        .filter_map(|program| facts.kubeadm.config.image(program));
    images
        .chain(has_etcd.then(|| spec.etcd.image.clone()))
        .chain(facts.newcomers.of(node).images)
        .collect()
}

fn ignored_checks(request: &Planning<NodesRequest>, node: &NodeFacts, own: &[&str]) -> Vec<String> {
    let has_kubelet = node.has_joined() || node.has_kubelet_flags;
    let own = own
        .iter()
        .copied()
        .chain(KUBELET_CHECKS.into_iter().filter(|_| has_kubelet));
    // kubeadm accepts no other name beside this one.
    let own = own.filter(|_| request.ignored_checks.iter().all(|check| check != "all"));
    own.map(str::to_owned)
        .chain(request.ignored_checks.iter().cloned())
        .collect()
}

/// Hosts work in parallel.
pub fn nodes(request: &Planning<NodesRequest>, facts: &ClusterNodes) -> Vec<Step> {
    let mut steps = Vec::new();
    for node in &facts.nodes {
        let step = |action| Step::new(&node.member.name, action).independent();
        let newcomer = facts.newcomers.of(node);
        let missing = newcomer.missing;
        if !missing.files.is_empty() || !missing.directories.is_empty() {
            steps.push(step(Action::CopyFromMaster(CopyFromMaster {
                from: missing.from.unwrap_or_else(|| facts.source.clone()),
                paths: missing.files,
                directories: missing.directories,
            })));
        }
        steps.extend(
            newcomer
                .kubelet_environment
                .map(Action::WriteFile)
                .map(step),
        );
    }
    let bare = || facts.nodes.iter().filter(|node| !node.has_joined());
    for node in bare() {
        steps.extend(node.listed.iter().map(|old| {
            let api = facts.api.clone();
            let name = old.name.clone();
            Step::new(
                &node.member.name,
                Action::DeleteNode(DeleteNode {
                    api,
                    name,
                    saves_labels: true,
                }),
            )
            .independent()
        }));
    }
    steps.extend(bare().map(|node| kubeadm(request, facts, node, JoinPart::Node).independent()));
    for node in &facts.nodes {
        let name = node.node_name().to_owned();
        let is_reinstalled = !node.has_joined() && node.listed.is_some();
        if is_reinstalled || facts.saved_labels.contains(&name) {
            let api = facts.api.clone();
            steps.push(Step::new(
                &node.member.name,
                Action::RestoreLabels(RestoreLabels { api, name }),
            ));
        }
    }
    if facts.has_tokens {
        let api = facts.api.clone();
        let action = Action::DeleteTokens(DeleteTokens { api });
        steps.push(Step::new(Target::Cluster, action));
    }
    steps
}

/// Masters are marked only after all their components serve, so that a failure can be undone.
pub fn control_planes(request: &Planning<NodesRequest>, facts: &ClusterNodes) -> Vec<Step> {
    let unmarked = || facts.masters().filter(|node| !node.is_marked());
    let mut steps = Vec::new();
    for node in unmarked() {
        let step = |action| Step::new(&node.member.name, action).independent();
        if node.is_new_master() {
            steps.push(kubeadm(request, facts, node, JoinPart::ControlPlane).independent());
        }
        let certificates = facts.kubeadm.config.certificates_dir();
        steps.push(step(allow_kubelet_access(&facts.api, certificates)));
        let own = clients::api_of(&request.spec, &node.member, &facts.source);
        steps.push(clients::wait(facts, node, own.url, COMPONENT_TIMEOUT));
        for component in ELECTED {
            steps.push(step(Action::WaitComponent(WaitComponent {
                program: component.name.to_owned(),
                port: component.port,
                deadline_seconds: COMPONENT_TIMEOUT,
            })));
        }
    }
    for node in unmarked() {
        let mark = MarkMaster {
            api: facts.api.clone(),
            node: node.node_name().to_owned(),
            labels: facts.newcomers.of(node).labels,
            annotations: std::collections::BTreeMap::new(),
            taints: missing_taints(request, facts, node),
        };
        steps.push(Step::new(&node.member.name, Action::MarkMaster(mark)));
    }
    steps
}

/// Returns the taints of a master whose kubelet was set up by a join by hand, which would have added
/// them at its end. A kubelet that etcdha sets up registers with them.
fn missing_taints(
    request: &Planning<NodesRequest>,
    facts: &ClusterNodes,
    node: &NodeFacts,
) -> Vec<serde_json::Value> {
    let of_model = facts.newcomers.of(node).join.taints;
    if node.is_new_master() || of_model.is_empty() {
        return Vec::new();
    }
    request
        .inputs
        .kubeadm
        .join_taints()
        .cloned()
        .unwrap_or(of_model)
}

fn kubeadm(
    request: &Planning<NodesRequest>,
    facts: &ClusterNodes,
    node: &NodeFacts,
    part: JoinPart,
) -> Step {
    let spec = &request.spec;
    let member = &node.member;
    let is_node = part == JoinPart::Node;
    let newcomer = facts.newcomers.of(node);
    let patches = if is_node {
        newcomer.kubelet_patches
    } else {
        newcomer.pod_patches
    };
    let has_patches = !patches.is_empty();
    let config = render_join(&JoinConfig {
        api: facts.kubeadm.api,
        user: &request.inputs.kubeadm,
        name: node.node_name(),
        discovery: KubeadmJoin::DISCOVERY,
        node: &newcomer.join,
        patches: has_patches.then_some(KubeadmJoin::PATCHES),
        apiserver: (!is_node).then(|| SocketAddr::new(member.address, spec.apiserver.port)),
    });
    let more_patches = request
        .inputs
        .kubeadm
        .join_patches()
        .filter(|_| has_patches);
    // etcdha has checked the CA.
    let mut own = vec!["FileAvailable--etc-kubernetes-pki-ca.crt"];
    own.extend(
        node.has_apiserver()
            .then_some("DirAvailable--etc-kubernetes-manifests"),
    );
    let ignored_checks = ignored_checks(request, node, &own);
    let endpoint = shared_endpoint(spec).filter(|_| is_node);
    let join = KubeadmJoin {
        part,
        node: node.node_name().to_owned(),
        server: endpoint.map_or_else(|| facts.api.url.clone(), |endpoint| (&endpoint).into()),
        api: facts.api.clone(),
        config,
        ignored_checks: if is_node { ignored_checks } else { Vec::new() },
        certificates_dir: facts.kubeadm.config.certificates_dir().to_owned(),
        patches: Transient::new(patches),
        more_patches: more_patches.map(PathBuf::from),
    };
    Step::new(&member.name, Action::KubeadmJoin(Box::new(join)))
}

pub(crate) const KUBELET_CLIENT_CERTIFICATE: &str = "apiserver-kubelet-client.crt";

/// Returns the step for a master whose certificates kubeadm has just issued. The cluster may be older
/// than that kubeadm, and lack a binding that they need.
pub(crate) fn allow_kubelet_access(api: &ApiClient, certificates_dir: &Path) -> Action {
    Action::AllowKubeletAccess(AllowKubeletAccess {
        api: api.clone(),
        certificate: certificates_dir.join(KUBELET_CLIENT_CERTIFICATE),
    })
}
