//! The order of steps. Pure: facts in, plan or refusal out.

use etcdha_clients::etcd::QuorumStatus;
use etcdha_model::{MemberId, PeerUrl};
use etcdha_plan::{
    Action, Plan, RemoveMember, RetireMember, Step, StopService, Supervisor, Target, VerifyMembers,
};
use etcdha_planner::kubeadm_config::update_endpoints;
use etcdha_planner::leadership::{move_leader_away, with_voters, working_voters};

use super::MemberRemoveRequest;
use super::observe::{Host, Observed, ObservedHost};
use super::preflight::{self, name_of, quorum_status_after};
use crate::Refusal;

/// Plans the removal, or refuses it.
///
/// # Errors
/// A [`Refusal`] where the cluster could lose its quorum, or an apiserver would have no etcd.
pub(crate) fn plan(request: &MemberRemoveRequest, observed: &Observed) -> Result<Plan, Refusal> {
    preflight::check(request, observed)?;
    let repoint = observed.plan_repoint()?;
    let (before, after) = (observed.view.quorum_status(), quorum_status_after(observed));
    let name = name_of(request, observed);
    let mut steps = Vec::new();
    let mut checked = vec![working_voters(before)];
    let mut notes = Vec::new();
    let serves_second_cluster = observed.serves_second_cluster(&request.spec);
    if serves_second_cluster {
        host_steps(request, observed, before, &mut steps);
        notes.push(if steps.is_empty() {
            format!("{name} serves a second cluster, and etcdha can't stop it: do that now.")
        } else {
            format!(
                "{name} serves a second cluster, so it is stopped first. What was written there is \
                 not in this cluster; it stays in the data that is set aside."
            )
        });
    }
    if let Some(repoint) = repoint.filter(|plan| !plan.is_empty()) {
        let repointed = repoint.steps.into_iter();
        steps.extend(repointed.map(|step| with_voters(before, step.on, step.action)));
        checked.extend(repoint.checked);
        notes.extend(repoint.notes);
    }
    let repointed = steps.len();
    if let Some(member) = &observed.listed {
        let at_risk = observed.kubernetes.at_risk(&request.spec, &observed.view);
        if let Some(leader) = move_leader_away(&observed.view, member, &at_risk) {
            steps.push(with_voters(before, Target::Cluster, leader));
        }
        let remove = RemoveMember {
            id: member.info.id,
            name: name.clone(),
            spare: after.fault_tolerance().unwrap_or(0),
        };
        steps.push(with_voters(
            after,
            Target::Cluster,
            Action::RemoveMember(remove),
        ));
    }
    if !serves_second_cluster {
        host_steps(request, observed, after, &mut steps);
    }
    let leaving = observed.listed.as_ref().map(|member| member.info.id);
    let mut members = observed.view.members.iter();
    let are_healthy = members.all(|member| member.is_healthy() || Some(member.info.id) == leaving);
    if are_healthy && !steps.is_empty() {
        let voters = after.voters;
        let verify = Action::VerifyMembers(VerifyMembers::of(voters));
        steps.push(with_voters(after, Target::Cluster, verify));
    }
    if !steps.is_empty() {
        notes.extend(follow_up_notes(request, observed, &name));
    }
    let cluster = &request.spec.name;
    let mut plan = Plan {
        command: super::COMMAND.into(),
        headline: match observed.listed {
            Some(_) => format!("remove {name} from cluster {cluster}"),
            None => format!("clean up {name}, which has left cluster {cluster}"),
        },
        steps,
        checked,
        notes,
        ..Plan::default()
    };
    let gone = observed.client_urls(&request.spec);
    update_endpoints(
        &observed.kubernetes,
        &request.spec,
        &gone,
        &[],
        &mut plan,
        repointed,
    );
    Ok(plan)
}

/// Adds the steps that stop the member and set its files aside, if its host has any.
fn host_steps(
    request: &MemberRemoveRequest,
    observed: &Observed,
    after: QuorumStatus,
    steps: &mut Vec<Step>,
) {
    let (Some(node), Host::Found(host)) = (&observed.node, &observed.host) else {
        return;
    };
    let Some(id) = member_on_host(observed, host) else {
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
    let (id, cluster_id) = host.data_identity.unwrap_or((id, observed.view.cluster_id));
    let retire = RetireMember {
        id,
        cluster_id,
        peer_url: peer_url(request, observed),
        starter: host.supervisor.clone(),
        data_dir: host.data_dir.clone(),
        wal_dir: host.wal_dir.clone(),
        deadline_seconds: request.wait_seconds,
    };
    steps.push(with_voters(after, on, Action::RetireMember(retire)));
}

/// The member whose files are on the host, or `None` if there is nothing to stop or set aside.
fn member_on_host(observed: &Observed, host: &ObservedHost) -> Option<MemberId> {
    let listed = observed.listed.as_ref().map(|member| member.info.id);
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

fn peer_url(request: &MemberRemoveRequest, observed: &Observed) -> PeerUrl {
    let declared = observed.node.as_ref();
    let declared = declared.map(|node| request.spec.peer_url(node));
    let mut listed = observed.listed.iter().flat_map(|it| &it.info.peer_urls);
    let is_listed = |url: &PeerUrl| {
        observed
            .listed
            .as_ref()
            .is_none_or(|it| it.info.peer_urls.contains(url))
    };
    declared
        .clone()
        .filter(is_listed)
        .or_else(|| listed.next().cloned())
        .or(declared)
        .unwrap_or_else(|| unreachable!("a host is known by its node"))
}

/// Notes on what the operator still has to do.
fn follow_up_notes(request: &MemberRemoveRequest, observed: &Observed, name: &str) -> Vec<String> {
    let mut notes = Vec::new();
    if let Host::Unreachable(why) = &observed.host {
        notes.push(format!("Its host is left as it is ({why})."));
        notes.push(format!(
            "Once {name} is back, etcdha node clean {name} stops its etcd and sets manifest and data aside."
        ));
    }
    if let (Host::Unknown, false) = (&observed.host, request.rejoins) {
        notes.push(format!(
            "No node of the cluster file has the address of {name}, so its host is left as it is: \
             stop its etcd there, and move its manifest and data away."
        ));
    }
    if observed.holds_ca_key && !request.rejoins {
        notes.push(format!(
            "The CA's key is on {name}. Before you give that host up, point pki.ca at a copy."
        ));
    }
    if observed.node.is_some() && !request.rejoins {
        let file = &request.spec.name;
        notes.push(format!(
            "Afterwards, take {name} out of the cluster file of {file}, or set roles: [control-plane] there."
        ));
    }
    notes
}
