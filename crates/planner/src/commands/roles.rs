//! Plans `member move-leader` and `member promote`.

use etcdha_inventory::Inventory;
use etcdha_inventory::matching::{MatchBy, is_listed_as};
use etcdha_model::etcd::{ClusterView, EntryFlaw, MemberView, MembershipChange, QuorumStatus};
use etcdha_model::{ClusterSpec, NodeName, Refusal, RefusalId, advice};
use etcdha_steps::{
    Action, JoinTarget, MoveLeader, Plan, Promote, Step, Target, VerifyMembers, WaitCaughtUp,
};

use crate::guards::agreement::{ensure_lists_agree, flaw_refusal};
use crate::guards::health::require_quorum;
use crate::guards::known::require_cluster;
use crate::guards::next_start::ensure_no_lint_errors;
use crate::kubeadm_config::update_endpoints;
use crate::leadership::{successor, voters, working_voters};
use crate::request::{Request, WorkflowRequest};
use crate::{Options, PromoteRequest};

/// Finds a listed member by its node's name in the cluster file (through the peer URL), or by its
/// etcd name or ID.
pub fn listed<'v>(spec: &ClusterSpec, view: &'v ClusterView, who: &str) -> Option<&'v MemberView> {
    let mut nodes = spec.etcd_members();
    let node = nodes.find(|node| node.name.as_str() == who);
    let mut members = view.members.iter();
    match node {
        Some(node) => MatchBy::PeerUrl.find(spec, node, members),
        None => members.find(|member| {
            (member.info.name == who && !member.is_leftover()) || member.info.id.to_string() == who
        }),
    }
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

/// Plans moving leadership to `who`, or by default to any other voter. Returns its name, too.
///
/// # Errors
/// A [`Refusal`] if that member can't lead.
pub fn move_leader(inventory: &Inventory, who: Option<&str>) -> Result<(Plan, String), Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    let at_risk = &inventory.kubernetes.at_risk(spec, view);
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
            let fix = advice!(
                "add members ({}), or start those that are down",
                Request::add(Vec::new())
            );
            Refusal::new(RefusalId::NoOtherVoter, "no other member can lead", fix)
        })?,
    };
    let is_leader_already = leader == Some(to.info.id);
    tracing::info!(
        to = to.info.display_name(),
        is_named = who.is_some(),
        is_leader_already,
        "chose the next leader"
    );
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
        checked: vec![working_voters(quorum_status)],
        ..Plan::default()
    };
    Ok((plan, to.info.display_name()))
}

/// Plans the promotion of a learner that was added but never promoted.
///
/// # Errors
/// A [`Refusal`] if it has not started, or the cluster would be worse off.
pub fn promote(
    inventory: &Inventory,
    request: &PromoteRequest,
    options: &Options,
) -> Result<Plan, Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    let mut plan = promotion(spec, view, request, options)?;
    if !plan.is_empty() {
        ensure_no_lint_errors(&inventory.member_configs(), &request.ignore_lint)?;
    }
    // The member goes into kubeadm's endpoints at the end, as with `member add`. After a killed
    // run, this may be the only step left.
    let member = find(spec, view, &request.who)?;
    let nodes = spec
        .staying_members()
        .filter(|node| is_listed_as(spec, node, member));
    let urls: Vec<_> = nodes.map(|node| spec.client_url(node)).collect();
    let end = plan.steps.len();
    update_endpoints(&inventory.kubernetes, spec, &[], &urls, &mut plan, end);
    Ok(plan)
}

/// etcd promotes only whom it lists as a learner. If that member votes already, this corrects the list.
fn ensure_list_is_right(view: &ClusterView, learner: &MemberView) -> Result<(), Refusal> {
    ensure_lists_agree(view, |_| false)?;
    let refusal =
        flaw_refusal(learner).filter(|_| learner.evidence.flaw != Some(EntryFlaw::HasVote));
    refusal.map_or(Ok(()), Err)
}

fn promotion(
    spec: &ClusterSpec,
    view: &ClusterView,
    request: &PromoteRequest,
    options: &Options,
) -> Result<Plan, Refusal> {
    let who = request.who.as_str();
    let quorum_status = require_quorum(view)?;
    let member = find(spec, view, who)?;
    let display_name = member.info.display_name();
    let mut plan = Plan {
        command: "member promote".into(),
        headline: format!("give {display_name} its vote"),
        checked: vec![working_voters(quorum_status)],
        ..Plan::default()
    };
    log_promotion(member, quorum_status);
    if !member.info.is_learner {
        return Ok(plan);
    }
    ensure_list_is_right(view, member)?;
    let (Some(peer_url), Some(client_url), true) = (
        member.info.peer_urls.first().cloned(),
        member.info.client_urls.first().cloned(),
        member.info.has_started(),
    ) else {
        let what = format!("learner {display_name} has not started");
        let fix = advice!(
            "start its etcd; or remove it: {}",
            Request::remove(&display_name)
        );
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
    if after.voters == 2 && !request.allow_two {
        return Err(two_voters());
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
        max_lag: request.max_lag,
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

fn log_promotion(member: &MemberView, quorum_status: QuorumStatus) {
    tracing::info!(
        member = member.info.display_name(),
        is_learner = member.info.is_learner,
        has_started = member.info.has_started(),
        voters = quorum_status.voters,
        healthy = quorum_status.healthy,
        "only a learner that has started can get its vote"
    );
}

fn two_voters() -> Refusal {
    let what = "the cluster would have two voting members: both must be up for any write";
    let fix = advice!(
        "add two members at once: {} (or --allow-two)",
        WorkflowRequest::AddTwoMembers
    );
    Refusal::new(RefusalId::TwoVoters, what, fix)
}
