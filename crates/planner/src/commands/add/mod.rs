//! Plans `member add`, which joins new members to a running cluster and keeps its data in place.
//!
//! `facts.rs` takes the facts from the inventory, `preflight/` has the refusals, `plan.rs` orders
//! the steps, and `services.rs` has those for members under systemd. All additions are planned before
//! the first begins, because two voters are worse than one.

mod bootstrap_state;
mod facts;
mod links;
mod plan;
mod preflight;
mod releases;
mod services;
#[cfg(test)]
pub(crate) mod tests;

use etcdha_inventory::joining::Joining;
use etcdha_inventory::{Inventory, MemberConfig, Part};
use etcdha_manifest::bootstrap::Bootstrap;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{Refusal, Topology};
use etcdha_steps::{Action, Plan};

use self::facts::Facts;
use crate::Planning;
use crate::findings::Finding;
use crate::guards::next_start::bootstrap_warning;
use crate::kubeadm_config::{set_state, update_endpoints};
use crate::request::AddRequest;

pub use bootstrap_state::postponed_restart;
pub use facts::{may_restart_a_pod, newcomers};
pub use plan::two_voters_note;
pub use preflight::check_service_host;
pub(super) use preflight::try_guards;
pub(super) use releases::check_can_join;

/// The parts of the inventory that every addition needs. If [`may_restart_a_pod`], it also
/// needs what depends on the members.
pub const NEEDS: [Part; 6] = [
    Part::Etcd,
    Part::Setups,
    Part::Databases,
    Part::NextStarts,
    Part::InstalledMembers,
    Part::Kubernetes,
];

/// Plans the addition.
///
/// # Errors
/// Adding members now could harm the cluster, or can't succeed.
pub fn plan(
    request: &Planning<AddRequest>,
    inventory: &Inventory,
    joining: &Joining,
) -> Result<Plan, Refusal> {
    let facts = Facts::of(request, inventory, joining)?;
    let mut plan = plan::plan(request, &facts)?;
    // kubeadm's ConfigMap is updated before any restart, during which an apiserver may be away. It
    // has the endpoints of an external etcd. Stacked members are found by their pods.
    let mut steps = plan.steps.iter();
    let verification = steps.position(|step| matches!(step.action, Action::VerifyMembers(_)));
    let position = verification.unwrap_or(0);
    let spec = &request.spec;
    let joining = spec
        .staying_members()
        .filter(|member| request.names.contains(&member.name));
    let urls: Vec<_> = joining.map(|member| spec.client_url(member)).collect();
    update_endpoints(&inventory.kubernetes, spec, &[], &urls, &mut plan, position);
    if spec.topology == Topology::Stacked && preflight::voters_at_end(request, &facts.view) > 1 {
        set_state(&inventory.kubernetes, &mut plan, position);
    }
    Ok(plan)
}

/// Returns true if all members have joined, and one still has to be restarted. `was_restarting` says
/// that the last run was killed during such a restart.
pub fn is_restart_due(view: &ClusterView, configs: &[MemberConfig], was_restarting: bool) -> bool {
    (was_restarting && view.voters().count() > 2) || !due_restarts(view, configs).is_empty()
}

/// Returns a warning for each member that could bootstrap a second cluster, if all have joined and
/// etcdha can prevent that.
pub fn due_restarts(view: &ClusterView, configs: &[MemberConfig]) -> Vec<Finding> {
    let voters = view.voters().count();
    let is_due = |config: &&MemberConfig| {
        voters > 2 && config.bootstrap == Bootstrap::Founds && config.join_edit.is_ok()
    };
    let due = configs.iter().filter(is_due);
    due.map(|config| bootstrap_warning(config, voters))
        .collect()
}
