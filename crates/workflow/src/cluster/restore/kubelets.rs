//! Brings back the nodes that have joined after the snapshot.
//!
//! A kubelet registers its Node only when it starts. If a restore takes that Node away, the kubelet
//! stops all its pods and stays outside the cluster until it is restarted.

use std::collections::BTreeSet;
use std::time::Duration;

use etcdha_clients::apiserver::{ListedNode, list_nodes};
use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::snapshot::node_names;
use etcdha_host::{parallel_map, stat};
use etcdha_model::{MemberSpec, NodeName, some_of};
use etcdha_plan::{Action, KUBELET_CONF, RestartProgram, Starter, Step, WaitLease};
use etcdha_planner::commands::apply::clients::api_of;
use etcdha_planner::commands::apply::newcomers::successor::take_over;

use super::ClusterRestoreRequest;
use super::observe::snapshot_file;
use super::observed::InspectedSnapshot;
use crate::apiserver::api::Api;
use crate::hosts::{identity, kubelet};

/// The kubelet of a master or a worker of the cluster file.
#[derive(Clone, Debug)]
pub struct ObservedKubelet {
    pub name: NodeName,
    /// The name of its Node, which may be another one.
    pub node: String,
    pub registration: Registration,
    /// True if the running cluster has its Node. That is asked only if the snapshot lacks it.
    pub has_node_now: bool,
}

/// Whether the snapshot has a kubelet's Node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Registration {
    InSnapshot,
    /// It has not. These are the ID and the start time of each process of the kubelet.
    Missing(Vec<(u32, u64)>),
    /// It has none of that name, and the host can't be used to find out more.
    Unknown,
}

/// Returns the kubelets of the nodes that have joined the cluster. It logs in only to those hosts
/// whose names the snapshot lacks.
pub(super) async fn observe(
    request: &ClusterRestoreRequest,
    snapshot: &InspectedSnapshot,
    timeout: Duration,
) -> Vec<ObservedKubelet> {
    let nodes = request.spec.control_planes().chain(request.spec.workers());
    let nodes = Vec::from_iter(nodes.filter(|node| !request.is_left_out(&node.name)));
    if nodes.is_empty() {
        return Vec::new();
    }
    let Some(names) = names_in(request, snapshot) else {
        return Vec::new();
    };
    let kubelets = parallel_map(nodes, |member| observe_one(request, member, &names));
    let mut kubelets = Vec::from_iter(kubelets.into_iter().flatten());
    let is_missing = |it: &ObservedKubelet| matches!(it.registration, Registration::Missing(_));
    if kubelets.iter().any(is_missing) {
        let listed = present_nodes(request, timeout).await.unwrap_or_default();
        for kubelet in &mut kubelets {
            kubelet.has_node_now = listed.iter().any(|node| node.name == kubelet.node);
        }
    }
    kubelets
}

async fn present_nodes(
    request: &ClusterRestoreRequest,
    timeout: Duration,
) -> Option<Vec<ListedNode>> {
    let api = Api::find(&request.spec, request.kubeconfig.as_deref(), timeout).ok()??;
    api.query(async |access| list_nodes(&access).await)
        .await
        .ok()
}

/// A snapshot that can't be read is refused elsewhere.
fn names_in(
    request: &ClusterRestoreRequest,
    snapshot: &InspectedSnapshot,
) -> Option<BTreeSet<String>> {
    let origin = &snapshot.contents.as_ref().ok()?.summary.origin;
    let kube_system = origin.kube_system.as_ref()?;
    let image = Image::open(snapshot_file(request).ok()?).ok()?;
    node_names(&image, kube_system).ok()
}

fn observe_one(
    request: &ClusterRestoreRequest,
    member: &MemberSpec,
    names: &BTreeSet<String>,
) -> Option<ObservedKubelet> {
    let mut found = ObservedKubelet {
        name: member.name.clone(),
        node: member.name.to_string(),
        registration: Registration::InSnapshot,
        has_node_now: false,
    };
    if names.contains(&found.node) {
        return Some(found);
    }
    found.registration = Registration::Unknown;
    if identity::ensure(&request.spec, [member]).is_err() {
        return Some(found);
    }
    let host = request.spec.node(member);
    if stat::exists(host.path(KUBELET_CONF)).is_ok_and(|has_joined| !has_joined) {
        return None;
    }
    found.node = kubelet::certified_name(&host).unwrap_or(found.node);
    if names.contains(&found.node) {
        found.registration = Registration::InSnapshot;
    } else if let (true, Ok(processes)) = (host.host.can_run(), host.processes("kubelet")) {
        // A cluster inside a container, as with kind, has kubelets too.
        let own = processes.iter().filter(|it| it.container.is_none());
        found.registration = Registration::Missing(own.map(|it| (it.pid, it.started)).collect());
    }
    Some(found)
}

/// Returns the steps that follow the start of the apiservers.
pub(super) fn steps<'a>(
    request: &ClusterRestoreRequest,
    kubelets: impl IntoIterator<Item = &'a ObservedKubelet>,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for kubelet in kubelets {
        let Registration::Missing(processes) = &kubelet.registration else {
            continue;
        };
        let restart = RestartProgram {
            program: "kubelet".to_owned(),
            starter: Starter::Unit("kubelet".to_owned()),
            old: processes.clone(),
            in_place: true,
        };
        steps.push(Step::new(&kubelet.name, Action::RestartProgram(restart)));
        let mut masters = request.spec.control_planes();
        if let Some(master) = masters.find(|it| it.name == kubelet.name) {
            let api = api_of(&request.spec, master, &master.name);
            let mark = take_over(&api, &kubelet.node, &serde_json::Value::Null);
            let wait = WaitLease {
                api,
                program: "kubelet".to_owned(),
                node: Some(kubelet.node.clone()),
                deadline_seconds: request.wait_seconds,
            };
            steps.push(Step::new(&kubelet.name, Action::WaitLease(wait)));
            steps.push(Step::new(&kubelet.name, Action::MarkMaster(mark)));
        }
    }
    steps
}

/// Returns what the plan says about these nodes.
pub(super) fn notes(kubelets: &[ObservedKubelet]) -> Vec<String> {
    let names = |is_wanted: fn(&Registration) -> bool| {
        let wanted = kubelets.iter().filter(|it| is_wanted(&it.registration));
        Some(some_of(wanted.map(|it| it.name.as_str()))).filter(|names| !names.is_empty())
    };
    let missing = names(|it| matches!(it, Registration::Missing(_))).map(|names| {
        format!(
            "The snapshot has no Node for {names}. A restart of the kubelet registers a new one, \
             without the former pods, labels and taints."
        )
    });
    let unknown = names(|it| *it == Registration::Unknown).map(|names| {
        format!(
            "The snapshot has no Node named {names}, and etcdha can't run programs there. After \
             the restore, run on each such host: systemctl restart kubelet"
        )
    });
    missing.into_iter().chain(unknown).collect()
}
