//! Collects the facts for the last phases of `apply`, in which members restart in turn.

use std::time::Duration;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_inventory::Part;
use etcdha_model::request::ReleaseRequest;
use etcdha_model::{Refusal, RefusalId, advice};
use etcdha_planner::commands::apply::etcd_changes::{
    EtcdChange, SETTINGS_TITLE, announcement, differing, settings_difference, upgrade_announcement,
    upgrade_to,
};
use etcdha_planner::commands::release::is_repair;
use etcdha_planner::{Request, commands};
use etcdha_steps::Plan;
use tokio::time::{Instant, sleep};

use super::ApplyRequest;
use crate::ObserveError;
use crate::collect::{Purpose, Sources, collect};
use crate::maintenance::{self, RollingRequest};
use crate::member::expected::Expected;

/// How long the Nodes that have just joined get to become ready.
const NODES_READY: Duration = Duration::from_secs(120);

const INTERVAL: Duration = Duration::from_secs(1);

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

/// Turns can't be predicted after a change of members or an upgrade. The plan then has a phase
/// without steps.
pub(super) async fn plan(
    change: EtcdChange,
    request: &ApplyRequest,
    access: &ClusterAccess,
    expected: &mut Expected,
) -> Result<Plan, ObserveError> {
    let is_prediction = expected.nodes_to_join.is_some();
    let begin = Instant::now();
    loop {
        let planned = match change {
            EtcdChange::Release => Box::pin(upgrade(request, access, expected)).await,
            EtcdChange::Settings => Box::pin(settings(request, access, expected)).await,
        };
        // A new master is NotReady until the network plugin has started there.
        let may_pass = matches!(&planned, Err(ObserveError::Refused(refusal))
            if refusal.id == RefusalId::NodeAboutToFail);
        if is_prediction || !may_pass || begin.elapsed() > NODES_READY {
            return planned;
        }
        sleep(INTERVAL).await;
    }
}

async fn upgrade(
    request: &ApplyRequest,
    access: &ClusterAccess,
    expected: &mut Expected,
) -> Result<Plan, ObserveError> {
    let (rolling, etcd) = (request.rolling(), &request.spec.etcd);
    let target = upgrade_to(etcd);
    let upgrade = Request::ChangeRelease(target.clone());
    let mut plan = if expected.changes_members() {
        let sources = Sources {
            cluster_file: Some(&request.file),
            program: target.binary.as_deref(),
            ..Sources::new(expected.purpose(), Some(&request.spec), access)
        };
        let inventory = collect(sources, &commands::needs(&upgrade)).with_etcd()?;
        upgrade_announcement(&inventory, &target, &rolling.options(), &expected.steps)?
    } else {
        maintenance::plan(&upgrade, &rolling, Some(&request.file), access).await?
    };
    if is_repair(&plan) {
        // The turns of the other members could only be planned after this phase.
        let what = "members are down because of their etcd release";
        let fix = advice!(
            "first bring them back: {}",
            ReleaseRequest::upgrade(&etcd.version)
        );
        return Err(Refusal::new(RefusalId::VersionMismatch, what, fix).into());
    }
    expected.is_upgraded = !plan.is_empty();
    plan.differences
        .push(format!("etcd runs release {}.", etcd.version));
    Ok(plan)
}

async fn settings(
    request: &ApplyRequest,
    access: &ClusterAccess,
    expected: &Expected,
) -> Result<Plan, ObserveError> {
    let rolling = request.rolling();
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
