//! The order of steps. Pure: facts in, plan or refusal out.

use crate::cluster::Standing;
use crate::model::{MemberId, PeerUrl};
use crate::ops::Refusal;
use crate::ops::member_roles::{lead_elsewhere, with_voters};
use crate::plan::{
    Action, Plan, RemoveMember, RetireMember, Starter, Step, StopService, VerifyMembers,
};

use super::MemberRemoveRequest;
use super::observe::{Host, Observed, ObservedHost};
use super::preflight::{self, name_of, standing_after};

/// What a step about the cluster is on.
const ALL: &str = "all";

/// Plans the removal, or refuses it.
///
/// # Errors
/// A [`Refusal`] where the cluster could lose its quorum, or an apiserver would have no etcd.
pub fn plan(request: &MemberRemoveRequest, observed: &Observed) -> Result<Plan, Refusal> {
    preflight::check(request, observed)?;
    let repoint = observed.repointed()?;
    let (before, after) = (observed.view.standing(), standing_after(observed));
    let name = name_of(request, observed);
    let mut steps = Vec::new();
    let mut checked = vec![format!(
        "{} of {} voting members work",
        before.healthy, before.voters
    )];
    let mut notes = Vec::new();
    if let Some(repoint) = repoint.filter(|plan| !plan.is_empty()) {
        let repointed = repoint.steps.into_iter();
        steps.extend(repointed.map(|step| with_voters(before, step.on, step.action)));
        checked.extend(repoint.checked);
        notes.extend(repoint.notes);
    }
    let repointed = steps.len();
    if let Some(member) = &observed.listed {
        let shaky = observed.kubernetes.shaky(&request.spec, &observed.view);
        if let Some(leader) = lead_elsewhere(&observed.view, member, &shaky) {
            steps.push(with_voters(before, ALL, leader));
        }
        let remove = RemoveMember {
            id: member.info.id,
            name: name.clone(),
            spare: after.spare().unwrap_or(0),
        };
        steps.push(with_voters(after, ALL, Action::RemoveMember(remove)));
    }
    host_steps(request, observed, after, &mut steps);
    let leaving = observed.listed.as_ref().map(|member| member.info.id);
    let mut members = observed.view.members.iter();
    let are_healthy = members.all(|member| member.is_healthy() || Some(member.info.id) == leaving);
    if are_healthy && !steps.is_empty() {
        let voters = after.voters;
        let verify = Action::VerifyMembers(VerifyMembers { voters });
        steps.push(with_voters(after, ALL, verify));
    }
    if !steps.is_empty() {
        notes.extend(later(request, observed, &name));
    }
    let cluster = &request.spec.name;
    let mut plan = Plan {
        command: "member remove".into(),
        hosts_at_once: false,
        headline: match observed.listed {
            Some(_) => format!("remove {name} from cluster {cluster}"),
            None => format!("clean up {name}, which has left cluster {cluster}"),
        },
        steps,
        checked,
        notes,
    };
    let gone = observed.client_urls(&request.spec);
    observed
        .kubernetes
        .correct(&request.spec, &gone, &[], &mut plan, repointed);
    Ok(plan)
}

/// Stops the member and sets its files aside, where there is anything of it.
fn host_steps(
    request: &MemberRemoveRequest,
    observed: &Observed,
    after: Standing,
    steps: &mut Vec<Step>,
) {
    let (Some(node), Host::Found(host)) = (&observed.node, &observed.host) else {
        return;
    };
    let Some(id) = whose(observed, host) else {
        return;
    };
    let on = node.name.as_str();
    if let Some(unit) = &host.unmanaged_unit {
        let stop = StopService {
            commands: vec![format!("systemctl disable --now {unit}")],
        };
        steps.push(with_voters(after, on, Action::StopService(stop)));
    }
    let retire = RetireMember {
        id,
        cluster_id: observed.view.cluster_id,
        peer_url: peer_url(request, observed),
        starter: host.starter.clone(),
        data_dir: host.data_dir.clone(),
        wal_dir: host.wal_dir.clone(),
        deadline_seconds: request.wait_seconds,
    };
    steps.push(with_voters(after, on, Action::RetireMember(retire)));
}

/// The member whose files are on the host; none where there is nothing to stop or to set aside.
fn whose(observed: &Observed, host: &ObservedHost) -> Option<MemberId> {
    let listed = observed.listed.as_ref().map(|member| member.info.id);
    let data_of = host.data_of.map(|(member, _)| member);
    let has_starter = match host.starter {
        Starter::Manifest { .. } => true,
        // A unit stays where it is, so it tells something only of a member that is still listed.
        Starter::Unit { .. } => listed.is_some(),
        Starter::Nothing => listed.is_some() && host.unmanaged_unit.is_some(),
    };
    let is_there = has_starter || host.has_data || data_of.is_some();
    is_there.then_some(listed.or(data_of).unwrap_or(MemberId(0)))
}

fn peer_url(request: &MemberRemoveRequest, observed: &Observed) -> PeerUrl {
    let declared = observed.node.as_ref();
    let declared = declared.map(|node| request.spec.peer_url(node));
    let mut listed = observed.listed.iter().flat_map(|it| &it.info.peer_urls);
    declared
        .or_else(|| listed.next().cloned())
        .unwrap_or_else(|| unreachable!("a host is known by its node"))
}

/// What is left to a person.
fn later(request: &MemberRemoveRequest, observed: &Observed, name: &str) -> Vec<String> {
    let mut notes = Vec::new();
    if let Host::Away(why) = &observed.host {
        notes.push(format!("Its host is left as it is ({why})."));
        notes.push(format!(
            "Once {name} is back, etcdha node clean {name} stops its etcd and sets manifest and data aside."
        ));
    }
    if observed.keeps_ca && !request.rejoins {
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
