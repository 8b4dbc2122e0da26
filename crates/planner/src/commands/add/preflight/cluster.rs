//! Checks that the running cluster can take new members.

use etcdha_inventory::joining::ConsistencyError;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{MemberSpec, PeerUrl, Refusal, RefusalId, advice};

use super::find;
use crate::Planning;
use crate::commands::add::facts::Facts;
use crate::commands::add::releases;
use crate::guards::agreement::{ensure_lists_agree, flaw_refusal};
use crate::guards::health::{
    ensure_can_add_member, ensure_no_alarm, ensure_no_loopback_peer, no_quorum,
};
use crate::request::{AddRequest, Query, WorkflowRequest};

/// The maximum clock skew, in seconds. The measurement is accurate to one second. With more skew,
/// hosts begin to disagree about the validity of certificates and leases.
const MAX_SKEW_SECONDS: i64 = 3;

/// Checks that the responding cluster is the one that the cluster file describes.
pub(super) fn check_cluster_identity(facts: &Facts) -> Result<(), Refusal> {
    let Some((name, cluster)) = facts.foreign_members.first() else {
        return Ok(());
    };
    let what = format!(
        "{name} of the cluster file holds data of cluster {cluster}, and cluster {} answers: the file mixes two",
        facts.view.cluster_id
    );
    let fix = advice!(
        "start {name} and check {}; then keep one cluster in the file. Where that data is only \
         left over, move it away",
        Query::Status
    );
    Err(Refusal::new(RefusalId::TwoClusters, what, fix))
}

/// Applies the guards that need only the members' answers.
pub(crate) fn try_guards(
    request: &Planning<AddRequest>,
    view: &ClusterView,
) -> Result<(), Refusal> {
    check_members(request, view)?;
    releases::try_guards(request, view)?;
    check_final_voter_count(request, view)
}

fn check_members(request: &Planning<AddRequest>, view: &ClusterView) -> Result<(), Refusal> {
    ensure_no_alarm(view)?;
    if !view.has_quorum {
        return Err(no_quorum(view.quorum_status()));
    }
    ensure_no_loopback_peer(&request.spec, view)?;
    // The entry at a joining member's URL is no exception: it would be taken for that member.
    ensure_lists_agree(view, |_| false)?;
    if let Some(refusal) = view.members.iter().find_map(flaw_refusal) {
        return Err(refusal);
    }

    let joining = joining_urls(request);
    ensure_can_add_member(view, |member| {
        let mut urls = member.info.peer_urls.iter();
        urls.any(|url| joining.contains(url))
    })
}

pub(super) fn check_cluster_health(
    request: &Planning<AddRequest>,
    facts: &Facts,
) -> Result<(), Refusal> {
    check_members(request, &facts.view)?;
    match &facts.joining.consistency {
        Ok(_) => {}
        Err(ConsistencyError::Differ(why)) => {
            let fix = "find the member that differs and replace it before growing";
            return Err(Refusal::new(RefusalId::DataInconsistent, why.clone(), fix));
        }
        Err(ConsistencyError::NotCompared(why)) => {
            let fix = "run it again, with a longer --timeout where a member was slow; where a user was refused, \
                       name one with the role root: ETCDHA_USER=NAME:PASSWORD";
            return Err(Refusal::new(RefusalId::NotCompared, why.clone(), fix));
        }
    }
    releases::check_hosts(&request.spec, facts)?;
    check_clock_skew(facts)
}

fn joining_urls(request: &Planning<AddRequest>) -> Vec<PeerUrl> {
    let specs = request
        .names
        .iter()
        .filter_map(|name| request.spec.member(name));
    specs.map(|spec| request.spec.peer_url(spec)).collect()
}

fn check_clock_skew(facts: &Facts) -> Result<(), Refusal> {
    let skewed = facts
        .joining
        .clocks
        .iter()
        .find(|(_, skew)| skew.abs() > MAX_SKEW_SECONDS);
    let Some((name, skew)) = skewed else {
        return Ok(());
    };
    let side = if *skew > 0 { "ahead of" } else { "behind" };
    let what = format!("the clock of {name} is {} s {side} this host's", skew.abs());
    Err(Refusal::new(
        RefusalId::ClockSkew,
        what,
        "synchronise the clocks (chrony, systemd-timesyncd)",
    ))
}

pub(super) fn check_name_and_url_unused(
    spec: &MemberSpec,
    peer_url: &PeerUrl,
    facts: &Facts,
) -> Result<(), Refusal> {
    let name = spec.etcd_name();
    if let Some(member) = find(facts, peer_url)
        && member.info.has_started()
        && member.info.name != name
    {
        let node = &spec.name;
        let taken = &member.info.name;
        let what = format!("{peer_url} is the peer URL of member {taken}");
        let fix = format!(
            "give {node} an address of its own in the cluster file; if that is its name in etcd: etcdName: {taken} at {node}"
        );
        return Err(Refusal::new(RefusalId::PeerUrlInUse, what, fix));
    }
    let namesake = facts
        .view
        .members
        .iter()
        .find(|member| member.info.name == name);
    if let Some(member) = namesake.filter(|member| !member.info.peer_urls.contains(peer_url)) {
        let urls: Vec<_> = member
            .info
            .peer_urls
            .iter()
            .map(ToString::to_string)
            .collect();
        let what = format!(
            "a member named {name} exists with peer URL {}",
            urls.join(", ")
        );
        let fix = "choose another name, or correct the address in the cluster file";
        return Err(Refusal::new(RefusalId::NameInUse, what, fix));
    }
    Ok(())
}

pub(super) fn check_final_voter_count(
    request: &Planning<AddRequest>,
    view: &ClusterView,
) -> Result<(), Refusal> {
    let voters = voters_at_end(request, view);
    if voters != 2 || request.allow_two || voters == view.quorum().voters {
        return Ok(());
    }
    let what = "the cluster would have two voting members: both must be up for any write, which \
                is worse than one";
    let fix = advice!(
        "add two members at once: {} (or --allow-two)",
        WorkflowRequest::AddTwoMembers
    );
    Err(Refusal::new(RefusalId::TwoVoters, what, fix))
}

/// The number of voters once all members are added.
pub(crate) fn voters_at_end(request: &Planning<AddRequest>, view: &ClusterView) -> usize {
    let joining = joining_urls(request);
    let new = joining
        .iter()
        .filter(|url| {
            !view
                .voters()
                .any(|voter| voter.info.peer_urls.contains(url))
        })
        .count();
    view.quorum().voters + new
}
