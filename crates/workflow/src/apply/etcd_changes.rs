//! The last phases of `apply`: members restart in turn for a newer `etcd.version` or other
//! settings.

use std::collections::BTreeSet;

use etcdha_clients::etcd::{ClusterAccess, ClusterView, MemberView, observe_settled};
use etcdha_host::parallel_map;
use etcdha_inventory::Part;
use etcdha_inventory::matching::is_listed_as;
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_manifest::etcd_release::image_of;
use etcdha_model::{EtcdSpec, NodeName, RefusalId, Topology};
use etcdha_plan::{Plan, PlanPhase};
use etcdha_planner::commands::release;
use etcdha_planner::commands::restart::{declared_changes, describe};
use etcdha_planner::guards::releases::releases;
use etcdha_planner::rolling::MemberHost;
use etcdha_planner::{ReleaseRequest, Request};

use super::{ApplyRequest, order};
use crate::collect::collect_host;
use crate::maintenance::{self, RollingRequest};
use crate::member::add::is_restart_due;
use crate::member::expected::Expected;
use crate::member::repoint::plan_incomplete;
use crate::{Cluster, ObserveError};

const SETTINGS_TITLE: &str = "restart etcd with the settings of the file";

/// A phase that restarts members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdChange {
    /// Upgrades to `etcd.version`.
    Release,
    /// Applies `etcd.extraArgs` and the quota.
    Settings,
}

impl ApplyRequest {
    pub(super) fn rolling(&self) -> RollingRequest {
        RollingRequest {
            spec: self.spec.clone(),
            allow_quorum_risk: self.remove.allow_quorum_risk,
            wait_seconds: self.add.wait_seconds,
            kubeconfig: None,
            interrupted: self.interrupted.clone(),
        }
    }
}

/// The phases that are due. A file with an older release is usually one from before `kubeadm
/// upgrade`, so `apply` never downgrades.
pub(super) fn due(
    request: &ApplyRequest,
    view: &ClusterView,
) -> Result<Vec<EtcdChange>, ObserveError> {
    if request.add.existing.no_restart {
        return Ok(Vec::new());
    }
    needed(request, view)
}

fn needed(request: &ApplyRequest, view: &ClusterView) -> Result<Vec<EtcdChange>, ObserveError> {
    let (running, declared) = (releases(view), &request.spec.etcd.version);
    let was_upgrading = request
        .interrupted
        .as_ref()
        .is_some_and(|it| release::needs_snapshot(&it.plan));
    if running.iter().all(|it| it <= declared)
        && (was_upgrading || running.iter().any(|it| it < declared))
    {
        return Ok(vec![EtcdChange::Release, EtcdChange::Settings]);
    }
    let is_due = request.interrupted.is_some() || !differing(&request.spec, view)?.is_empty();
    Ok(Vec::from_iter(is_due.then_some(EtcdChange::Settings)))
}

/// Describes the restarts that are due now, and that `--no-restart` leaves to a later run. One that
/// such a run would refuse is due nevertheless.
pub(super) async fn postponed(
    request: &ApplyRequest,
    view: &ClusterView,
    access: &ClusterAccess,
) -> Result<Vec<String>, ObserveError> {
    let spec = &request.spec;
    let add = &request.add;
    if !add.existing.no_restart {
        return Ok(Vec::new());
    }
    let mut restarts = Vec::new();
    match spec.topology {
        Topology::Stacked => {
            if is_restart_due(spec, view, &add.receipts, &add.backup_dir) {
                restarts.push("of the member that could bootstrap a second cluster".to_owned());
            }
        }
        Topology::External => match plan_incomplete(&order::repoint(request), access, &[]).await {
            Ok(plan) if plan.is_empty() => {}
            Ok(_) | Err(ObserveError::Refused(_)) => {
                restarts.push("of the apiservers that don't use all etcd members".to_owned());
            }
            Err(error) => return Err(error),
        },
    }
    match needed(request, view).map(|changes| changes.first().copied()) {
        Ok(None) => {}
        Ok(Some(EtcdChange::Release)) => {
            restarts.push(format!("of the members with etcd {}", spec.etcd.version));
        }
        Ok(Some(EtcdChange::Settings)) | Err(ObserveError::Refused(_)) => {
            restarts.push("of the members that lack etcd settings of the file".to_owned());
        }
        Err(error) => return Err(error),
    }
    let sentence = |restart: String| format!("--no-restart postpones the restart {restart}.");
    Ok(restarts.into_iter().map(sentence).collect())
}

/// The members that answer, can be restarted, and lack a declared setting, each with its edits.
fn differing(
    spec: &Cluster,
    view: &ClusterView,
) -> Result<Vec<(NodeName, FlagChanges)>, ObserveError> {
    let found = parallel_map(spec.etcd_members(), |member| {
        let listed = view.voters().find(|it| is_listed_as(spec, member, it));
        let Some(release) = listed.and_then(MemberView::release) else {
            return Ok(None);
        };
        let host = collect_host(spec, member, &[Part::Setups, Part::StartFiles]);
        let host = match MemberHost::of(&host) {
            Ok(host) => host,
            Err(refusal) if refusal.id == RefusalId::FactUnknown => return Err(refusal.into()),
            Err(_) => return Ok(None),
        };
        let release = release.max(spec.etcd.version.clone());
        let flags = declared_changes(spec, &host.setup, &release)?;
        Ok((!flags.is_empty()).then(|| (member.name.clone(), flags)))
    });
    found.into_iter().filter_map(Result::transpose).collect()
}

/// Announces restarts for other settings, whose steps can't be predicted.
fn announcement(members: &[(NodeName, FlagChanges)]) -> Plan {
    let mut plan = Plan::default();
    if members.is_empty() {
        return plan;
    }
    plan.phases.push(PlanPhase {
        title: SETTINGS_TITLE.to_owned(),
        steps: 0..0,
        restarts: members.iter().map(|(name, _)| name.clone()).collect(),
    });
    plan.differences.extend(settings_difference(members));
    for (_, flags) in members {
        describe(flags).for_each(|flag| plan.add_detail(flag));
    }
    plan
}

fn settings_difference(members: &[(NodeName, FlagChanges)]) -> Option<String> {
    let flags = members.iter().flat_map(|(_, flags)| flags);
    let flags: BTreeSet<_> = flags.map(|(flag, _)| format!("--{flag}")).collect();
    let flags = Vec::from_iter(flags).join(", ");
    (!flags.is_empty()).then(|| format!("etcd runs with the file's {flags}."))
}

impl EtcdChange {
    /// Turns can't be predicted for members that have yet to join or to be upgraded. The plan then
    /// has a phase without steps.
    pub(crate) async fn plan(
        self,
        request: &ApplyRequest,
        access: &ClusterAccess,
        expected: &mut Expected,
    ) -> Result<Plan, ObserveError> {
        let (etcd, rolling) = (&request.spec.etcd, request.rolling());
        if self == Self::Settings {
            let members = differing(&request.spec, &observe_settled(access).await?)?;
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
            return Ok(plan);
        }
        let is_default = etcd.image == EtcdSpec::default_image(&etcd.version);
        let target = ReleaseRequest {
            to: etcd.version.clone(),
            is_downgrade: false,
            image: (!is_default).then(|| {
                image_of(&etcd.image, &etcd.version).unwrap_or_else(|| etcd.image.clone())
            }),
            binary: Some(etcd.service.binary.display().to_string()),
        };
        let upgrade = Request::ChangeRelease(target);
        let mut plan = maintenance::plan(&upgrade, &rolling, Some(&request.file), access).await?;
        expected.is_upgraded = !plan.is_empty();
        plan.differences
            .push(format!("etcd runs release {}.", etcd.version));
        Ok(plan)
    }
}
