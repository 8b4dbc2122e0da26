//! The preflight checks of `member remove`.

use etcdha_model::etcd::{MembershipChange, QuorumRisk, QuorumStatus};
use etcdha_model::{Refusal, RefusalId, advice};

use super::facts::{Facts, Host, find_by_data};
use crate::Planning;
use crate::guards::agreement::ensure_all_lists_can_spare;
use crate::guards::health::{at_risk_refusal, ensure_can_change, no_quorum, require_quorum};
use crate::request::{RemoveRequest, Request, SnapshotRequest};

/// The member's name for messages.
pub(crate) fn name_of(request: &Planning<RemoveRequest>, facts: &Facts) -> String {
    match (&facts.node, &facts.listed) {
        (Some(node), _) => node.name.to_string(),
        // Its name may be that of a real member.
        (None, Some(listed)) if listed.is_leftover() => listed.info.id.to_string(),
        (None, Some(listed)) => listed.info.display_name(),
        (None, None) => request.who.clone(),
    }
}

pub(super) fn check(request: &Planning<RemoveRequest>, facts: &Facts) -> Result<(), Refusal> {
    check_member_known(request, facts)?;
    check_cluster_identity(request, facts)?;
    check_member_identity(request, facts)?;
    if let Some(listed) = &facts.listed {
        ensure_all_lists_can_spare(&facts.view, listed)?;
        // Such entries may be so many that the list has no majority, although etcd has one.
        if listed.is_leftover() && facts.view.has_quorum {
            return ensure_can_change(&facts.view);
        }
    }
    // Require a quorum even if only the host is left to clean up: a partitioned member may not know
    // of one that has joined since.
    let before = require_quorum(&facts.view)?;
    let after = quorum_status_after(facts);
    let name = name_of(request, facts);
    let Some(listed) = &facts.listed else {
        return Ok(());
    };
    let at_risk_members = facts.kubernetes.at_risk(&request.spec, &facts.view);
    match facts
        .view
        .check_change(MembershipChange::Leave, listed, &at_risk_members)
    {
        Ok(()) => Ok(()),
        // The cluster can't count on a member that has its own idea of the voters.
        Err(QuorumRisk::NoFaultTolerance) if listed.disagrees() => Ok(()),
        Err(QuorumRisk::NoQuorum) => Err(no_quorum(before)),
        Err(QuorumRisk::LastMember) => {
            let what = format!("{name} is the only voting member: its data is the cluster");
            let fix = advice!(
                "save it first ({}), then remove the whole cluster by hand",
                SnapshotRequest::Save("backups/".into())
            );
            Err(Refusal::new(RefusalId::LastMember, what, fix))
        }
        Err(QuorumRisk::NoFaultTolerance | QuorumRisk::MembersAtRisk)
            if request.allow_quorum_risk =>
        {
            Ok(())
        }
        Err(QuorumRisk::MembersAtRisk) => Err(at_risk_refusal(&facts.kubernetes, &name)),
        Err(risk) => Err(at_risk(&name, after, risk)),
    }
}

/// The quorum status after the removal.
pub(super) fn quorum_status_after(facts: &Facts) -> QuorumStatus {
    let before = facts.view.quorum_status();
    match &facts.listed {
        Some(member) if !member.info.is_learner => before.without(member.is_healthy()),
        _ => before,
    }
}

fn check_member_known(request: &Planning<RemoveRequest>, facts: &Facts) -> Result<(), Refusal> {
    if facts.node.is_some() || facts.listed.is_some() {
        return Ok(());
    }
    let members = facts.view.members.iter();
    let names: Vec<_> = members.map(|member| member.info.display_name()).collect();
    let what = format!(
        "{} is neither a member nor in the cluster file",
        request.who
    );
    let fix = format!("name one of {}", names.join(", "));
    Err(Refusal::new(RefusalId::UnknownMember, what, fix))
}

/// Checks that the host does not run an unrelated cluster, which would be stopped.
fn check_cluster_identity(request: &Planning<RemoveRequest>, facts: &Facts) -> Result<(), Refusal> {
    let Host::Found(host) = &facts.host else {
        return Ok(());
    };
    let running = facts.view.cluster_id;
    // The address is that of a member that is down, or a receipt says that the host was ours.
    let is_ours = match (&facts.listed, &facts.node) {
        (Some(listed), _) => listed.status.is_err(),
        (None, Some(node)) => facts.earlier.uncleaned.contains(&node.name),
        (None, None) => false,
    };
    let is_protected = |cluster| !is_ours || facts.earlier.restored == Some(cluster);
    match host.data_identity {
        Some((_, cluster)) if cluster != running && is_protected(cluster) => {
            let name = name_of(request, facts);
            let what =
                format!("{name} holds data of cluster {cluster}, and cluster {running} answers");
            let fix = "correct the address in the cluster file; where that data is only left over, move it away";
            Err(Refusal::new(RefusalId::TwoClusters, what, fix))
        }
        _ => Ok(()),
    }
}

/// Checks that address, name and data identify the same member. Otherwise the wrong running member
/// could be stopped.
fn check_member_identity(request: &Planning<RemoveRequest>, facts: &Facts) -> Result<(), Refusal> {
    let Some(node) = &facts.node else {
        return Ok(());
    };
    let by_data = find_by_data(&facts.view, &facts.host);
    let mut members = facts.view.members.iter();
    let by_name = members.find(|member| member.info.name == node.etcd_name());
    let other = match &facts.listed {
        Some(listed) => by_data.filter(|member| member.info.id != listed.info.id),
        None => by_name.cloned(),
    };
    let Some(other) = other else { return Ok(()) };
    let urls: Vec<_> = other
        .info
        .peer_urls
        .iter()
        .map(ToString::to_string)
        .collect();
    let what = format!(
        "{} of the cluster file has {}; its name or its data is that of member {} at {}",
        node.name,
        request.spec.peer_url(node),
        other.info.id,
        urls.join(", ")
    );
    let fix = advice!(
        "correct the address in the cluster file, or name the member by its id: {}",
        Request::remove(&other.info.id)
    );
    Err(Refusal::new(RefusalId::MemberDiffers, what, fix))
}

fn at_risk(name: &str, after: QuorumStatus, risk: QuorumRisk) -> Refusal {
    let left = format!(
        "without {name}, {} of {} voting members work and {} are needed",
        after.healthy,
        after.voters,
        after.quorum().needed()
    );
    let (what, fix) = match risk {
        QuorumRisk::LosesQuorum => (
            format!("{left}: all writes would end"),
            "bring back the members that do not work, or remove one of them first".into(),
        ),
        _ => (
            format!("{left}: the next failure would end all writes"),
            advice!(
                "add another member first ({}), or --allow-quorum-risk",
                Request::add(Vec::new())
            ),
        ),
    };
    Refusal::new(RefusalId::QuorumAtRisk, what, fix)
}
