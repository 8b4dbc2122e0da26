//! The order of steps. Pure: facts in, plan or refusal out.

use crate::cluster::{Danger, MemberView, Shift};
use crate::model::{MemberSpec, Role, UPDATE_PROMOTES};
use crate::ops::host_certificates::PairState;
use crate::ops::issuing::{LeafPlace, leaf_issue};
use crate::ops::member_ca::borrowed;
use crate::ops::member_health::demand_no_alarm;
use crate::ops::member_roles::{lead_elsewhere, with_voters};
use crate::ops::node_files::OPERATOR;
use crate::ops::release_notes::fault_of;
use crate::ops::{Refusal, apiserver_repoint};
use crate::plan::{
    Action, FileExpectation, MakeLeaves, Plan, RestartMember, StartService, UpdateMember,
    VerifyMembers, WaitPublished,
};

use super::observe::former_urls;
use super::{MemberUpdateRequest, Observed};

/// Plans what differs from the cluster file, or refuses it.
///
/// # Errors
/// A [`Refusal`]: `unknown-member`, `member-is-learner`, `alarm-raised`, `member-unhealthy`, `quorum-at-risk`, `node-about-to-fail`, `update-by-hand`,
/// `address-in-use`, `host-unreachable`, `ca-unusable`, `template-unusable`, or one of `apiserver repoint`.
pub fn plan(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    observed: &Observed,
) -> Result<Plan, Refusal> {
    let listed = check(member, observed)?;
    let standing = observed.view.standing();
    let (spec, on) = (&request.spec, member.name.as_str());
    let mut plan = Plan {
        command: "member update".into(),
        hosts_at_once: false,
        headline: format!("move {on} of cluster {} to {}", spec.name, member.address),
        steps: Vec::new(),
        checked: vec![format!(
            "{} of {} voting members work",
            standing.healthy, standing.voters
        )],
        notes: Vec::new(),
    };
    let step = |on: &str, action| with_voters(standing, on, action);
    if let Some(leaves) = leaves(request, member, observed)? {
        plan.steps.push(step(on, leaves));
        plan.notes.extend(observed.ca_lender.as_ref().map(borrowed));
    }
    if let Some(leaf) = &observed.apiserver_certificate {
        let leaves = vec![leaf.clone()];
        plan.steps
            .push(step(on, Action::MakeLeaves(MakeLeaves { leaves })));
    }
    restart(request, member, observed, listed, &mut plan)?;
    if let Some(update) = update(request, member, observed, listed) {
        plan.steps.push(step("all", update));
        if member.roles.contains(&Role::ControlPlane) {
            plan.notes.push(format!(
                "Leave the old address on {on}: its kube-apiserver and kubelet still use it."
            ));
        }
    }
    if !plan.is_empty() {
        let voters = standing.voters;
        plan.steps
            .push(step("all", Action::VerifyMembers(VerifyMembers { voters })));
    }
    if let Some((request, seen)) = &observed.apiservers {
        let repoint = apiserver_repoint::plan(request, seen)?;
        plan.steps
            .extend(repoint.steps.into_iter().map(|it| step(&it.on, it.action)));
        plan.checked.extend(repoint.checked);
        plan.notes.extend(repoint.notes);
    }
    let (gone, end) = (former_urls(spec, member), plan.steps.len());
    observed
        .kubernetes
        .correct(spec, &gone, &[spec.client_url(member)], &mut plan, end);
    let file = request.declaration.clone();
    plan.steps
        .extend(file.map(|file| step(OPERATOR, Action::WriteFile(file))));
    Ok(plan)
}

/// Has the member serve at its addresses.
fn restart(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    observed: &Observed,
    listed: &MemberView,
    plan: &mut Plan,
) -> Result<(), Refusal> {
    let (view, on) = (&observed.view, member.name.as_str());
    let restart = observed.restart.as_ref().map_err(|why| {
        let what = format!("the etcd of {on} can't be changed: {why}");
        let fix = "let it listen at the new address as well (--listen-client-urls, --listen-peer-urls) and advertise that, \
                   restart it, then: etcdctl member update";
        Refusal::new("update-by-hand", what, fix)
    })?;
    let client_url = request.spec.client_url(member);
    let is_written = restart.file.expect == FileExpectation::of(restart.file.contents.as_bytes());
    if is_written && listed.info.client_urls.contains(&client_url) {
        return Ok(());
    }
    let standing = view.standing();
    // After a killed run the kubelet finds the new file by itself, and systemd does not.
    if !is_written || restart.unit.is_some() {
        addresses_fit(request, observed)?;
        let shaky = observed.kubernetes.shaky(&request.spec, view);
        if let Err(danger) = view.judge(Shift::Restarts, listed, &shaky) {
            let refusal = at_risk(observed, on, danger);
            if !request.allow_quorum_risk {
                return Err(refusal);
            }
            plan.notes.push(format!("Accepted risk: {}.", refusal.what));
        }
        let away = standing.without(listed.is_healthy()).with(false);
        plan.steps.extend(
            lead_elsewhere(view, listed, &shaky).map(|it| with_voters(standing, "all", it)),
        );
        let action = Action::RestartMember(Box::new(RestartMember {
            id: listed.info.id,
            file: restart.file.clone(),
            unit: restart
                .unit
                .clone()
                .and_then(|(unit, is_managed)| is_managed.then_some(unit)),
            spare: away.spare().unwrap_or(0),
            pauses_writes: standing.voters < 3,
        }));
        plan.steps.push(with_voters(away, on, action));
        if let Some((unit, false)) = &restart.unit {
            let commands = vec![format!("systemctl restart {unit}")];
            plan.steps.push(with_voters(
                away,
                on,
                Action::StartService(StartService { commands }),
            ));
        }
    }
    let wait = WaitPublished {
        id: listed.info.id,
        name: on.to_owned(),
        client_url,
        gone: restart.silenced.first().cloned(),
        deadline_seconds: request.wait_seconds,
    };
    plan.steps
        .push(with_voters(standing, on, Action::WaitPublished(wait)));
    Ok(())
}

fn addresses_fit(request: &MemberUpdateRequest, observed: &Observed) -> Result<(), Refusal> {
    let name = request.name.as_str();
    if let Some(why) = &observed.address_is_silent {
        let what = format!("nothing answers at the new address of {name}: {why}");
        return Err(Refusal::new(
            "host-unreachable",
            what,
            "give the host that address first, beside the old one",
        ));
    }
    if let Some(node) = observed.stranded.first() {
        let what = format!("the apiserver of {node} uses an address of {name} that is to go");
        return Err(Refusal::new(
            "address-in-use",
            what,
            "first: etcdha apiserver repoint",
        ));
    }
    Ok(())
}

/// All other members work by now: they are too few, or about to fail.
fn at_risk(observed: &Observed, name: &str, danger: Danger) -> Refusal {
    let what = match danger {
        Danger::AboutToFail => return observed.kubernetes.about_to_fail(name),
        Danger::NoneMayFail => {
            format!("if another member fails while {name} restarts, writes stop until one is back")
        }
        _ => format!("writes stop while {name} restarts, because fewer than three members vote"),
    };
    let fix = "accept that for the time of a restart with --allow-quorum-risk, or grow to five members first";
    Refusal::new("quorum-at-risk", what, fix)
}

/// The new peer URL in the member list; none where it is there.
fn update(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    observed: &Observed,
    listed: &MemberView,
) -> Option<Action> {
    let spec = &request.spec;
    let after = spec.peer_url(member);
    if listed.info.peer_urls == [after.clone()] {
        return None;
    }
    let others = spec.etcd_members().filter(|other| {
        let url = spec.peer_url(other);
        let mut members = observed.view.members.iter();
        other.name != member.name && members.any(|known| known.info.peer_urls.contains(&url))
    });
    Some(Action::UpdateMember(UpdateMember {
        id: listed.info.id,
        name: member.name.to_string(),
        before: listed.info.peer_urls.first()?.clone(),
        after,
        others: others.map(|other| other.name.to_string()).collect(),
    }))
}

/// The member that is to move, and that can while all others work.
fn check<'o>(member: &MemberSpec, observed: &'o Observed) -> Result<&'o MemberView, Refusal> {
    let name = &member.name;
    let Some(listed) = &observed.listed else {
        let what = format!("no member is at an address of {name}");
        let fix = "keep its old address in the cluster file until this is done: extraAddresses";
        return Err(Refusal::new("unknown-member", what, fix));
    };
    if listed.info.is_learner {
        let what = match fault_of(&observed.view, UPDATE_PROMOTES) {
            Some(fault) => format!("{name} is a learner, and {fault}"),
            None => format!("{name} is a learner, so its addition is not finished"),
        };
        return Err(Refusal::new(
            "member-is-learner",
            what,
            "etcdha member promote first",
        ));
    }
    demand_no_alarm(&observed.view)?;
    // Whether it works itself is no matter: an earlier run may have restarted it a moment ago.
    let members = observed.view.members.iter();
    let mut others = members.filter(|other| other.info.id != listed.info.id);
    let ill = others.find_map(|other| Some((other.info.display_name(), other.complaint()?)));
    if let Some((ill, why)) = ill {
        let what = format!("{ill} is not well ({why}), and {name} has to restart");
        let fix = "repair it first; with another member down, writes would stop";
        return Err(Refusal::new("member-unhealthy", what, fix));
    }
    Ok(listed)
}

fn leaves(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    observed: &Observed,
) -> Result<Option<Action>, Refusal> {
    let mut leaves = Vec::new();
    for (kind, state) in &observed.certificates {
        if *state == PairState::Valid {
            continue;
        }
        if let Some(why) = &observed.no_ca {
            let what = format!("{} needs a certificate for its address: {why}", member.name);
            return Err(Refusal::new(
                "ca-unusable",
                what,
                "name the CA's files: pki.ca",
            ));
        }
        let place = LeafPlace {
            on: member.name.as_str(),
            directory: &request.spec.pki.host_dir,
            replace: *state != PairState::Missing,
        };
        let leaf = leaf_issue(&request.spec, &observed.templates, member, *kind, place);
        leaves.push(leaf.map_err(|error| {
            let fix = "correct the template or the cluster file";
            Refusal::new("template-unusable", error.to_string(), fix)
        })?);
    }
    Ok((!leaves.is_empty()).then_some(Action::MakeLeaves(MakeLeaves { leaves })))
}
