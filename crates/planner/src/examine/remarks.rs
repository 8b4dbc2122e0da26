//! Adds to `status` what etcd doesn't know about its members: which are leaving or undeclared, and
//! the state of their Nodes. Pure.

use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::{Fact, KubernetesView};
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::kubernetes::NodeState;
use etcdha_model::{ClusterSpec, MemberId, Role};

use super::status::ClusterStatus;
use crate::Request;
use crate::findings::{Finding, FindingId};
use crate::request::RemoveRequest;

/// What is unusual about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remark {
    /// Its removal has begun, or the cluster file says that it should leave.
    Leaving,
    /// A learner that the cluster file does not name.
    UnknownLearner,
    /// A voter whose host is not in the cluster file, or has no Node any more.
    NoHost,
}

impl Remark {
    /// The name in both text and machine-readable output.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Leaving => "leaving",
            Self::UnknownLearner => "unknown-learner",
            Self::NoHost => "no-host",
        }
    }

    fn of(
        spec: &ClusterSpec,
        member: &MemberView,
        node: Option<NodeState>,
        leaving: &[MemberId],
    ) -> Option<Self> {
        let host = spec
            .members
            .iter()
            .find(|host| is_listed_as(spec, host, member));
        match (host, member.info.is_learner) {
            _ if leaving.contains(&member.info.id) => Some(Self::Leaving),
            (Some(host), _) if spec.is_leaving(host) || !host.roles.contains(&Role::Etcd) => {
                Some(Self::Leaving)
            }
            (None, true) => Some(Self::UnknownLearner),
            (None, false) => Some(Self::NoHost),
            (Some(_), true) => None,
            // A member may join before its kubelet does.
            _ => (node == Some(NodeState::Missing) && !member.is_healthy()).then_some(Self::NoHost),
        }
    }

    fn note(self, name: &str) -> Finding {
        let (id, what, condition) = match self {
            Self::Leaving => (
                FindingId::MemberLeaving,
                "is being removed",
                "to finish that",
            ),
            Self::UnknownLearner => (
                FindingId::MemberWithoutHost,
                "is an unknown learner",
                "if nobody is adding it",
            ),
            Self::NoHost => (
                FindingId::MemberWithoutHost,
                "votes and has no known host",
                "if the host is gone for good",
            ),
        };
        let finding = Finding::new(id, format!("{name} {what}"));
        finding
            .with_condition(condition)
            .with_request(Request::Remove(RemoveRequest::new(name)))
    }
}

/// Adds remarks and Node states to `status`, which must have been built from `view`.
pub fn remark(
    status: &mut ClusterStatus,
    spec: &ClusterSpec,
    view: &ClusterView,
    kubernetes: &Fact<KubernetesView>,
    leaving: &[MemberId],
) {
    for (row, member) in status.members.iter_mut().zip(&view.members) {
        let mut hosts = spec.members.iter();
        let host = hosts.find(|host| is_listed_as(spec, host, member));
        row.declared_name = host.map(|host| host.etcd_name().to_owned());
        row.node = kubernetes.node_of(spec, member);
        row.remark = Remark::of(spec, member, row.node, leaving);
        let remark = row.remark.filter(|_| !row.is_leftover);
        status
            .notes
            .extend(remark.map(|remark| remark.note(&row.name)));
        if let Some(node) = row.node.filter(|node| *node != NodeState::Ready) {
            let message = format!("the Node of {} is {}", row.name, node.as_str());
            status
                .notes
                .push(Finding::new(FindingId::MemberNodeNotReady, message));
        }
    }
    if let Some(why) = kubernetes.failure() {
        let message = format!("Nodes were not checked: {why}");
        status
            .notes
            .push(Finding::new(FindingId::KubernetesNotChecked, message));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::examine::status::cluster_status;
    use etcdha_examples::{FILE, view};
    use etcdha_inventory::PendingRemovals;

    #[test]
    fn a_learner_that_has_not_started_is_known_by_its_address() {
        let spec = ClusterSpec::parse(FILE).unwrap().spec;
        let mut view = view(&[(1, true), (2, false)]);
        let learner = &mut view.members[1].info;
        (learner.is_learner, learner.name) = (true, String::new());
        learner.client_urls.clear();
        let kubernetes =
            etcdha_examples::with_nodes(vec![("m2".parse().unwrap(), NodeState::Missing)]);
        let removals = PendingRemovals::default();
        let mut status = cluster_status(Some(&spec), &view, &BTreeMap::new(), &removals);
        remark(&mut status, &spec, &view, &kubernetes, &[]);
        let row = &status.members[1];
        assert_eq!(row.remark, None);
        assert_eq!(row.label(), format!("{} (m2)", row.id));
        assert_eq!(status.members[0].label(), "m1");
    }

    #[test]
    fn leaving_and_unknown_members_are_marked() {
        let spec = ClusterSpec::parse(FILE).unwrap().spec;
        let mut view = view(&[(1, true), (2, true), (3, false), (4, true), (5, true)]);
        view.members[4].info.is_learner = true;
        let nodes = [("m1", NodeState::Cordoned), ("m3", NodeState::Missing)];
        let kubernetes = etcdha_examples::with_nodes(
            nodes
                .map(|(name, state)| (name.parse().unwrap(), state))
                .to_vec(),
        );
        let mut status = cluster_status(
            Some(&spec),
            &view,
            &BTreeMap::new(),
            &PendingRemovals::default(),
        );
        remark(&mut status, &spec, &view, &kubernetes, &[MemberId(2)]);
        let marks: Vec<_> = status
            .members
            .iter()
            .map(|row| row.remark.map_or("", Remark::as_str))
            .collect();
        assert_eq!(
            marks,
            ["", "leaving", "no-host", "no-host", "unknown-learner"]
        );
        assert!(
            crate::findings::lines(&status.notes)
                .contains(&"the Node of m1 is Cordoned".to_owned())
        );
    }
}
