//! Plans `member remove`, which takes a member out of a running cluster, whether or not its host can
//! be reached.
//!
//! The apiservers that use the member are repointed first. Then leadership moves, the member is
//! removed, and only then is it stopped on its host. So wherever a run ends, no apiserver uses a
//! removed member and no stopped member has a vote. The exception is a host that runs a second
//! cluster, which is stopped first: it has no vote, and every write that it accepts is lost.

mod facts;
mod plan;
mod preflight;
#[cfg(test)]
pub(crate) mod tests;

use etcdha_inventory::{Inventory, Part};
use etcdha_model::{NodeName, Refusal};
use etcdha_steps::{Plan, VotersAfter};

use self::facts::{Facts, Host};
use self::preflight::name_of;
use super::repoint;
use crate::Planning;
use crate::guards::agreement::ensure_removal_is_survived;
use crate::request::{
    AddRequest, RemoveRequest, RepointRequest, Request, ServerSelection, WorkflowRequest,
};

pub use facts::{Leaving, RemovalFacts};

/// The command's name in plans.
pub const COMMAND: &str = "member remove";

/// The parts of the inventory that a removal needs.
pub const NEEDS: [Part; 6] = [
    Part::Etcd,
    Part::Setups,
    Part::Databases,
    Part::Runs,
    Part::InstalledMembers,
    Part::Kubernetes,
];

/// Plans the removal.
///
/// # Errors
/// The cluster could lose its quorum, or an apiserver would have no etcd.
pub fn plan(
    request: &Planning<RemoveRequest>,
    inventory: &Inventory,
    found: &RemovalFacts,
) -> Result<Plan, Refusal> {
    let facts = Facts {
        to_wipe: found.to_wipe.clone(),
        ..Facts::of(request, inventory)?
    };
    check(request, inventory, &facts)?;
    let repointing = if request.keep_apiservers {
        Plan::default()
    } else {
        let selection = ServerSelection::of(request.spec.topology);
        repoint::plan(
            &request.with(RepointRequest::new(selection)),
            found.repointing.as_ref(),
        )?
    };
    Ok(plan::plan(request, &facts, repointing))
}

/// Like [`plan()`], but leaves a host alone that is a member.
///
/// # Errors
/// As for [`plan()`].
pub fn plan_cleaning(
    request: &Planning<RemoveRequest>,
    inventory: &Inventory,
    found: &RemovalFacts,
) -> Result<Plan, Refusal> {
    if Leaving::find(request, inventory)?.listed.is_some() {
        return Ok(Plan::default());
    }
    plan(request, inventory, found)
}

/// Applies the guards that need nothing from the member's host.
pub(super) fn try_guards(
    request: &Planning<RemoveRequest>,
    inventory: &Inventory,
) -> Result<(), Refusal> {
    check(request, inventory, &Facts::of(request, inventory)?)
}

fn check(
    request: &Planning<RemoveRequest>,
    inventory: &Inventory,
    facts: &Facts,
) -> Result<(), Refusal> {
    if let Some(listed) = &facts.listed {
        ensure_removal_is_survived(inventory, listed)?;
    }
    preflight::check(request, facts)
}

/// Says what to do with a master that has lost its member, and for which kubeadm would make a new one.
pub fn without_member_warning(name: &NodeName) -> String {
    format!(
        "{name} is a master without its member, so kubeadm upgrade fails there. To take it out of the \
         cluster, give its entry state: absent, and run: {}\nTo give it a new member: {}",
        WorkflowRequest::Apply,
        Request::Add(AddRequest::new(vec![name.clone()]))
    )
}

/// What a removal does, for its report.
#[derive(Clone, Debug)]
pub struct RemoveSummary {
    /// The member.
    pub name: String,
    /// Its node, if that is a master for which the cluster file still declares a member.
    pub stays_master: Option<NodeName>,
    /// The voting members afterwards.
    pub after: VotersAfter,
    /// Why its host is left unchanged.
    pub host_skipped: Option<String>,
    /// What its host still holds, if that was not reached and has left the cluster with it.
    pub still_held: Option<String>,
}

impl RemoveSummary {
    /// # Errors
    /// The inventory lacks the member list.
    pub fn of(
        request: &Planning<RemoveRequest>,
        inventory: &Inventory,
        plan: &Plan,
    ) -> Result<Self, Refusal> {
        let facts = &Facts::of(request, inventory)?;
        let quorum = facts.view.quorum_status();
        let after = plan.steps.last().and_then(|step| step.voters);
        Ok(Self {
            name: name_of(request, facts),
            stays_master: facts.staying_master(request).map(|it| it.name.clone()),
            after: after.unwrap_or(VotersAfter {
                voters: quorum.voters,
                tolerates: quorum.fault_tolerance().unwrap_or(0),
            }),
            still_held: plan::still_held(request, facts),
            host_skipped: match &facts.host {
                Host::Unreachable(why) => Some(why.clone()),
                Host::Unknown | Host::Found(_) => None,
            },
        })
    }
}
