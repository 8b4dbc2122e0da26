//! What `apply` refuses on hosts without a cluster, and the first members of a stacked etcd.
//!
//! Invariant: a cluster is created only if every host of the file was seen to have none.

use etcdha_formats::datadir::BootstrapCluster;
use etcdha_formats::datadir::wal::empty_segment;
use etcdha_inventory::nodes::{BareHosts, ClusterNodes, EtcdHost, NodeFacts};
use etcdha_manifest::bootstrap::joining_pod;
use etcdha_manifest::{ClusterState, render};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Refusal, RefusalId, Topology, advice};
use etcdha_steps::{Action, AddLearner, FirstMember, JoinTarget, Promote, Step};

use super::external_etcd;
use crate::Planning;
use crate::credentials::ADMIN_CONF;
use crate::member_files::{DEFAULT_TOKEN, pod_config};
use crate::request::{Backup, NodesRequest, Query, WorkflowRequest};

/// Checks the hosts. `nodes` are given apart, because the cluster that they will form is only
/// described after this check.
///
/// # Errors
/// A host is or was part of a cluster, the networks overlap, or etcd can't be started as declared.
pub fn check(
    spec: &ClusterSpec,
    hosts: &BareHosts,
    nodes: &[NodeFacts],
    allow_two: bool,
) -> Result<(), Refusal> {
    let is_used =
        |node: &&NodeFacts| node.has_joined() || node.has_etcd || node.manifests.contains(&true);
    let used = nodes.iter().filter(is_used).map(|node| &node.member.name);
    if let Some(name) = used.chain(&hosts.still_joined).next() {
        return Err(has_cluster(name, "is a node of a cluster"));
    }
    if let Some(name) = hosts.with_data.first() {
        let found = format!("has files in {}", spec.data_dir(name).display());
        return Err(has_cluster(name, &found));
    }
    let has_kubernetes = spec.control_planes().next().is_some();
    if let Some(overlap) = spec.network_overlaps().pop().filter(|_| has_kubernetes) {
        let fix = "give nodes, services and pods networks of their own";
        return Err(Refusal::new(
            RefusalId::NetworksOverlap,
            overlap.message,
            fix,
        ));
    }
    check_etcd(spec, &hosts.external, allow_two)
}

/// Checks that etcd can be started as it is declared.
///
/// # Errors
/// It would have two voters, or one of its own hosts is not fit.
pub fn check_etcd(
    spec: &ClusterSpec,
    external: &[EtcdHost],
    allow_two: bool,
) -> Result<(), Refusal> {
    if spec.etcd_members().count() == 2 && !allow_two {
        let what = "etcd would have two voting members: both must be up for any write";
        let fix = "declare one or three, or --allow-two";
        return Err(Refusal::new(RefusalId::TwoVoters, what, fix));
    }
    external_etcd::check(spec, external)
}

pub fn has_cluster(name: &NodeName, found: &str) -> Refusal {
    let what = format!("no master has {ADMIN_CONF}, but {name} {found}");
    let fix = advice!(
        "to keep that cluster, correct the cluster file or run {}; to start a new one, run {}, \
         and move any other files out of etcd's data directory",
        WorkflowRequest::restore(Backup::by_default()),
        WorkflowRequest::Reset
    );
    Refusal::new(RefusalId::ClusterExists, what, fix)
}

/// The only member of a new stacked etcd.
pub fn first_member(
    spec: &ClusterSpec,
    first: &MemberSpec,
) -> Result<Option<FirstMember>, Refusal> {
    one_of_first_members(spec, first, &[first])
}

/// One of `all` members with which a stacked etcd begins. They have the IDs that etcd itself would give
/// them.
pub fn one_of_first_members(
    spec: &ClusterSpec,
    first: &MemberSpec,
    all: &[&MemberSpec],
) -> Result<Option<FirstMember>, Refusal> {
    if spec.topology != Topology::Stacked {
        return Ok(None);
    }
    let peers = Vec::from_iter(
        all.iter()
            .map(|it| (it.etcd_name().to_owned(), spec.peer_url(it))),
    );
    let urls = peers
        .iter()
        .map(|(name, url)| (name.clone(), vec![url.to_string()]));
    let token = spec.etcd.cluster_token.as_deref().unwrap_or(DEFAULT_TOKEN);
    let cluster = BootstrapCluster::new(urls, token).map_err(unrenderable)?;
    // The renderer refuses a member that joins nobody, because it assumes an empty disk.
    let config = pod_config(spec, first, peers, ClusterState::New);
    let manifest = joining_pod(&render(&config).map_err(unrenderable)?).map_err(unrenderable)?;
    let own = cluster
        .members()
        .iter()
        .find(|it| it.name == first.etcd_name());
    Ok(own.map(|member| FirstMember {
        manifest,
        data_dir: spec.data_dir(&first.name).to_owned(),
        segment: Some(empty_segment(&cluster, member)),
    }))
}

pub(super) fn unrenderable(error: impl std::fmt::Display) -> Refusal {
    let fix = advice!("correct the cluster file: {}", Query::Lint);
    Refusal::new(RefusalId::ManifestImpossible, error.to_string(), fix)
}

pub(super) fn target(spec: &ClusterSpec, member: &MemberSpec) -> JoinTarget {
    JoinTarget {
        name: member.name.clone(),
        peer_url: spec.peer_url(member),
        client_url: spec.client_url(member),
    }
}

/// The outline of the stacked members' joins.
pub fn growth(request: &Planning<NodesRequest>, facts: &ClusterNodes) -> Vec<Step> {
    let is_stacked = request.spec.topology == Topology::Stacked;
    let mut steps = Vec::new();
    for node in facts.masters().filter(|_| is_stacked) {
        let member = target(&request.spec, &node.member);
        let add = AddLearner {
            member: member.clone(),
            listed: false,
            manifest: None,
        };
        let promote = Promote {
            member,
            deadline_seconds: request.wait_seconds,
        };
        let actions = [Action::AddLearner(add), Action::Promote(promote)];
        steps.extend(actions.map(|action| Step::new(&node.member.name, action)));
    }
    steps
}

/// Refuses to create a cluster while a host can't be reached, because that may have one.
pub fn ensure_all_seen(unreachable: &[MemberSpec]) -> Result<(), Refusal> {
    let Some(member) = unreachable.first() else {
        return Ok(());
    };
    let what = format!(
        "{} can't be reached by ssh, and may have a cluster",
        member.name
    );
    Err(Refusal::new(
        RefusalId::HostRootMissing,
        what,
        advice!("{} says why", Query::CheckNodes),
    ))
}
