//! Checks a change of release before the changes of members that precede it in the same run.
//!
//! New members join with the target release, so only those that stay have to take it.

use etcdha_inventory::Inventory;
use etcdha_model::{NodeName, Refusal, RefusalId};
use etcdha_steps::{Action, Step};

use super::facts::Facts;
use super::{compatibility, declare, plan, preflight};
use crate::guards::known::require_cluster;
use crate::guards::next_start::ensure_restart_keeps_members;
use crate::rolling::{RollingCluster, VOTERS_FOR_A_TURN, ensure_one_manifest};
use crate::simulator::members_after;
use crate::{Options, ReleaseRequest};

/// Returns the members that will have to restart after the steps in `earlier`.
///
/// # Errors
/// A refusal that those steps do nothing about.
pub(crate) fn check_ahead(
    inventory: &Inventory,
    request: &ReleaseRequest,
    options: &Options,
    earlier: &[Step],
) -> Result<Vec<NodeName>, Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    let to = &request.to;
    preflight::check_releases(request, view)?;
    let staying = with_staying_members(inventory, earlier);
    let cluster = RollingCluster::for_trial(&staying, options)?;
    if let Some(down) = cluster.members.iter().find(|it| !it.listed.is_healthy()) {
        return Err(down.unhealthy(options));
    }
    let facts = Facts::of(&staying, request, &cluster)?;
    compatibility::check_tls_files(&staying, &cluster, to)?;
    for member in &cluster.members {
        let name = &member.spec.name;
        if facts.due.contains(name) {
            let edit = plan::edit(member, to, &facts.sources[name])?;
            let restart = member.restart(options, &edit)?;
            ensure_one_manifest(name, restart.setup)?;
            ensure_restart_keeps_members(name, restart.setup, &edit.flags)?;
        }
    }
    declare::check(request, &cluster, &facts)?;
    if facts.due.is_empty() {
        return Ok(facts.due);
    }
    if to.minor() > facts.cluster_version && to.at_least(3, 6, 0) {
        preflight::check_stored(&facts.stored, view)?;
    }
    let voters = members_after(spec, view, earlier).voters().count();
    if voters < VOTERS_FOR_A_TURN && !options.allow_quorum_risk {
        let what = format!(
            "writes would pause during the upgrade to etcd {to}, because fewer than three members \
             will vote"
        );
        let fix = "accept that with --allow-quorum-risk";
        return Err(Refusal::new(RefusalId::QuorumAtRisk, what, fix));
    }
    Ok(facts.due)
}

fn with_staying_members(inventory: &Inventory, earlier: &[Step]) -> Inventory {
    let is_removed = |id| {
        let mut actions = earlier.iter().map(|step| &step.action);
        actions.any(|action| matches!(action, Action::RemoveMember(remove) if remove.id == id))
    };
    let mut staying = inventory.clone();
    if let Some(view) = staying.etcd.known_mut() {
        view.members
            .retain(|member| !member.info.is_learner && !is_removed(member.info.id));
    }
    staying
}
