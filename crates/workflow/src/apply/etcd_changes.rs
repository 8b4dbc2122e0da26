//! Collects the facts for the last phases of `apply`, in which members restart in turn.

use etcdha_clients::etcd::ClusterAccess;
use etcdha_inventory::Part;
use etcdha_model::{Refusal, RefusalId};
use etcdha_plan::Plan;
use etcdha_planner::Request;
use etcdha_planner::commands::apply::etcd_changes::{
    EtcdChange, SETTINGS_TITLE, announcement, differing, settings_difference, upgrade_to,
};
use etcdha_planner::commands::release::is_repair;

use super::ApplyRequest;
use crate::ObserveError;
use crate::collect::{Purpose, Sources, collect};
use crate::maintenance::{self, RollingRequest};
use crate::member::expected::Expected;

impl ApplyRequest {
    pub(super) fn rolling(&self) -> RollingRequest {
        RollingRequest {
            spec: self.spec.clone(),
            allow_quorum_risk: self.remove.allow_quorum_risk,
            is_reviewed: self.is_reviewed,
            wait_seconds: self.add.wait_seconds,
            kubeconfig: None,
            interrupted: self.interrupted.clone(),
        }
    }
}

/// Turns can't be predicted for members that have yet to join or to be upgraded. The plan then has a
/// phase without steps.
pub(super) async fn plan(
    change: EtcdChange,
    request: &ApplyRequest,
    access: &ClusterAccess,
    expected: &mut Expected,
) -> Result<Plan, ObserveError> {
    let rolling = request.rolling();
    if change == EtcdChange::Release {
        let etcd = &request.spec.etcd;
        let upgrade = Request::ChangeRelease(upgrade_to(etcd));
        let mut plan = maintenance::plan(&upgrade, &rolling, Some(&request.file), access).await?;
        if is_repair(&plan) {
            // The turns of the other members could only be planned after this phase.
            let what = "members are down because of their etcd release";
            let fix = format!(
                "first bring them back: etcdha etcd upgrade --to {}",
                etcd.version
            );
            return Err(Refusal::new(RefusalId::VersionMismatch, what, fix).into());
        }
        expected.is_upgraded = !plan.is_empty();
        plan.differences
            .push(format!("etcd runs release {}.", etcd.version));
        return Ok(plan);
    }
    let sources = Sources::new(Purpose::Change, Some(&request.spec), access);
    let inventory = collect(sources, &[Part::Etcd, Part::Setups, Part::StartFiles]).with_etcd()?;
    let members = differing(&inventory)?;
    if expected.changes_members()
        || expected.is_upgraded
        || (members.is_empty() && rolling.interrupted.is_none())
    {
        return Ok(announcement(&members));
    }
    let settings = Request::ApplySettings { names: Vec::new() };
    let mut plan = maintenance::plan(&settings, &rolling, None, access).await?;
    plan.title = Some(SETTINGS_TITLE.to_owned());
    plan.differences.extend(settings_difference(&members));
    Ok(plan)
}
