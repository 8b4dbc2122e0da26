//! Plans how the nodes leave that the cluster file declares as absent.
//!
//! Invariant: an entry removes no node that has joined after the entry first took effect, unless
//! the operator names that node.
//!
//! These nodes are not among the members of a `ClusterSpec`, so code that goes through the members
//! does not see them.

use etcdha_inventory::matching::MatchBy;
use etcdha_inventory::nodes::{AbsentFacts, AbsentHost, ClusterNodes};
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::{ClusterSpec, MemberId, NodeName, Refusal, RefusalId, advice};
use etcdha_steps::{Action, DeleteNode, DrainNode, RecordRemoval, Step, Target};

use crate::Planning;
use crate::credentials::ADMIN_CONF;
use crate::request::{NodesRequest, WorkflowRequest};

/// Refuses an entry whose node has joined after its last removal, unless it is among `confirmed`.
///
/// # Errors
/// `node-joined-later`.
pub fn ensure_no_later_node(facts: &ClusterNodes, confirmed: &[NodeName]) -> Result<(), Refusal> {
    let mut absent = facts.absent.iter();
    absent.try_for_each(|absent| ensure_not_later(absent, None, confirmed))
}

fn ensure_not_later(
    absent: &AbsentFacts,
    member: Option<&MemberView>,
    confirmed: &[NodeName],
) -> Result<(), Refusal> {
    let name = &absent.member.name;
    let Some(removal) = absent.removal.filter(|_| !confirmed.contains(name)) else {
        return Ok(());
    };
    // A member that has not started has no name, and may be a successor at the same address.
    let is_later_member = member
        .is_some_and(|member| member.info.has_started() && Some(member.info.id) != removal.member);
    if !is_later_member && absent.joined_at.is_none_or(|joined| joined <= removal.at) {
        return Ok(());
    }
    let what = format!(
        "{name} has state: absent, but it has joined the cluster after the removal of that name \
         at {}",
        removal.at
    );
    let fix = advice!(
        "to keep it, delete state: absent from its entry; to remove it, run: {}",
        WorkflowRequest::RemoveAgain(name.clone())
    );
    Err(Refusal::new(RefusalId::NodeJoinedLater, what, fix))
}

/// Returns the member of an absent node. Its address may be another member's by now, so the name
/// counts too.
pub(super) fn member_of<'v>(
    spec: &ClusterSpec,
    absent: &AbsentFacts,
    view: &'v ClusterView,
) -> Option<&'v MemberView> {
    MatchBy::PeerUrlAndName.find(spec, &absent.member, &view.members)
}

/// Returns the entries that take effect in this run, each with its member: those that are new, and
/// those that have something left to remove.
///
/// # Errors
/// `node-joined-later`.
pub(super) fn taking_effect(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    view: &ClusterView,
    confirmed: &[NodeName],
) -> Result<Vec<(NodeName, Option<MemberId>)>, Refusal> {
    let mut entries = Vec::new();
    for absent in &facts.absent {
        let member = member_of(spec, absent, view);
        ensure_not_later(absent, member, confirmed)?;
        let is_left = absent.has_joined() || absent.listed.is_some() || member.is_some();
        if is_left || absent.removal.is_none() {
            let id = member.map(|member| member.info.id);
            entries.push((absent.member.name.clone(), id));
        }
    }
    Ok(entries)
}

pub fn record(facts: &ClusterNodes, entries: &[(NodeName, Option<MemberId>)]) -> Vec<Step> {
    let steps = entries.iter().map(|(name, member)| {
        let mut absent = facts.absent.iter();
        let absent = absent.find(|absent| absent.member.name == *name);
        let record = RecordRemoval {
            api: facts.api.clone(),
            name: name.clone(),
            member: *member,
            earlier: absent.and_then(|absent| absent.removal),
        };
        Step::new(Target::Cluster, Action::RecordRemoval(record))
    });
    steps.collect()
}

/// Deletes the Nodes whose kubelets are gone. This comes first, because they would count as nodes
/// that lack the front end.
pub fn delete_nodes(facts: &ClusterNodes) -> Vec<Step> {
    let gone = facts.absent.iter().filter(|absent| match absent.host {
        AbsentHost::Joined { .. } => false,
        AbsentHost::Bare => true,
        AbsentHost::Unavailable => absent.listed.as_ref().is_some_and(|node| !node.is_ready),
    });
    let steps = gone.filter_map(|absent| delete_node(facts, absent));
    steps
        .map(|action| Step::new(Target::Cluster, action))
        .collect()
}

pub fn delete_node(facts: &ClusterNodes, absent: &AbsentFacts) -> Option<Action> {
    Some(Action::DeleteNode(DeleteNode {
        saves_labels: false,
        api: facts.api.clone(),
        name: absent.listed.as_ref()?.name.clone(),
    }))
}

pub fn joined<'f>(facts: &'f ClusterNodes, name: &NodeName) -> Option<&'f AbsentFacts> {
    let mut absent = facts.absent.iter();
    absent.find(|node| node.member.name == *name && node.has_joined())
}

/// Without a kubelet that reports, no eviction would ever end.
pub fn drain(
    request: &Planning<NodesRequest>,
    facts: &ClusterNodes,
    name: &NodeName,
) -> Option<Step> {
    let listed = joined(facts, name)?.listed.as_ref();
    let drain = DrainNode {
        name: listed.filter(|node| node.is_ready)?.name.clone(),
        url: facts.api.url.clone(),
        kubeconfig: ADMIN_CONF.into(),
        kubeconfig_on: None,
        deadline_seconds: request.wait_seconds,
        is_for_upgrade: false,
    };
    Some(Step::new(&facts.source, Action::DrainNode(drain)))
}
