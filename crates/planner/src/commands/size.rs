//! Decides for `cluster grow` and `cluster shrink` which members join or leave to reach a given size.

use std::cmp::Reverse;

use etcdha_inventory::Inventory;
use etcdha_inventory::matching::MatchBy;
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Refusal, RefusalId, counted};

use crate::Request;
use crate::guards::known::require_cluster;
use crate::request::RemoveRequest;

/// The name of `cluster shrink` in plans.
pub const SHRINK: &str = "cluster shrink";

/// Returns the hosts of the cluster file that should join, in file order; empty if there are enough
/// voting members.
///
/// # Errors
/// A [`Refusal`] if the file names too few hosts.
pub fn joining(
    spec: &ClusterSpec,
    view: &ClusterView,
    size: usize,
) -> Result<Vec<NodeName>, Refusal> {
    let missing = size.saturating_sub(view.voters().count());
    let is_voter =
        |member: &&MemberSpec| MatchBy::PeerUrl.find(spec, member, view.voters()).is_some();
    let mut candidates: Vec<_> = spec
        .staying_members()
        .filter(|member| !is_voter(member))
        .collect();
    // An existing learner goes first: etcd does not accept a second one.
    candidates.sort_by_key(|member| {
        MatchBy::PeerUrl
            .find(spec, member, view.learners())
            .is_none()
    });
    if candidates.len() < missing {
        let what = format!(
            "{missing} more would have to join, and the cluster file has {} that could",
            counted(candidates.len(), "host"),
        );
        let fix = "add hosts under members: with name and address";
        return Err(Refusal::new(RefusalId::TooFewHosts, what, fix));
    }
    let joining = candidates.into_iter().take(missing);
    Ok(joining.map(|member| member.name.clone()).collect())
}

/// Returns the phases after which `size` members vote. `remove` supplies their options.
///
/// # Errors
/// The inventory lacks the member list.
pub fn shrinking(
    inventory: &Inventory,
    size: usize,
    remove: &RemoveRequest,
) -> Result<Vec<Request>, Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    let removal = |who: String| RemoveRequest {
        who,
        ..remove.clone()
    };
    // An earlier run may have ended after removing a member but before cleaning its host.
    let uncleaned = inventory
        .runs
        .known()
        .into_iter()
        .flat_map(|runs| &runs.removals.uncleaned);
    let cleaning = uncleaned.map(|name| Request::Clean(removal(name.to_string())));
    let removals = leaving(spec, view, size)
        .into_iter()
        .map(|who| Request::Remove(removal(who)));
    Ok(cleaning.chain(removals).collect())
}

/// Returns the members that should leave, as arguments for `member remove`: first the unhealthy
/// ones, then those not wanted by the cluster file, then the last ones in it. The leader stays as
/// long as possible.
fn leaving(spec: &ClusterSpec, view: &ClusterView, size: usize) -> Vec<String> {
    let leader = view.leader().map(|member| member.info.id);
    let is_at = |node: &MemberSpec, member: &MemberView| {
        MatchBy::PeerUrl.find(spec, node, [member]).is_some()
    };
    let mut voters: Vec<_> = view.voters().collect();
    let surplus = voters.len().saturating_sub(size);
    voters.sort_by_key(|member| {
        let position = spec.staying_members().position(|node| is_at(node, member));
        let leads = leader == Some(member.info.id);
        (
            !member.is_leftover(),
            member.is_healthy() && !member.disagrees(),
            position.is_some(),
            leads,
            Reverse(position),
        )
    });
    let leaving = voters.into_iter().take(surplus);
    leaving
        .map(|member| {
            let node = spec.etcd_members().find(|node| is_at(node, member));
            node.map_or(member.info.id.to_string(), |node| node.name.to_string())
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcdha_examples::view;

    fn spec() -> ClusterSpec {
        let mut text = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\netcd: {version: 3.5.16}\nmembers:\n".to_owned();
        for number in 1..=4 {
            text +=
                &format!("- {{name: n{number}, address: 10.0.0.1{number}, root: /m{number}}}\n");
        }
        ClusterSpec::parse(&text).unwrap().spec
    }

    #[test]
    fn hosts_join_in_the_order_of_the_file() {
        let names = |view: &ClusterView, size| {
            let joining = joining(&spec(), view, size);
            joining.map(|names| names.iter().map(ToString::to_string).collect::<Vec<_>>())
        };
        let one = view(&[(2, true)]);
        assert_eq!(names(&one, 3).unwrap(), ["n1", "n3"]);
        assert_eq!(names(&one, 1).unwrap(), [""; 0]);
        let mut with_learner = view(&[(2, true), (4, true)]);
        with_learner.members[1].info.is_learner = true;
        assert_eq!(names(&with_learner, 3).unwrap(), ["n4", "n1"]);
        let refusal = names(&one, 5).unwrap_err();
        assert_eq!(refusal.id.as_str(), "too-few-hosts");
        assert!(refusal.what.starts_with("4 more"), "{}", refusal.what);
    }

    #[test]
    fn unhealthy_members_leave_first_and_the_leader_last() {
        // n1 leads, the file does not know the fifth, and the second is down.
        let five = view(&[(1, true), (2, false), (3, true), (4, true), (5, true)]);
        let undeclared = five.members[4].info.id.to_string();
        assert_eq!(leaving(&spec(), &five, 3), ["n2", &undeclared]);
        assert_eq!(leaving(&spec(), &five, 1), ["n2", &undeclared, "n4", "n3"]);
        assert_eq!(leaving(&spec(), &five, 5), [""; 0]);
    }
}
