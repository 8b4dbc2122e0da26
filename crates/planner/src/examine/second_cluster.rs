//! Hosts of this cluster that run a second one, and the command that ends it. Pure.

use etcdha_inventory::PendingRemovals;
use etcdha_inventory::matching::is_listed_as;
use etcdha_model::etcd::{ClusterView, OtherCluster};
use etcdha_model::{ClientUrl, ClusterSpec, MemberSpec, NodeName, advice};

use crate::Request;
use crate::findings::Fix;
use crate::request::{Query, RemoveRequest, WorkflowRequest};

/// Why a host runs a second cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It is a member, and started on an empty disk.
    StartedEmpty,
    /// A receipt says that it was removed, or left out of a restore.
    Returned,
    /// It is not a member, and has bootstrapped a cluster with this one's ID.
    Rebootstrapped,
}

/// A host of the cluster file that serves a second cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stray {
    pub node: NodeName,
    /// How that came about.
    pub cause: Cause,
}

/// The hosts behind `other`, if all of them are or were this cluster's. Otherwise the cluster file
/// mixes two clusters, and it is unclear which one is intended.
pub fn explain(
    spec: &ClusterSpec,
    view: &ClusterView,
    earlier: &PendingRemovals,
    other: &OtherCluster,
) -> Option<Vec<Stray>> {
    if view.is_twin(other) {
        return None;
    }
    let cause = |node: &MemberSpec| {
        if view
            .members
            .iter()
            .any(|listed| is_listed_as(spec, node, listed))
        {
            let is_restored =
                earlier.restored == Some(other.cluster_id) && other.cluster_id != view.cluster_id;
            (other.members.len() == 1 && !is_restored).then_some(Cause::StartedEmpty)
        } else if earlier.uncleaned.contains(&node.name) {
            Some(Cause::Returned)
        } else {
            (other.cluster_id == view.cluster_id).then_some(Cause::Rebootstrapped)
        }
    };
    let stray = |url: &ClientUrl| {
        let node = spec
            .members
            .iter()
            .find(|node| spec.client_url(node) == *url)?;
        Some(Stray {
            node: node.name.clone(),
            cause: cause(node)?,
        })
    };
    other.endpoints.iter().map(stray).collect()
}

/// Finds the hosts of this cluster that run another one.
pub fn strays(spec: &ClusterSpec, view: &ClusterView, earlier: &PendingRemovals) -> Vec<Stray> {
    let others = view.others.iter();
    let explained = others.filter_map(|other| explain(spec, view, earlier, other));
    explained.flatten().collect()
}

/// Advice on how to stop them. etcdha's own commands for that need a quorum.
pub fn advice(strays: &[Stray], has_quorum: bool) -> Option<Fix> {
    let first = strays.first()?;
    let names = |wanted: fn(&Stray) -> bool| {
        let names = strays.iter().filter(|stray| wanted(stray));
        names.map(|stray| stray.node.as_str()).collect::<Vec<_>>()
    };
    if !has_quorum {
        return Some(advice!(
            "On {} now: move etcd's manifest away and restart the kubelet, or stop etcd's unit. \
             Then start the members that are down; if their data is lost: {}",
            names(|_| true).join(", "),
            WorkflowRequest::recover()
        ));
    }
    let node = &first.node;
    let removal = || Fix::request(Request::Remove(RemoveRequest::new(node)));
    let returned = names(|stray| stray.cause == Cause::Returned);
    Some(match first.cause {
        // No member can join while another one is down.
        Cause::StartedEmpty if strays.len() > 1 => removal()
            .when(format!("To stop {node} now"))
            .then(Query::Status),
        Cause::StartedEmpty => {
            let replacement = Request::Replace {
                old: node.clone(),
                new: node.clone(),
            };
            Fix::request(replacement).when("To stop it now and let it join again")
        }
        // A request is about one host, whereas the command takes several.
        Cause::Returned if returned.len() > 1 => {
            let clean = Request::Clean(RemoveRequest::new(returned[0]));
            Fix::action(format!("{clean} {}", returned[1..].join(" "))).when("To stop it now")
        }
        Cause::Returned => {
            Fix::request(Request::Clean(RemoveRequest::new(node))).when("To stop it now")
        }
        Cause::Rebootstrapped => removal().when("To stop it now"),
    })
}

#[cfg(test)]
mod tests {
    use etcdha_examples::other;
    use etcdha_model::ClusterId;

    use super::*;
    use etcdha_examples::{spec_of, view};

    #[test]
    fn only_hosts_that_are_or_were_ours_are_stopped() {
        let earlier = PendingRemovals {
            uncleaned: ["m4", "m5"].map(|name| name.parse().unwrap()).to_vec(),
            restored: Some(ClusterId(9)),
            ..PendingRemovals::default()
        };
        for (other, command) in [
            (other(8, &[1]), Some("member replace m1")),
            (other(7, &[1]), Some("member replace m1")),
            (other(8, &[4, 5]), Some("node clean m4 m5")),
            (other(7, &[6]), Some("member remove m6")),
            // The restored cluster, one that somebody has built, and an unrelated one.
            (other(9, &[1]), None),
            (other(8, &[1, 4]), None),
            (other(8, &[6]), None),
        ] {
            let mut view = view(&[(1, false), (2, true), (3, true)]);
            view.others.push(other);
            let advice = advice(&strays(&spec_of(6), &view, &earlier), true);
            let advice = advice.map(|fix| fix.to_string());
            let found = advice
                .as_deref()
                .and_then(|text| text.split("etcdha ").nth(1));
            assert_eq!(found, command, "{:?}", view.others);
        }
    }
}
