//! The order of the steps of a removal.

use etcdha_inventory::InstalledMember;
use etcdha_model::etcd::{MemberView, QuorumStatus};
use etcdha_model::{MemberId, PeerUrl};
use etcdha_steps::{
    Action, Plan, RemoveMember, RetireMember, Step, StopService, Supervisor, Target, VerifyMembers,
};

use super::facts::{Facts, Host};
use super::preflight::{name_of, quorum_status_after};
use crate::Planning;
use crate::commands::departure;
use crate::kubeadm_config::update_endpoints;
use crate::leadership::{move_leader_away, with_voters, working_voters};
use crate::request::{RemoveRequest, Request};

/// Plans a removal that has passed its checks. `repointing` takes the apiservers off the member.
pub(super) fn plan(request: &Planning<RemoveRequest>, facts: &Facts, repointing: Plan) -> Plan {
    let before = facts.view.quorum_status();
    let after = quorum_status_after(facts);
    let name = name_of(request, facts);
    let mut steps = Vec::new();
    let mut checked = vec![working_voters(before)];
    let mut notes = Vec::new();
    let serves_second_cluster = facts.serves_second_cluster(&request.spec);
    log_decision(&name, facts, serves_second_cluster, &repointing);
    if serves_second_cluster {
        host_steps(request, facts, before, &mut steps);
        notes.push(second_cluster_note(&name, !steps.is_empty()));
    }
    if !repointing.is_empty() {
        let repointed = repointing.steps.into_iter();
        steps.extend(repointed.map(|step| with_voters(before, step.on, step.action)));
        checked.extend(repointing.checked);
        notes.extend(repointing.notes);
    }
    let repointed = steps.len();
    if let Some(member) = &facts.listed {
        let at_risk = facts.kubernetes.at_risk(&request.spec, &facts.view);
        if let Some(leader) = move_leader_away(&facts.view, member, &at_risk) {
            steps.push(with_voters(before, Target::Cluster, leader));
        }
        let remove = RemoveMember {
            id: member.info.id,
            name: name.clone(),
            is_leftover: member.is_leftover(),
            spare: after.fault_tolerance().unwrap_or(0),
        };
        steps.push(with_voters(
            after,
            Target::Cluster,
            Action::RemoveMember(remove),
        ));
    }
    if !serves_second_cluster {
        host_steps(request, facts, after, &mut steps);
    }
    let leaving = facts.listed.as_ref().map(|member| member.info.id);
    let mut members = facts.view.members.iter();
    let are_healthy = members.all(|member| member.is_healthy() || Some(member.info.id) == leaving);
    if are_healthy && !steps.is_empty() {
        let voters = after.voters;
        let verify = Action::VerifyMembers(VerifyMembers::of(voters));
        steps.push(with_voters(after, Target::Cluster, verify));
    }
    if let Some((node, host)) = facts.node.as_ref().zip(facts.to_wipe.as_ref()) {
        let actions = departure::actions(host).into_iter();
        steps.extend(actions.map(|action| with_voters(after, &node.name, action)));
    }
    if !steps.is_empty() {
        notes.extend(follow_up_notes(request, facts, &name));
    }
    let cluster = &request.spec.name;
    let mut plan = Plan {
        command: super::COMMAND.into(),
        headline: match facts.listed {
            Some(_) => format!("remove {name} from cluster {cluster}"),
            None => format!("clean up {name}, which has left cluster {cluster}"),
        },
        steps,
        checked,
        notes,
        ..Plan::default()
    };
    let gone = facts.client_urls(&request.spec);
    update_endpoints(
        &facts.kubernetes,
        &request.spec,
        &gone,
        &[],
        &mut plan,
        repointed,
    );
    plan
}

fn log_decision(name: &str, facts: &Facts, serves_second_cluster: bool, repointing: &Plan) {
    let after = quorum_status_after(facts);
    tracing::info!(
        member = name,
        is_listed = facts.listed.is_some(),
        is_host_reached = matches!(facts.host, Host::Found(_)),
        serves_second_cluster,
        repoints_apiservers = !repointing.is_empty(),
        voters_after = after.voters,
        healthy_after = after.healthy,
        "planning the removal"
    );
}

fn second_cluster_note(name: &str, is_stopped: bool) -> String {
    if is_stopped {
        format!(
            "{name} serves a second cluster, so it is stopped first. What was written there is \
             not in this cluster; it stays in the data that is set aside."
        )
    } else {
        format!("{name} serves a second cluster, and etcdha can't stop it: do that now.")
    }
}

/// Adds the steps that stop the member and set its files aside, if its host has any.
fn host_steps(
    request: &Planning<RemoveRequest>,
    facts: &Facts,
    after: QuorumStatus,
    steps: &mut Vec<Step>,
) {
    let (Some(node), Host::Found(host)) = (&facts.node, &facts.host) else {
        return;
    };
    let Some(id) = member_on_host(facts, host) else {
        return;
    };
    let on = node.name.as_str();
    if let Some(unit) = &host.unmanaged_unit {
        let stop = StopService {
            commands: vec![format!("systemctl disable --now {unit}")],
        };
        steps.push(with_voters(after, on, Action::StopService(stop)));
    }
    // Data that was bootstrapped on an empty disk has different IDs than the member.
    let (id, cluster_id) = host.data_identity.unwrap_or((id, facts.view.cluster_id));
    let retire = RetireMember {
        id,
        cluster_id,
        peer_url: peer_url(request, facts),
        starter: host.supervisor.clone(),
        data_dir: host.data_dir.clone(),
        wal_dir: host.wal_dir.clone(),
        deadline_seconds: request.wait_seconds,
    };
    steps.push(with_voters(after, on, Action::RetireMember(retire)));
}

/// The member whose files are on the host, or `None` if there is nothing to stop or set aside.
fn member_on_host(facts: &Facts, host: &InstalledMember) -> Option<MemberId> {
    let listed = facts.listed.as_ref().map(|member| member.info.id);
    let data_member = host.data_identity.map(|(member, _)| member);
    let has_supervisor = match host.supervisor {
        Supervisor::Manifest { .. } => true,
        // A unit is never deleted, so it only counts while the member is still listed.
        Supervisor::Unit { .. } => listed.is_some(),
        Supervisor::Nothing => listed.is_some() && host.unmanaged_unit.is_some(),
    };
    let has_files = has_supervisor || host.has_data || data_member.is_some();
    has_files.then_some(listed.or(data_member).unwrap_or(MemberId(0)))
}

fn peer_url(request: &Planning<RemoveRequest>, facts: &Facts) -> PeerUrl {
    let declared = facts.node.as_ref();
    let declared = declared.map(|node| request.spec.peer_url(node));
    let mut listed = facts
        .listed
        .iter()
        .flat_map(|listed| &listed.info.peer_urls);
    let is_listed = |url: &PeerUrl| {
        facts
            .listed
            .as_ref()
            .is_none_or(|listed| listed.info.peer_urls.contains(url))
    };
    declared
        .clone()
        .filter(is_listed)
        .or_else(|| listed.next().cloned())
        .or(declared)
        .unwrap_or_else(|| unreachable!("a host is known by its node"))
}

/// Says what the member's host keeps, if it leaves the cluster and can't be reached.
pub(super) fn still_held(request: &Planning<RemoveRequest>, facts: &Facts) -> Option<String> {
    let is_due = matches!(facts.host, Host::Unreachable(_)) && !request.rejoins;
    let node = facts
        .node
        .as_ref()
        .filter(|_| is_due && facts.is_last_use_of_host(&request.spec))?;
    Some(departure::still_held(&request.spec, node))
}

/// Notes on what the operator still has to do.
fn follow_up_notes(request: &Planning<RemoveRequest>, facts: &Facts, name: &str) -> Vec<String> {
    let mut notes = Vec::new();
    if let Host::Unreachable(why) = &facts.host {
        notes.push(format!("Its host is left as it is ({why})."));
        notes.push(still_held(request, facts).unwrap_or_else(|| {
            format!(
                "Once {name} is back, {} stops its etcd and sets manifest and data aside.",
                Request::clean(name)
            )
        }));
    }
    if let Some((node, host)) = facts.node.as_ref().zip(facts.to_wipe.as_ref()) {
        notes.extend(departure::kept_keys(&node.name, host));
    }
    if facts.listed.as_ref().is_some_and(MemberView::is_leftover) {
        notes.push("The entry has no process, so no host is changed.".to_owned());
    } else if let (Host::Unknown, false) = (&facts.host, request.rejoins) {
        notes.push(format!(
            "No node of the cluster file has the address of {name}, so its host is left as it is: \
             stop its etcd there, and move its manifest and data away."
        ));
    }
    if facts.holds_ca_key && !request.rejoins && facts.to_wipe.is_none() {
        notes.push(format!(
            "The CA's key is on {name}. Before you give that host up, point pki.ca at a copy."
        ));
    }
    notes
}
