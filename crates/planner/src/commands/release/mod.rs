//! `upgrade` and `downgrade`: takes the members to another release of etcd, one minor release at a
//! time.
//!
//! Invariant: a member goes back by its manifest or unit, never by old data.
//!
//! It can go back only until the cluster has raised its version. A rollback reads that from the
//! member's database before and after it stops the new process. The snapshot is saved between the
//! prompt and the first step, and kubeadm's ConfigMap and the cluster file change last.
//!
//! What the next release can't take is found before the first restart. The plan checks settings, TLS
//! files and stored member lists, and steps refuse a missing image and v2 data. A forced raft
//! snapshot keeps 3.6 and 3.7 from replaying v2 entries.

mod ahead;
mod compatibility;
mod declare;
mod facts;
mod plan;
mod preflight;
mod repair;

use etcdha_inventory::Inventory;
use etcdha_model::Refusal;
use etcdha_steps::{Action, Plan};

use crate::rolling::RollingCluster;
use crate::{Options, ReleaseRequest};

pub(super) use ahead::check_ahead;
pub(super) use preflight::check_releases;
pub use repair::{is_repair, is_repair_due};

/// Plans the repair of members that are down because of their release, or else the members' turns.
///
/// # Errors
/// The release can't take what the members have stored, or the cluster can't spare one of them.
pub(super) fn plan(
    inventory: &Inventory,
    request: &ReleaseRequest,
    options: &Options,
) -> Result<Plan, Refusal> {
    if is_repair_due(inventory, request, options)? {
        tracing::info!(to = %request.to, "members are down because of their release, so they are repaired first");
        return repair::plan(inventory, request, options);
    }
    let cluster = &RollingCluster::of(inventory, options)?;
    check_releases(request, &cluster.view)?;
    let facts = facts::Facts::of(inventory, request, cluster)?;
    compatibility::check_tls_files(inventory, cluster, &request.to)?;
    plan::plan(request, cluster, &facts)
}

/// True if a plan starts another release on some member, so that a snapshot has to come first. A
/// repair may have no member to take one from, and changes no format.
pub fn needs_snapshot(plan: &Plan) -> bool {
    let is_announced = plan.phases.iter().any(|phase| phase.changes_release);
    let is_planned = plan
        .steps
        .iter()
        .any(|step| matches!(&step.action, Action::WaitRestarted(wait) if wait.release.is_some()));
    is_announced || (is_planned && !is_repair(plan))
}
