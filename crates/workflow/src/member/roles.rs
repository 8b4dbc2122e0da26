//! Plans `member move-leader` and `member promote`. Pure: the facts come from `etcd::observe`.

use std::cmp::Reverse;

use etcdha_clients::etcd::{ClusterView, MemberView, MembershipChange, QuorumStatus};
use etcdha_model::{ClusterSpec, MemberId, NodeName, RefusalId};
use etcdha_plan::{
    Action, JoinTarget, MoveLeader, Plan, Promote, Step, Target, VerifyMembers, VotersAfter,
    WaitCaughtUp,
};

use super::health::require_quorum;
use super::kubernetes_view::KubernetesView;
use crate::Refusal;
use crate::cluster::matching::{MatchBy, is_listed_as};

/// Finds a listed member by its node's name in the cluster file (through the peer URL), or by its
/// etcd name or ID.
pub fn listed<'v>(spec: &ClusterSpec, view: &'v ClusterView, who: &str) -> Option<&'v MemberView> {
    let mut nodes = spec.etcd_members();
    let node = nodes.find(|node| node.name.as_str() == who);
    let mut members = view.members.iter();
    members.find(|member| match node {
        Some(node) => MatchBy::PeerUrl.matches(spec, node, &member.info),
        None => member.info.name == who || member.info.id.to_string() == who,
    })
}

fn find<'v>(
    spec: &ClusterSpec,
    view: &'v ClusterView,
    who: &str,
) -> Result<&'v MemberView, Refusal> {
    listed(spec, view, who).ok_or_else(|| {
        let members = view.members.iter();
        let names: Vec<_> = members.map(|member| member.info.display_name()).collect();
        let fix = format!("name one of {}", names.join(", "));
        Refusal::new(
            RefusalId::UnknownMember,
            format!("{who} is not a member"),
            fix,
        )
    })
}

fn voters(quorum_status: QuorumStatus) -> VotersAfter {
    VotersAfter {
        voters: quorum_status.voters,
        tolerates: quorum_status.fault_tolerance().unwrap_or(0),
    }
}

/// Creates a step, annotated with the voters after it.
pub(crate) fn with_voters(
    quorum_status: QuorumStatus,
    on: impl Into<Target>,
    action: Action,
) -> Step {
    Step::new(on, action).with_voters(voters(quorum_status))
}

/// Returns the best member to follow `leader`: a healthy voter, if possible not at risk, with the
/// highest raft index. Among equals, the first one in the list is chosen.
pub(crate) fn successor<'v>(
    view: &'v ClusterView,
    leader: Option<MemberId>,
    at_risk: &[MemberId],
) -> Option<&'v MemberView> {
    let others = view
        .voters()
        .filter(|member| Some(member.info.id) != leader && member.is_healthy());
    others.min_by_key(|member| {
        let index = member.status.as_ref().map_or(0, |status| status.raft_index);
        (at_risk.contains(&member.info.id), Reverse(index))
    })
}

/// The step that moves leadership away from `leaving`, if it is the leader.
pub(crate) fn move_leader_away(
    view: &ClusterView,
    leaving: &MemberView,
    at_risk: &[MemberId],
) -> Option<Action> {
    let leads = view.leader()?.info.id == leaving.info.id;
    let next = successor(view, Some(leaving.info.id), at_risk)?;
    leads.then(|| {
        Action::MoveLeader(MoveLeader {
            to: Some(next.info.id),
            name: next.info.display_name(),
            away_from: Some(leaving.info.id),
        })
    })
}

/// Plans moving leadership to `who`, or by default to any other voter. Returns its name, too.
///
/// # Errors
/// A [`Refusal`] if that member can't lead.
pub fn move_leader(
    spec: &ClusterSpec,
    view: &ClusterView,
    who: Option<&str>,
    at_risk: &[MemberId],
) -> Result<(Plan, String), Refusal> {
    let quorum_status = require_quorum(view)?;
    let leader = view.leader().map(|leader| leader.info.id);
    let to = match who {
        Some(who) => {
            let member = find(spec, view, who)?;
            if member.info.is_learner || !member.is_healthy() {
                let why = member.problem();
                let why = why.unwrap_or_else(|| "it does not vote".to_owned());
                let what = format!("{} can't lead: {why}", member.info.display_name());
                let fix = "name another, or none";
                return Err(Refusal::new(RefusalId::MemberUnhealthy, what, fix));
            }
            member
        }
        None => successor(view, leader, at_risk).ok_or_else(|| {
            let fix = "add members (etcdha member add), or start those that are down";
            Refusal::new(RefusalId::NoOtherVoter, "no other member can lead", fix)
        })?,
    };
    let is_leader_already = leader == Some(to.info.id);
    let action = Action::MoveLeader(MoveLeader {
        to: Some(to.info.id),
        name: to.info.display_name(),
        away_from: None,
    });
    let step = Step::new(Target::Cluster, action).with_voters(voters(quorum_status));
    let plan = Plan {
        command: "member move-leader".into(),
        headline: format!("{} leads", to.info.display_name()),
        steps: if is_leader_already {
            Vec::new()
        } else {
            vec![step]
        },
        checked: vec![format!(
            "{} of {} voting members work",
            quorum_status.healthy, quorum_status.voters
        )],
        notes: Vec::new(),
        ..Plan::default()
    };
    Ok((plan, to.info.display_name()))
}

/// Adds the member to kubeadm's endpoints at the end of a promotion, as `member add` does. After a
/// killed run, this may be the only step left.
pub fn update_kubeadm_config(
    spec: &ClusterSpec,
    member: &MemberView,
    kubernetes: &KubernetesView,
    plan: &mut Plan,
) {
    let nodes = spec
        .staying_members()
        .filter(|node| is_listed_as(spec, node, member));
    let urls: Vec<_> = nodes.map(|node| spec.client_url(node)).collect();
    kubernetes.update_endpoints(spec, &[], &urls, plan, plan.steps.len());
}

/// Options for promoting a learner.
#[derive(Clone, Copy, Debug)]
pub struct PromoteOptions {
    /// The maximum number of raft entries that it may be behind.
    pub max_lag: u64,
    /// Timeout for progress, in seconds.
    pub wait_seconds: u64,
    /// Accept two voting members.
    pub allow_two: bool,
}

/// Plans the promotion of a learner that was added but never promoted.
///
/// # Errors
/// A [`Refusal`] if it has not started, or the cluster would be worse off.
pub fn promote(
    spec: &ClusterSpec,
    view: &ClusterView,
    who: &str,
    options: PromoteOptions,
) -> Result<Plan, Refusal> {
    let quorum_status = require_quorum(view)?;
    let member = find(spec, view, who)?;
    let display_name = member.info.display_name();
    let mut plan = Plan {
        command: "member promote".into(),
        headline: format!("give {display_name} its vote"),
        steps: Vec::new(),
        checked: vec![format!(
            "{} of {} voting members work",
            quorum_status.healthy, quorum_status.voters
        )],
        notes: Vec::new(),
        ..Plan::default()
    };
    if !member.info.is_learner {
        return Ok(plan);
    }
    let (Some(peer_url), Some(client_url), true) = (
        member.info.peer_urls.first().cloned(),
        member.info.client_urls.first().cloned(),
        member.info.has_started(),
    ) else {
        let what = format!("learner {display_name} has not started");
        let fix = "start its etcd; or remove it: etcdha member remove";
        return Err(Refusal::new(RefusalId::NotStarted, what, fix));
    };
    if view
        .check_change(MembershipChange::Join, member, &[])
        .is_err()
    {
        let why = member.problem().unwrap_or_default();
        let what =
            format!("the vote of {display_name} would count, but it is not able to vote: {why}");
        return Err(Refusal::new(
            RefusalId::MemberUnhealthy,
            what,
            "start its etcd",
        ));
    }
    let after = quorum_status.with(true);
    if after.voters == 2 && !options.allow_two {
        let what = "the cluster would have two voting members: both must be up for any write";
        let fix = "add two members at once: etcdha member add NAME NAME (or --allow-two)";
        return Err(Refusal::new(RefusalId::TwoVoters, what, fix));
    }
    let name: NodeName = display_name.parse().or_else(|_| who.parse()).map_err(|_| {
        let what = format!("{display_name} is not a name that etcdha can use");
        Refusal::new(RefusalId::UnknownMember, what, "name it by its id")
    })?;
    let on = name.to_string();
    let target = JoinTarget {
        name,
        peer_url,
        client_url,
    };
    let mut push = |quorum_status, on: Target, action| {
        plan.steps
            .push(Step::new(on, action).with_voters(voters(quorum_status)));
    };
    let wait = Action::WaitCaughtUp(WaitCaughtUp {
        member: target.clone(),
        max_lag: options.max_lag,
        deadline_seconds: options.wait_seconds,
        settle_seconds: 0,
    });
    push(quorum_status, on.as_str().into(), wait);
    let promote = Action::Promote(Promote {
        member: target,
        deadline_seconds: options.wait_seconds,
    });
    push(after, on.into(), promote);
    if quorum_status.healthy == quorum_status.voters {
        let voters = after.voters;
        push(
            after,
            Target::Cluster,
            Action::VerifyMembers(VerifyMembers::of(voters)),
        );
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::remove::tests::view;

    #[test]
    fn leadership_goes_to_a_cordoned_node_only_where_there_is_no_other() {
        let view = view(&[(1, true), (2, true), (3, true)]);
        let [two, three] = [1, 2].map(|index| view.members[index].info.id);
        let next = |at_risk: &[MemberId]| {
            successor(&view, Some(MemberId(1)), at_risk).map(|member| member.info.id)
        };
        assert_eq!(next(&[two]), Some(three));
        assert_eq!(next(&[three]), Some(two));
        assert!(next(&[two, three]).is_some());
    }
}
