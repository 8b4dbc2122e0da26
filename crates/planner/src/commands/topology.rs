//! Plans `etcd move`, which moves etcd between control plane nodes and hosts of its own with the
//! steps of `member add` and `etcd repoint`. The old members vote until the operator removes them.
//!
//! The apiservers are repointed once the new members vote and are verified to hold the data. A
//! promotion can't be undone, so a later failure leaves the members in place, and the apiservers
//! that work.

use etcdha_inventory::Inventory;
use etcdha_inventory::joining::Joining;
use etcdha_inventory::matching::MatchBy;
use etcdha_inventory::repointing::Repointing;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClusterSpec, Refusal, Topology, counted};
use etcdha_steps::{Action, Plan, Step};

use super::{add, repoint};
use crate::Planning;
use crate::guards::known::require_cluster;
use crate::request::{AddRequest, RepointRequest};

/// Plans the move.
///
/// # Errors
/// A [`Refusal`] of `member add` or of `etcd repoint`.
pub fn plan(
    members: &Planning<AddRequest>,
    apiservers: &Planning<RepointRequest>,
    inventory: &Inventory,
    joining: &Joining,
    repointing: &Repointing,
) -> Result<Plan, Refusal> {
    let add = add::plan(members, inventory, joining)?;
    let repoint = repoint::plan(apiservers, Some(repointing))?;
    let (spec, view) = require_cluster(inventory)?;
    Ok(joined(spec, add, repoint, &still_voting(spec, view)))
}

fn joined(spec: &ClusterSpec, add: Plan, repoint: Plan, left: &[String]) -> Plan {
    tracing::info!(
        steps_to_add = add.steps.len(),
        steps_to_repoint = repoint.steps.len(),
        still_voting = ?left,
        "the new members join before the apiservers are pointed at them"
    );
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
        command: "etcd move".into(),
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
        "The plan ends there: {names} {verb} voting until you remove {them}."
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

#[cfg(test)]
mod tests {
    use etcdha_steps::{Target, VerifyMembers};

    use super::*;

    const FILE: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
topology: external
etcd: {version: 3.5.16}
members:
- {name: m1, address: 10.0.0.11, topology: stacked}
- {name: e1, address: 10.0.0.21}
- {name: e2, address: 10.0.0.22}
- {name: e3, address: 10.0.0.23}
";

    fn part(command: &str, steps: usize) -> Plan {
        let step = Step::new(Target::Cluster, Action::VerifyMembers(VerifyMembers::of(4)));
        Plan {
            command: command.into(),
            headline: command.into(),
            steps: vec![step; steps],
            checked: vec![format!("what {command} checks")],
            notes: vec![format!("A note of {command}.")],
            ..Plan::default()
        }
    }

    #[test]
    fn the_parts_are_concatenated_with_a_final_note() {
        let spec = ClusterSpec::parse(FILE).unwrap().spec;
        let plan = |add, repoint, left: &[&str]| {
            let left: Vec<_> = left.iter().map(ToString::to_string).collect();
            joined(
                &spec,
                part("member add", add),
                part("etcd repoint", repoint),
                &left,
            )
        };
        let whole = plan(2, 3, &["m1"]);
        assert_eq!(
            (whole.command.as_str(), whole.steps.len()),
            ("etcd move", 5)
        );
        insta::assert_snapshot!(format!("{}\n{}\n{}", whole.headline, whole.checked.join(", "),
        whole.notes.join("\n")), @r"
        move etcd of cluster prod to hosts of its own: add 0 members, point 0 apiservers at them
        what member add checks, what etcd repoint checks
        A note of member add.
        A note of etcd repoint.
        The plan ends there: m1 keeps voting until you remove it.
        ");
        // A part with no steps left contributes no checks.
        assert_eq!(plan(0, 3, &[]).checked, ["what etcd repoint checks"]);
        assert!(plan(0, 0, &["m1"]).is_empty());
    }

    #[test]
    fn members_of_another_topology_are_on_their_way_out() {
        let spec = ClusterSpec::parse(FILE).unwrap().spec;
        let names = |members: Vec<&etcdha_model::MemberSpec>| -> Vec<String> {
            members
                .iter()
                .map(|member| member.name.to_string())
                .collect()
        };
        assert_eq!(names(spec.leaving_members().collect()), ["m1"]);
        assert_eq!(names(spec.staying_members().collect()), ["e1", "e2", "e3"]);
        assert_eq!(names(spec.control_planes().collect()), ["m1"]);
    }
}
