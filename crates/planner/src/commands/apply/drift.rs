//! Turns what `apply` plans or refuses into the answer to "does the cluster differ from its file?".
//!
//! Invariant: nothing here compares a field. So a field that `apply` learns to handle is known to
//! `doctor` without further code.
//!
//! `doctor` has all of `apply` planned. `status` and `exporter` must be quick, and get only the part
//! that needs nothing but the members' own files.

use std::collections::BTreeSet;

use etcdha_inventory::drift::{Drift, DuePhase};
use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::{Access, Fact, Inventory};
use etcdha_manifest::kubeadm::UserConfig;
use etcdha_model::{NodeName, Refusal, RefusalId, some_of};
use etcdha_steps::{Plan, PlanPhase, Target};

use super::{etcd_changes, fields};

/// The refusals of what the file asks for. Any other one only shows that `apply` can't work now.
const OF_DIFFERENCES: [RefusalId; 9] = [
    RefusalId::UpgradeUnsupported,
    RefusalId::BringsBack,
    RefusalId::FieldDiffers,
    RefusalId::TopologyDiffers,
    RefusalId::EndpointDiffers,
    RefusalId::EndpointPortDiffers,
    RefusalId::ComponentSettingUnusable,
    RefusalId::FlagUnsupported,
    RefusalId::QuotaTooSmall,
];

/// Returns what `apply` would say about the fields and the settings of the members that answer.
pub fn of_members(inventory: &Inventory) -> Drift {
    if inventory.etcd.known().is_none() {
        return Drift::unknown("no member answers");
    }
    let differing = fields::check(inventory, None, &[], &UserConfig::default(), false)
        .and_then(|_| etcd_changes::differing(inventory));
    match differing {
        Ok(settings) => of_plan(&etcd_changes::announcement(settings)),
        Err(refusal) => of_refusal(refusal),
    }
}

/// Keeps the names of a plan's phases, nodes and settings. The contents of files and the values of
/// settings must not get into a saved inventory.
pub fn of_plan(plan: &Plan) -> Drift {
    // A plan without work may still have sentences, such as those on the hosts that are left alone.
    if plan.phases.is_empty() {
        return Drift::default();
    }
    let due = |phase: &PlanPhase| {
        let steps = Plan {
            steps: plan
                .steps
                .get(phase.steps.clone())
                .unwrap_or_default()
                .to_vec(),
            ..Plan::default()
        };
        let targets = steps.targets();
        let mut nodes = BTreeSet::from_iter(targets.iter().filter_map(Target::node));
        nodes.extend(phase.restarts.iter().map(NodeName::as_str));
        DuePhase {
            title: phase.title.clone(),
            nodes: nodes.into_iter().map(str::to_owned).collect(),
        }
    };
    let names = BTreeSet::from_iter(plan.settings.iter().map(|it| it.name.as_str()));
    let settings =
        (!names.is_empty()).then(|| format!("These settings change: {}.", some_of(names)));
    Drift {
        phases: plan.phases.iter().map(due).collect(),
        effects: settings
            .into_iter()
            .chain(plan.differences.clone())
            .collect(),
        ..Drift::default()
    }
}

pub fn of_refusal(refusal: Refusal) -> Drift {
    if !OF_DIFFERENCES.contains(&refusal.id) {
        return Drift::unknown(format!(
            "apply would refuse with {}: {}",
            refusal.id, refusal.what
        ));
    }
    Drift {
        refusal: Some(refusal),
        ..Drift::default()
    }
}

/// Returns why `apply` is not asked for its plan. It would wait for each server that is down, and then
/// pass over that server's settings, so that an empty plan would prove nothing.
pub fn obstacle(inventory: &Inventory) -> Option<String> {
    let Some(view) = inventory.etcd.known() else {
        return Some("no member answers".to_owned());
    };
    if let Some(member) = view.members.iter().find(|it| !it.is_healthy()) {
        let name = member.info.display_name();
        return Some(format!("the member {name} is not healthy"));
    }
    // A master that has yet to join has no apiserver, and that is a difference.
    let mut apiservers = inventory.apiserver_rows().iter();
    if let Some(row) = apiservers.find(|it| !it.pod.is_absent() && it.ready.is_err()) {
        return Some(format!("the apiserver of {} is not ready", row.node));
    }
    inventory
        .has_unfinished_run()
        .then(|| "a run of etcdha has not finished".to_owned())
}

/// Returns true if the file has a member that has yet to join. To plan that, `apply` listens on its ports.
pub fn has_new_member(inventory: &Inventory) -> bool {
    let Some((spec, view)) = inventory.declared.as_ref().zip(inventory.etcd.known()) else {
        return false;
    };
    let mut declared = spec.etcd_members();
    declared.any(|member| !view.voters().any(|voter| is_listed_as(spec, member, voter)))
}

/// Returns true if all of etcd or all apiservers seem to be down, as with a wrong port in the file.
pub fn is_not_found(inventory: &Inventory) -> bool {
    let apiservers = inventory.apiserver_rows();
    let is_api_down = !apiservers.is_empty() && apiservers.iter().all(|it| it.ready.is_err());
    inventory.etcd.known().is_none() || is_api_down
}

/// Completes the answer of the whole `apply` with what it has not seen.
pub fn completed(planned: Drift, inventory: &Inventory) -> Drift {
    let unknown = obstacle(inventory)
        .or_else(|| planned.unknown.clone())
        .or_else(|| unreached_hosts(inventory));
    // What the members' files show is still true if the rest could not be planned.
    let found = match inventory.drift.known() {
        Some(of_members) if planned.unknown.is_some() => of_members.clone(),
        _ => planned,
    };
    tracing::info!(
        phases = ?Vec::from_iter(found.phases.iter().map(|it| &it.title)),
        refusal = found.refusal.as_ref().map(|it| it.id.as_str()),
        is_complete = unknown.is_none(),
        "compared the cluster with its file"
    );
    Drift { unknown, ..found }
}

/// `apply` leaves these hosts alone, whatever they lack.
fn unreached_hosts(inventory: &Inventory) -> Option<String> {
    let hosts = inventory.hosts.iter();
    let unreached = hosts.filter(|it| matches!(it.access, Fact::Known(Access::LoginFailed { .. })));
    let names = some_of(unreached.map(|host| host.name.as_str()));
    (!names.is_empty()).then(|| format!("{names} can't be reached"))
}
