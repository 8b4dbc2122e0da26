//! Observes the nodes that the cluster file declares as absent.
//!
//! Invariant: a host is reset only if it is seen to be that node of this cluster. An entry may stay
//! in the file for years, while its address goes to another machine.

use etcdha_clients::apiserver::{ApiAccess, ApiError, read_removals};
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_inventory::matching::is_node_of;
use etcdha_inventory::nodes::{AbsentFacts, AbsentHost};
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{MemberSpec, Role, file_text};
use etcdha_planner::member_files::etcd_manifest;
use etcdha_steps::KUBELET_CONF;

use super::ApplyRequest;
use super::observe::has_other_ca;
use crate::hosts::{identity, kubelet};
use crate::{Cluster, ObserveError};

/// Observes an absent node, given the Nodes that no other entry has and the cluster's CA.
pub(super) fn observe(
    request: &ApplyRequest,
    member: &MemberSpec,
    listed: &[ListedNode],
    ca: Option<&[u8]>,
) -> Result<AbsentFacts, ObserveError> {
    let is_named = |it: &&ListedNode| {
        let rest = it.name.strip_prefix(member.name.as_str());
        rest.is_some_and(|rest| {
            rest.is_empty() || (rest.starts_with('.') && is_node_of(member, it))
        })
    };
    let spec = with_member(&request.spec, member);
    let is_reached = identity::ensure(&spec, [member]).is_ok() && spec.host(member).can_run();
    let mut own = listed.iter().find(is_named);
    if is_reached && let Some(name) = certified_name(request, &spec, member, ca)? {
        own = listed.iter().find(|node| node.name == name);
    }
    let has_successor = own.is_none() && listed.iter().any(|it| is_node_of(member, it));
    let host = if is_reached && !has_successor {
        observe_host(&spec.node(member), ca)?
    } else {
        AbsentHost::Unavailable
    };
    let has_joined = matches!(host, AbsentHost::Joined { .. });
    let certified_at = has_joined.then(|| kubelet::certified_at(&spec.node(member)));
    Ok(AbsentFacts {
        member: member.clone(),
        listed: own.cloned(),
        host,
        removal: None,
        joined_at: certified_at.flatten(),
    })
}

/// Adds the earlier removals, and the age of the Nodes that have such a name now.
pub(super) async fn add_removals(
    access: &ApiAccess,
    absent: &mut [AbsentFacts],
) -> Result<(), ApiError> {
    if absent.is_empty() {
        return Ok(());
    }
    let removals = read_removals(access).await?;
    for node in absent {
        node.removal = removals.get(node.member.name.as_str()).copied();
        let Some(listed) = node.listed.as_ref().filter(|_| node.removal.is_some()) else {
            continue;
        };
        let path = format!("/api/v1/nodes/{}", listed.name);
        let object = access.object(&path).await?.unwrap_or_default();
        let created_at = object["metadata"]["creationTimestamp"].as_str();
        let created_at = created_at.and_then(|text| text.parse().ok());
        node.joined_at = node.joined_at.into_iter().chain(created_at).min();
    }
    Ok(())
}

/// Returns the name of the host's Node, if the host is known to be the member's: the operator has
/// just named it, or it runs the etcd member of that name.
fn certified_name(
    request: &ApplyRequest,
    spec: &Cluster,
    member: &MemberSpec,
    ca: Option<&[u8]>,
) -> Result<Option<String>, ObserveError> {
    let node = spec.node(member);
    let manifest = node.read(&etcd_manifest())?.unwrap_or_default();
    let name_flag = format!("--name={}", member.etcd_name());
    let has_member = file_text(&manifest)
        .split_whitespace()
        .any(|word| word == name_flag);
    if !(request.are_absent_named || has_member) || has_other_ca(&node, ca)? {
        return Ok(None);
    }
    Ok(kubelet::observe(&node)?.node_name)
}

fn observe_host(node: &Node, ca: Option<&[u8]>) -> Result<AbsentHost, ObserveError> {
    // `kubeadm reset` deletes the CA first, so an interrupted one leaves a node without any.
    Ok(if has_other_ca(node, ca)? {
        AbsentHost::Unavailable
    } else if stat::exists(node.path(KUBELET_CONF))? {
        AbsentHost::Joined {
            has_etcd: stat::exists(node.path(etcd_manifest()))?,
        }
    } else {
        AbsentHost::Bare
    })
}

/// The cluster with an absent node among its members. Its apiserver is about to go, so it is not
/// one that a removal has to repoint.
pub(super) fn with_member(spec: &Cluster, member: &MemberSpec) -> Cluster {
    let (mut spec, mut member) = (spec.clone(), member.clone());
    member.roles.remove(&Role::ControlPlane);
    spec.members.push(member);
    spec
}

/// Observes the absent nodes where there is no Kubernetes to ask about them.
pub(super) fn without_kubernetes(request: &ApplyRequest) -> Result<Vec<AbsentFacts>, ObserveError> {
    request
        .spec
        .absent
        .iter()
        .map(|member| observe(request, member, &[], None))
        .collect()
}
