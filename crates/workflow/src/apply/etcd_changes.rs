//! The last phases of `apply`: members restart in turn for a newer `etcd.version` or other
//! settings.

use etcdha_clients::etcd::{ClusterAccess, ClusterView, MemberView, observe_settled};
use etcdha_host::parallel_map;
use etcdha_manifest::etcd_release::image_of;
use etcdha_model::{EtcdSpec, NodeName};
use etcdha_plan::Plan;

use super::ApplyRequest;
use crate::cluster::declared_members::is_listed_as;
use crate::cluster::release_notes::releases;
use crate::maintenance::release::{self, ReleaseRequest};
use crate::maintenance::restart::{declared_changes, plan_settings};
use crate::maintenance::{self, RollingRequest, member_host};
use crate::member::expected::Expected;
use crate::{Cluster, ObserveError};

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

/// The members that answer, can be restarted, and lack a declared setting.
fn differing(spec: &Cluster, view: &ClusterView) -> Result<Vec<NodeName>, ObserveError> {
    let found = parallel_map(spec.etcd_members(), |member| {
        let listed = view.voters().find(|it| is_listed_as(spec, member, it));
        let Some(release) = listed.and_then(MemberView::release) else {
            return Ok(None);
        };
        let host = match member_host(spec, member) {
            Err(ObserveError::Refused(_)) => return Ok(None),
            host => host?,
        };
        let release = release.max(spec.etcd.version.clone());
        Ok((!declared_changes(spec, &host.setup, &release)?.is_empty())
            .then(|| member.name.clone()))
    });
    found.into_iter().filter_map(Result::transpose).collect()
}

impl EtcdChange {
    /// Turns can't be predicted for members that have yet to join or to be upgraded. The plan then
    /// has only a note.
    pub(crate) async fn plan(
        self,
        request: &ApplyRequest,
        access: &ClusterAccess,
        expected: &mut Expected,
    ) -> Result<Plan, ObserveError> {
        let (etcd, rolling) = (&request.spec.etcd, request.rolling());
        if self == Self::Settings {
            let names = differing(&request.spec, &observe_settled(access).await?)?;
            if expected.view.is_some()
                || expected.is_upgraded
                || (names.is_empty() && rolling.interrupted.is_none())
            {
                let notes = names.iter().map(|it| {
                    format!("At the end {it} restarts with the etcd settings of the file.")
                });
                expected.notes.extend(notes);
                return Ok(Plan::default());
            }
            return Ok(plan_settings(
                &rolling,
                &maintenance::observe(&rolling, access).await?,
                &[],
            )?);
        }
        let is_default = etcd.image == EtcdSpec::default_image(&etcd.version);
        let target = ReleaseRequest {
            to: etcd.version.clone(),
            is_downgrade: false,
            image: (!is_default).then(|| {
                image_of(&etcd.image, &etcd.version).unwrap_or_else(|| etcd.image.clone())
            }),
            binary: Some(etcd.service.binary.display().to_string()),
            file: request.file.clone(),
        };
        let plan = release::plan(
            &rolling,
            &target,
            &maintenance::observe(&rolling, access).await?,
            access,
        )
        .await?;
        expected.is_upgraded = !plan.is_empty();
        Ok(plan)
    }
}
