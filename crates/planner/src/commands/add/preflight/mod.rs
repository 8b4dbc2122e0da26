//! The preflight checks of `member add`.

mod cluster;
mod host;

use etcdha_inventory::joining::JoiningHost;
use etcdha_model::etcd::MemberView;
use etcdha_model::{PeerUrl, Refusal, RefusalId};

use self::cluster::{
    check_cluster_health, check_cluster_identity, check_final_voter_count,
    check_name_and_url_unused,
};
use self::host::check_host;
use crate::Planning;
use crate::commands::add::facts::Facts;
use crate::commands::add::links;
use crate::guards::next_start::ensure_no_lint_errors;
use crate::request::AddRequest;

pub(crate) use cluster::{try_guards, voters_at_end};
pub use host::check_service_host;

/// Every refusal of this command; `docs/reference/refusals.md` explains each.
#[cfg(test)]
pub(crate) const REFUSALS: [&str; 29] = [
    "no-quorum",
    "member-unhealthy",
    "alarm-raised",
    "two-clusters",
    "data-inconsistent",
    "not-compared",
    "learner-limit",
    "version-mismatch",
    "promotions-forgotten",
    "clock-skew",
    "peer-url-in-use",
    "name-in-use",
    "data-dir-occupied",
    "port-in-use",
    "host-unreachable",
    "manifest-present",
    "certificate-invalid",
    "ca-unusable",
    "disk-space",
    "two-voters",
    "unknown-member",
    "template-unusable",
    "manifest-impossible",
    "user-unknown",
    "program-missing",
    "lint-error",
    "kubelet-down",
    "peer-url-loopback",
    "source-address",
];

/// A host's status in the member list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Membership {
    NotListed,
    /// A learner, from an earlier run or added by hand.
    Learner,
    /// A voting member: nothing to do.
    Voter,
}

pub(super) fn membership(facts: &Facts, peer_url: &PeerUrl) -> Membership {
    match find(facts, peer_url) {
        None => Membership::NotListed,
        Some(member) if member.info.is_learner => Membership::Learner,
        Some(_) => Membership::Voter,
    }
}

fn find<'a>(facts: &'a Facts, peer_url: &PeerUrl) -> Option<&'a MemberView> {
    facts
        .view
        .members
        .iter()
        .find(|member| member.info.peer_urls.contains(peer_url))
}

/// Returns the first refusal that applies.
pub(super) fn check(request: &Planning<AddRequest>, facts: &Facts) -> Result<(), Refusal> {
    check_cluster_identity(facts)?;
    check_cluster_health(request, facts)?;
    let mut staying = facts.configs.clone();
    staying.retain(|config| Some(&config.node) != request.existing.replaced.as_ref());
    ensure_no_lint_errors(&staying, &request.existing.ignore_lint)?;
    for target in &facts.joining.hosts {
        let spec = request
            .spec
            .member(&target.name)
            .ok_or_else(|| unknown(target))?;
        let peer_url = request.spec.peer_url(spec);
        check_name_and_url_unused(spec, &peer_url, facts)?;
        if membership(facts, &peer_url) == Membership::Voter {
            continue;
        }
        check_host(request, spec, target, facts)?;
    }
    links::check(&facts.joining.links)?;
    check_final_voter_count(request, &facts.view)
}

fn unknown(target: &JoiningHost) -> Refusal {
    Refusal::new(
        RefusalId::UnknownMember,
        format!("{} is not in the cluster file", target.name),
        "add it under members: with its name and address",
    )
}
