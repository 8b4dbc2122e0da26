//! The order of the steps of a move.

use etcdha_inventory::RestartedBy;
use etcdha_inventory::matching::MatchBy;
use etcdha_model::etcd::MemberView;
use etcdha_model::{MemberSpec, Refusal, RefusalId, Role, UPDATE_PROMOTES, advice};
use etcdha_steps::{
    Action, FileExpectation, MakeLeaves, Plan, Target, UpdateMember, VerifyMembers, WaitPublished,
};

use super::{Facts, former_urls, no_ca};
use crate::Planning;
use crate::guards::health::ensure_no_alarm;
use crate::guards::next_start::{FORCE_RULE, ensure_no_lint_errors};
use crate::guards::releases::{fault_of, require_supported};
use crate::issuing::ca_fallback_note;
use crate::kubeadm_config::update_endpoints;
use crate::leadership::with_voters;
use crate::request::{RepointRequest, Request, UpdateRequest};
use crate::rolling::{ApiPause, Policy, Restart, Rolling, Situation, member_unhealthy};

pub(crate) fn plan(
    request: &Planning<UpdateRequest>,
    member: &MemberSpec,
    facts: &Facts,
) -> Result<Plan, Refusal> {
    let listed = check(member, facts)?;
    let quorum_status = facts.view.quorum_status();
    let spec = &request.spec;
    let on = member.name.as_str();
    let mut plan = Plan {
        command: super::COMMAND.into(),
        headline: format!("move {on} of cluster {} to {}", spec.name, member.address),
        steps: Vec::new(),
        checked: vec![format!(
            "{} of {} voting members work",
            quorum_status.healthy, quorum_status.voters
        )],
        notes: Vec::new(),
        ..Plan::default()
    };
    let step = |on: Target, action| with_voters(quorum_status, on, action);
    if !facts.moving.certificates.is_empty() {
        if let Some(why) = &facts.moving.no_ca {
            return Err(no_ca(member, why));
        }
        let leaves = facts.moving.certificates.clone();
        plan.steps
            .push(step(on.into(), Action::MakeLeaves(MakeLeaves { leaves })));
        plan.notes
            .extend(facts.moving.ca_fallback_node.as_ref().map(ca_fallback_note));
    }
    if let Some(leaf) = &facts.moving.apiserver_certificate {
        let leaves = vec![leaf.clone()];
        plan.steps
            .push(step(on.into(), Action::MakeLeaves(MakeLeaves { leaves })));
    }
    restart(request, member, facts, listed, &mut plan)?;
    if let Some(update) = update(request, member, facts, listed) {
        plan.steps.push(step(Target::Cluster, update));
        if member.roles.contains(&Role::ControlPlane) && !member.extra_addresses.is_empty() {
            plan.notes.push(format!(
                "Leave the old address on {on}: its kube-apiserver and kubelet still use it."
            ));
        }
    }
    let last = plan
        .steps
        .iter()
        .rfind(|step| !matches!(step.action, Action::SetDrained(_)));
    if last.is_some_and(|step| !matches!(step.action, Action::VerifyMembers(_))) {
        let voters = quorum_status.voters;
        plan.steps.push(step(
            Target::Cluster,
            Action::VerifyMembers(VerifyMembers::of(voters)),
        ));
    }
    let repointing = facts.repointing.clone()?;
    let repointed = repointing.steps.into_iter();
    plan.steps
        .extend(repointed.map(|planned| step(planned.on, planned.action)));
    plan.checked.extend(repointing.checked);
    plan.notes.extend(repointing.notes);
    let gone = former_urls(spec, member);
    let end = plan.steps.len();
    update_endpoints(
        &facts.surroundings.kubernetes,
        spec,
        &gone,
        &[spec.client_url(member)],
        &mut plan,
        end,
    );
    let file = request.declaration.clone();
    plan.steps
        .extend(file.map(|file| step(Target::Operator, Action::WriteFile(file))));
    if !plan.is_empty() {
        ensure_no_lint_errors(&facts.configs, &request.ignore_lint)?;
    }
    Ok(plan)
}

/// Adds the steps that restart the member with its new addresses, if it needs that.
fn restart(
    request: &Planning<UpdateRequest>,
    member: &MemberSpec,
    facts: &Facts,
    listed: &MemberView,
    plan: &mut Plan,
) -> Result<(), Refusal> {
    let name = &member.name;
    let files = facts.moving.restart.as_ref().map_err(|why| {
        let what = format!("the etcd of {name} can't be changed: {why}");
        let fix = "let it listen at the new address as well (--listen-client-urls, \
                   --listen-peer-urls) and advertise that, restart it, then: etcdctl member update";
        Refusal::new(RefusalId::UpdateByHand, what, fix)
    })?;
    let client_url = request.spec.client_url(member);
    let is_written = files.file.expect == FileExpectation::of_text(&files.file.contents);
    let is_published = listed.info.client_urls.contains(&client_url);
    let wait = Action::WaitPublished(WaitPublished {
        id: listed.info.id,
        name: name.to_string(),
        client_url,
        gone: files.dropped_urls.first().cloned(),
        flag: None,
        deadline_seconds: request.wait_seconds,
    });
    tracing::info!(
        member = %name,
        is_written,
        is_published,
        restarted_by = ?files.restarted_by,
        "the member restarts, unless its file has the new address and is in effect"
    );
    // After a killed run the kubelet picks up the new file by itself, but systemd does not.
    if is_written && (is_published || files.restarted_by == RestartedBy::Kubelet) {
        if !is_published {
            let quorum_status = facts.view.quorum_status();
            plan.steps.push(with_voters(quorum_status, name, wait));
        }
        plan.steps.extend(facts.surroundings.leftover_drains());
        return Ok(());
    }
    check_addresses(request, facts)?;
    let policy = Policy {
        allow_quorum_risk: request.allow_quorum_risk,
        is_reviewed: false,
        // If the new address does not work, the member stays down until the rollback.
        needs_spare_member: true,
        accepts_force_flag: request.ignore_lint.iter().any(|rule| rule == FORCE_RULE),
        api_pause: ApiPause::Announce,
        is_upgrade: false,
    };
    let situation = Situation::new(&request.spec, &facts.view, &facts.surroundings);
    let mut rolling = Rolling::new(situation, policy)?;
    rolling.restart(Restart {
        restarted_by: files.restarted_by.clone(),
        proofs: vec![wait],
        ..Restart::new(name, listed, &files.setup, files.file.clone())
    })?;
    plan.steps.append(&mut rolling.plan.steps);
    plan.notes.append(&mut rolling.plan.notes);
    Ok(())
}

fn check_addresses(request: &Planning<UpdateRequest>, facts: &Facts) -> Result<(), Refusal> {
    let name = request.name.as_str();
    if let Some(why) = &facts.moving.address_error {
        let what = format!("nothing answers at the new address of {name}: {why}");
        return Err(Refusal::new(
            RefusalId::HostUnreachable,
            what,
            "give the host that address first, beside the old one",
        ));
    }
    if let Some(node) = facts.moving.stranded.first() {
        let what =
            format!("the apiserver of {node} uses an address of {name} that would be dropped");
        return Err(Refusal::new(
            RefusalId::AddressInUse,
            what,
            advice!("first: {}", RepointRequest::default()),
        ));
    }
    Ok(())
}

/// The step that updates the peer URL in the member list, or `None` if it is up to date.
fn update(
    request: &Planning<UpdateRequest>,
    member: &MemberSpec,
    facts: &Facts,
    listed: &MemberView,
) -> Option<Action> {
    let spec = &request.spec;
    let after = spec.peer_url(member);
    if listed.info.peer_urls == [after.clone()] {
        return None;
    }
    let others = spec.etcd_members().filter(|other| {
        let entry = MatchBy::PeerUrl.find(spec, other, &facts.view.members);
        other.name != member.name && entry.is_some()
    });
    Some(Action::UpdateMember(UpdateMember {
        id: listed.info.id,
        name: member.name.to_string(),
        before: listed.info.peer_urls.first()?.clone(),
        after,
        deadline_seconds: None,
        others: others.map(|other| other.name.to_string()).collect(),
    }))
}

/// Checks that the member can move and that all others are healthy. Returns its list entry.
fn check<'o>(member: &MemberSpec, facts: &'o Facts) -> Result<&'o MemberView, Refusal> {
    let name = &member.name;
    let Some(listed) = &facts.listed else {
        let what = format!("no member is at an address of {name}");
        let fix = "keep its old address in the cluster file until this is done: extraAddresses";
        return Err(Refusal::new(RefusalId::UnknownMember, what, fix));
    };
    if listed.info.is_learner {
        let what = match fault_of(&facts.view, UPDATE_PROMOTES) {
            Some(fault) => format!("{name} is a learner, and {fault}"),
            None => format!("{name} is a learner, so its addition is not finished"),
        };
        return Err(Refusal::new(
            RefusalId::MemberIsLearner,
            what,
            advice!("{} first", Request::promote(name)),
        ));
    }
    require_supported(&facts.view)?;
    ensure_no_alarm(&facts.view)?;
    // Its own health doesn't matter: an earlier run may have restarted it a moment ago.
    let members = facts.view.members.iter();
    let mut others = members.filter(|other| other.info.id != listed.info.id);
    if let Some(down) = others.find(|other| !other.is_healthy()) {
        return Err(member_unhealthy(&down.info.display_name(), down, false));
    }
    Ok(listed)
}
