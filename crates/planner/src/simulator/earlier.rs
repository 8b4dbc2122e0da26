//! Answers what the steps of earlier phases mean for the collection of a later phase's facts.

use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClientUrl, ClusterSpec, NodeName};
use etcdha_steps::{Action, Step};

/// Returns true if members join, leave or restart in these steps.
pub fn changes_members(steps: &[Step]) -> bool {
    steps.iter().any(|step| {
        matches!(
            step.action,
            Action::AddLearner(_)
                | Action::Promote(_)
                | Action::RemoveMember(_)
                | Action::RetireMember(_)
                | Action::RestartMember(_)
        )
    })
}

/// Returns the members that these steps give a vote.
pub fn promoted(steps: &[Step]) -> Vec<NodeName> {
    let promoted = steps.iter().filter_map(|step| match &step.action {
        Action::Promote(promote) => Some(promote.member.name.clone()),
        _ => None,
    });
    promoted.collect()
}

/// Returns the hosts whose etcd these steps stop and set aside.
pub fn retired(steps: &[Step]) -> Vec<&str> {
    let retiring = steps
        .iter()
        .filter(|step| matches!(step.action, Action::RetireMember(_)));
    retiring.map(|step| step.on.name()).collect()
}

/// Returns the endpoints that serve already, of a view that was predicted with these steps.
pub fn serving_endpoints(steps: &[Step], spec: &ClusterSpec, view: &ClusterView) -> Vec<ClientUrl> {
    let names = promoted(steps);
    let joining = names.iter().filter_map(|name| spec.member(name));
    let joining: Vec<_> = joining.map(|node| spec.client_url(node)).collect();
    let mut endpoints = view.live_endpoints();
    endpoints.retain(|url| !joining.contains(url));
    endpoints
}
