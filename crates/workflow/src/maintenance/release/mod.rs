//! `upgrade` and `downgrade`: takes the members to another release of etcd, one minor release at a
//! time.
//!
//! Invariant: a member goes back by its manifest or unit, never by old data.

mod declare;
mod observe;
mod plan;
mod preflight;
#[cfg(test)]
pub(crate) mod tests;

use std::path::PathBuf;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_model::EtcdVersion;
use etcdha_plan::{Action, Plan};

use super::{Observed, RollingRequest};
use crate::ObserveError;

/// The release to go to.
#[derive(Clone, Debug)]
pub struct ReleaseRequest {
    pub to: EtcdVersion,
    /// True if it is meant to be an older one.
    pub is_downgrade: bool,
    /// Its image, if that is not the running one with another tag.
    pub image: Option<String>,
    /// Its program on the hosts, if that is not the one which the units start.
    pub binary: Option<String>,
    /// The absolute path of the cluster file.
    pub file: PathBuf,
}

/// Reads what the members have stored, and plans their turns.
///
/// # Errors
/// Facts can't be collected, or the release can't take what was found.
pub async fn plan(
    rolling: &RollingRequest,
    request: &ReleaseRequest,
    observed: &Observed,
    access: &ClusterAccess,
) -> Result<Plan, ObserveError> {
    preflight::check_releases(request, &observed.view)?;
    let facts = Box::pin(observe::observe(rolling, request, observed, access)).await?;
    Ok(plan::plan(rolling, request, observed, &facts)?)
}

/// True if a plan starts another release on some member, so that a snapshot has to come first.
pub fn needs_snapshot(plan: &Plan) -> bool {
    plan.steps
        .iter()
        .any(|step| matches!(&step.action, Action::WaitRestarted(it) if it.release.is_some()))
}
