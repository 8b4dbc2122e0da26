//! Combines the plans of the two parts. Pure: facts in, plan or refusal out.
//!
//! The apiservers are repointed once the new members vote and are verified to hold the data. A
//! promotion can't be undone, so a later failure leaves the members in place, and the apiservers
//! that work.

use etcdha_clients::etcd::ClusterView;
use etcdha_inventory::matching::MatchBy;
use etcdha_model::{ClusterSpec, Topology, counted};
use etcdha_plan::{Action, Plan, Step};

use super::TopologyMoveRequest;
use crate::apiserver::repoint::Observed as ObservedApiservers;
use crate::member::add::Observed as ObservedMembers;
use crate::{Refusal, apiserver, member};

/// Plans the move, or refuses it.
///
/// # Errors
/// A [`Refusal`] of `member add` or of `apiserver repoint`.
pub fn plan(
    request: &TopologyMoveRequest,
    members: &ObservedMembers,
    apiservers: &ObservedApiservers,
) -> Result<Plan, Refusal> {
    let add = member::add::plan(&request.add, members)?;
    let repoint = apiserver::repoint::plan(&request.repoint, apiservers)?;
    let spec = &request.add.spec;
    let left = still_voting(spec, &members.view);
    Ok(joined(spec, add, repoint, &left))
}

pub(super) fn joined(spec: &ClusterSpec, add: Plan, repoint: Plan, left: &[String]) -> Plan {
    let headline = headline(spec, &add, &repoint);
    let mut checked = Vec::new();
    for part in [&add, &repoint].into_iter().filter(|part| !part.is_empty()) {
        checked.extend(part.checked.iter().cloned());
    }
    let mut notes = add.notes;
    notes.extend(repoint.notes);
    notes.extend(remaining_note(left));
    let mut steps = add.steps;
    // Repointing apiservers does not change who votes.
    let voters = steps.last().and_then(|step| step.voters);
    steps.extend(
        repoint
            .steps
            .into_iter()
            .map(|step| Step { voters, ..step }),
    );
    Plan {
        command: "topology move".into(),
        headline,
        steps,
        checked,
        notes,
        ..Plan::default()
    }
}

/// The leaving members that still vote, in the order of the cluster file.
pub fn still_voting(spec: &ClusterSpec, view: &ClusterView) -> Vec<String> {
    let leaving = spec.leaving_members();
    let voting =
        leaving.filter(|member| MatchBy::PeerUrl.find(spec, member, view.voters()).is_some());
    voting.map(|member| member.name.to_string()).collect()
}

fn remaining_note(left: &[String]) -> Option<String> {
    let (verb, them) = match left.len() {
        0 => return None,
        1 => ("keeps", "it"),
        _ => ("keep", "them"),
    };
    let names = left.join(", ");
    Some(format!(
        "The plan ends there: {names} {verb} voting until you remove {them} (docs/topology.md)."
    ))
}

fn headline(spec: &ClusterSpec, add: &Plan, repoint: &Plan) -> String {
    let count = |plan: &Plan, wanted: fn(&Action) -> bool| {
        plan.steps
            .iter()
            .filter(|step| wanted(&step.action))
            .count()
    };
    let added = count(add, |action| matches!(action, Action::Promote(_)));
    let pointed = count(repoint, |action| {
        matches!(action, Action::RepointApiserver(_))
    });
    let destination = match spec.topology {
        Topology::Stacked => "the control plane nodes",
        Topology::External => "hosts of its own",
    };
    format!(
        "move etcd of cluster {} to {destination}: add {}, point {} at them",
        spec.name,
        counted(added, "member"),
        counted(pointed, "apiserver"),
    )
}
