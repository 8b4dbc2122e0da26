//! `member move-leader` and `member promote`: what a listed member is to be. Pure, but for the look at the cluster, which is
//! `cluster::observe`.

use crate::cluster::{ClusterView, MemberView, Shift, Standing};
use crate::model::{ClusterSpec, MemberId, NodeName};
use crate::plan::{
    Action, JoinTarget, MoveLeader, Plan, Promote, Step, VerifyMembers, VotersAfter, WaitCaughtUp,
};

use super::Refusal;
use super::declared_members::is_listed_as;
use super::kubernetes_view::KubernetesView;
use super::member_health::demand_quorum;

/// Every refusal of the two; `docs/refusals.md` explains each.
pub const REFUSALS: [&str; 7] = [
    "unknown-member",
    "alarm-raised",
    "no-quorum",
    "member-unhealthy",
    "no-other-voter",
    "not-started",
    "two-voters",
];

/// The listed member that somebody means: by its node in the cluster file, whose peer URL tells, or by its own name or id.
pub fn listed<'v>(spec: &ClusterSpec, view: &'v ClusterView, who: &str) -> Option<&'v MemberView> {
    let mut nodes = spec.etcd_members();
    let node = nodes.find(|node| node.name.as_str() == who);
    let url = node.map(|node| spec.peer_url(node));
    let mut members = view.members.iter();
    members.find(|member| match &url {
        Some(url) => member.info.peer_urls.contains(url),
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
        Refusal::new("unknown-member", format!("{who} is no member"), fix)
    })
}

fn voters(standing: Standing) -> VotersAfter {
    VotersAfter {
        voters: standing.voters,
        tolerates: standing.spare().unwrap_or(0),
    }
}

/// A step and the members that vote after it.
pub(super) fn with_voters(standing: Standing, on: impl Into<String>, action: Action) -> Step {
    Step {
        on: on.into(),
        action,
        voters: Some(voters(standing)),
    }
}

/// The best leader after this one: it works, is not about to fail if that can be helped, and has come furthest.
fn successor<'v>(view: &'v ClusterView, shaky: &[MemberId]) -> Option<&'v MemberView> {
    let leader = view.leader().map(|leader| leader.info.id);
    let others = view
        .voters()
        .filter(|member| Some(member.info.id) != leader && member.is_healthy());
    others.max_by_key(|member| {
        let index = member.status.as_ref().map_or(0, |status| status.raft_index);
        (!shaky.contains(&member.info.id), index)
    })
}

/// Gives leadership away from a member that has it.
pub(super) fn lead_elsewhere(
    view: &ClusterView,
    leaving: &MemberView,
    shaky: &[MemberId],
) -> Option<Action> {
    let leads = view.leader()?.info.id == leaving.info.id;
    let next = successor(view, shaky)?;
    leads.then(|| {
        Action::MoveLeader(MoveLeader {
            to: next.info.id,
            name: next.info.display_name(),
            away_from: Some(leaving.info.id),
        })
    })
}

/// Leadership for a member, or for any other than the one that has it.
///
/// # Errors
/// A [`Refusal`] where that member can't lead.
pub fn move_leader(
    spec: &ClusterSpec,
    view: &ClusterView,
    who: Option<&str>,
    shaky: &[MemberId],
) -> Result<Plan, Refusal> {
    let standing = demand_quorum(view)?;
    let leader = view.leader().map(|leader| leader.info.id);
    let to = match who {
        Some(who) => {
            let member = find(spec, view, who)?;
            if member.info.is_learner || !member.is_healthy() {
                let why = member.complaint();
                let why = why.unwrap_or_else(|| "it does not vote".to_owned());
                let what = format!("{} can't lead: {why}", member.info.display_name());
                let fix = "name another, or none";
                return Err(Refusal::new("member-unhealthy", what, fix));
            }
            member
        }
        None => successor(view, shaky).ok_or_else(|| {
            let fix = "add members (etcdha member add), or start those that are down";
            Refusal::new("no-other-voter", "no other member can lead", fix)
        })?,
    };
    let is_so = leader == Some(to.info.id);
    let action = Action::MoveLeader(MoveLeader {
        to: to.info.id,
        name: to.info.display_name(),
        away_from: None,
    });
    let step = Step {
        on: "all".to_owned(),
        action,
        voters: Some(voters(standing)),
    };
    Ok(Plan {
        command: "member move-leader".into(),
        hosts_at_once: false,
        headline: format!("{} leads", to.info.display_name()),
        steps: if is_so { Vec::new() } else { vec![step] },
        checked: vec![format!(
            "{} of {} voting members work",
            standing.healthy, standing.voters
        )],
        notes: Vec::new(),
    })
}

/// Has a promotion end with the member among kubeadm's endpoints, as `member add` does. A killed run may have left only that.
pub fn tell_kubeadm(
    spec: &ClusterSpec,
    member: &MemberView,
    kubernetes: &KubernetesView,
    plan: &mut Plan,
) {
    let nodes = spec
        .staying_members()
        .filter(|node| is_listed_as(spec, node, member));
    let urls: Vec<_> = nodes.map(|node| spec.client_url(node)).collect();
    kubernetes.correct(spec, &[], &urls, plan, plan.steps.len());
}

/// What promoting a learner wants to know.
#[derive(Clone, Copy, Debug)]
pub struct Promotion {
    /// Most raft entries it may be behind.
    pub max_lag: u64,
    /// Longest wait for progress, in seconds.
    pub wait_seconds: u64,
    /// Accept two voting members.
    pub allow_two: bool,
}

/// A vote for a learner that somebody has added and left.
///
/// # Errors
/// A [`Refusal`] where it has not started, or the cluster would be worse off.
pub fn promote(
    spec: &ClusterSpec,
    view: &ClusterView,
    who: &str,
    wish: Promotion,
) -> Result<Plan, Refusal> {
    let standing = demand_quorum(view)?;
    let member = find(spec, view, who)?;
    let shown = member.info.display_name();
    let mut plan = Plan {
        command: "member promote".into(),
        hosts_at_once: false,
        headline: format!("give {shown} its vote"),
        steps: Vec::new(),
        checked: vec![format!(
            "{} of {} voting members work",
            standing.healthy, standing.voters
        )],
        notes: Vec::new(),
    };
    if !member.info.is_learner {
        return Ok(plan);
    }
    let (Some(peer_url), Some(client_url), true) = (
        member.info.peer_urls.first().cloned(),
        member.info.client_urls.first().cloned(),
        member.info.has_started(),
    ) else {
        let what = format!("learner {shown} has not started");
        let fix = "start its etcd; or take it back: etcdha member remove";
        return Err(Refusal::new("not-started", what, fix));
    };
    if view.judge(Shift::Joins, member, &[]).is_err() {
        let why = member.complaint().unwrap_or_default();
        let what = format!("the vote of {shown} would count, and it can't give it: {why}");
        return Err(Refusal::new("member-unhealthy", what, "start its etcd"));
    }
    let after = standing.with(true);
    if after.voters == 2 && !wish.allow_two {
        let what = "the cluster would have two voting members: both must live for any write";
        let fix = "add two members at once: etcdha member add NAME NAME (or --allow-two)";
        return Err(Refusal::new("two-voters", what, fix));
    }
    let name: NodeName = shown.parse().or_else(|_| who.parse()).map_err(|_| {
        let what = format!("{shown} is no name that etcdha can use");
        Refusal::new("unknown-member", what, "name it by its id")
    })?;
    let on = name.to_string();
    let target = JoinTarget {
        name,
        peer_url,
        client_url,
    };
    let mut push = |standing, on: &str, action| {
        plan.steps.push(Step {
            on: on.to_owned(),
            action,
            voters: Some(voters(standing)),
        });
    };
    let wait = Action::WaitCaughtUp(WaitCaughtUp {
        member: target.clone(),
        max_lag: wish.max_lag,
        deadline_seconds: wish.wait_seconds,
        settle_seconds: 0,
    });
    push(standing, &on, wait);
    let promote = Action::Promote(Promote {
        member: target,
        deadline_seconds: wish.wait_seconds,
    });
    push(after, &on, promote);
    if standing.healthy == standing.voters {
        let voters = after.voters;
        push(
            after,
            "all",
            Action::VerifyMembers(VerifyMembers { voters }),
        );
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::member_remove::tests::view;

    #[test]
    fn leadership_goes_to_a_cordoned_node_only_where_there_is_no_other() {
        let view = view(&[(1, true), (2, true), (3, true)]);
        let [two, three] = [1, 2].map(|place| view.members[place].info.id);
        let next = |shaky: &[MemberId]| successor(&view, shaky).map(|member| member.info.id);
        assert_eq!(next(&[two]), Some(three));
        assert_eq!(next(&[three]), Some(two));
        assert!(next(&[two, three]).is_some());
    }
}
