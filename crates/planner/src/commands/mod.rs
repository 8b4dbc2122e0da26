//! One planner for each command. Each takes a request and an inventory, and returns a plan or a
//! refusal.

mod defrag;
pub mod release;
pub mod restart;
pub mod roles;
#[cfg(test)]
mod tests;

use etcdha_inventory::{Inventory, Part};
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_model::Refusal;
use etcdha_plan::Plan;

use crate::guards::next_start::ensure_restart_keeps_members;
use crate::rolling::{RollingCluster, Surroundings};
use crate::{Options, Request};

/// Returns the parts of the inventory that every change needs in which members take turns.
pub fn needs_of_turns() -> Vec<Part> {
    let own = [
        Part::Etcd,
        Part::Setups,
        Part::StartFiles,
        Part::DataDirectories,
        Part::Rotation,
    ];
    [&own[..], &Surroundings::NEEDS].concat()
}

/// Returns the parts of the inventory that the planner of a request reads.
pub fn needs(request: &Request) -> Vec<Part> {
    match request {
        Request::MoveLeader { .. } => vec![Part::Etcd, Part::Kubernetes],
        Request::Promote(_) => vec![Part::Etcd, Part::Kubernetes, Part::NextStarts],
        Request::ChangeRelease(_) => [needs_of_turns(), vec![Part::Releases]].concat(),
        Request::Restart { .. }
        | Request::ApplySettings { .. }
        | Request::Defragment { .. }
        | Request::EndNospace => needs_of_turns(),
    }
}

/// Plans a request.
///
/// # Errors
/// A guard has refused, or lacks a fact.
pub fn plan(request: &Request, options: &Options, inventory: &Inventory) -> Result<Plan, Refusal> {
    let cluster = || RollingCluster::of(inventory, options);
    let planned = match request {
        Request::Restart { names } => restart::plan(&cluster()?, names),
        Request::ApplySettings { names } => restart::plan_settings(&cluster()?, names),
        Request::Defragment { names, always } => defrag::plan(&cluster()?, names, *always),
        Request::EndNospace => defrag::plan_nospace(&cluster()?),
        Request::ChangeRelease(target) => release::plan(inventory, target, &cluster()?),
        Request::MoveLeader { to } => Ok(roles::move_leader(inventory, to.as_deref())?.0),
        Request::Promote(promote) => roles::promote(inventory, promote, options),
    };
    match &planned {
        Ok(plan) => tracing::debug!(?request, steps = plan.steps.len(), "the request is planned"),
        Err(refusal) => tracing::debug!(?request, id = %refusal.id, "the request is refused"),
    }
    planned
}

/// Applies the guards of a request that need no file's text, which a report does not collect.
///
/// # Errors
/// The refusal that the request would meet.
pub(crate) fn try_guards(
    request: &Request,
    options: &Options,
    inventory: &Inventory,
) -> Result<(), Refusal> {
    let cluster = || RollingCluster::for_trial(inventory, options);
    match request {
        Request::Defragment { names, always } => {
            defrag::plan(&cluster()?, names, *always).map(drop)
        }
        Request::EndNospace => defrag::plan_nospace(&cluster()?).map(drop),
        Request::MoveLeader { .. } | Request::Promote(_) => {
            plan(request, options, inventory).map(drop)
        }
        Request::Restart { .. } | Request::ApplySettings { .. } | Request::ChangeRelease(_) => {
            let cluster = cluster()?;
            let mut rolling = cluster.rolling()?;
            for member in cluster.in_turn() {
                let name = &member.spec.name;
                if !member.listed.is_healthy() {
                    return Err(member.unhealthy(options));
                }
                if let Some(setup) = inventory.host(name).and_then(|host| host.setup.known()) {
                    ensure_restart_keeps_members(name, setup, &FlagChanges::new())?;
                }
                rolling.pause(name, &member.listed, None)?;
            }
            Ok(())
        }
    }
}
