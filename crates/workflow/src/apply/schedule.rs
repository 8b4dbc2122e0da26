//! The phase of `apply` that keeps the schedule of `backup:` in step with the cluster's hosts.

use std::time::Duration;

use etcdha_inventory::nodes::{AbsentHost, ClusterNodes};
use etcdha_model::request::SnapshotRequest;
use etcdha_model::{BackupSpec, MemberSpec, NodeName, RefusalId};
use etcdha_steps::Plan;

use super::{ApplyRequest, absent, observe, preflight};
use crate::snapshot::schedule::{
    self, ScheduleError, ScheduleRequest, observe_all, plan_leftovers,
};
use crate::{ObserveError, Refusal};

/// The longest wait for the first snapshot on each host.
const WAIT: Duration = Duration::from_secs(600);

/// Refuses a schedule that the hosts of a cluster which does not exist yet could not get.
pub(super) fn check_bare_hosts(request: &ApplyRequest) -> Result<(), ObserveError> {
    let Some(backup) = request
        .spec
        .backup
        .as_ref()
        .filter(|_| !request.is_restoring)
    else {
        return Ok(());
    };
    let checked =
        ScheduleRequest::declared(backup).and_then(|it| it.check_bare_hosts(&request.spec));
    checked.map_err(observe_error)
}

/// The hosts that the phase works on.
pub(super) struct ScheduleHosts {
    reachable: Vec<NodeName>,
    /// Those that get their certificates from an earlier phase, which has not run yet.
    joining: Vec<NodeName>,
    /// The absent ones that can be reached, and that no other phase resets.
    absent: Vec<MemberSpec>,
}

impl ScheduleHosts {
    /// With `is_prediction`, the facts are from before the first phase.
    pub(super) fn of_nodes(facts: &ClusterNodes, is_prediction: bool) -> Self {
        let joining = facts
            .masters()
            .filter(|it| is_prediction && !it.has_apiserver());
        let absent = facts.absent.iter().filter(|it| it.host == AbsentHost::Bare);
        Self {
            reachable: facts.names(),
            joining: joining.map(|it| it.member.name.clone()).collect(),
            absent: absent.map(|it| it.member.clone()).collect(),
        }
    }

    /// Reads the hosts of an etcd without Kubernetes.
    pub(super) fn of_members(
        request: &ApplyRequest,
        is_prediction: bool,
    ) -> Result<Self, ObserveError> {
        let spec = &request.spec;
        let hosts = observe::etcd_hosts(spec, &preflight::reachable(spec))?;
        let joining = hosts
            .iter()
            .filter(|(_, is_set_up)| is_prediction && !is_set_up);
        let mut absent = Vec::new();
        for member in &spec.absent {
            if absent::observe(request, member, &[], None)?.host == AbsentHost::Bare {
                absent.push(member.clone());
            }
        }
        Ok(Self {
            reachable: hosts.iter().map(|(it, _)| it.name.clone()).collect(),
            joining: joining.map(|(it, _)| it.name.clone()).collect(),
            absent,
        })
    }
}

/// Plans the phase.
pub(super) fn plan(request: &ApplyRequest, hosts: &ScheduleHosts) -> Result<Plan, ObserveError> {
    let spec = &request.spec;
    let installation = spec.backup.as_ref();
    let installation = installation.map(|backup| install(request, backup, hosts));
    let mut plan = match installation.transpose() {
        Ok(plan) => plan.unwrap_or_default(),
        // A cluster that is back matters more than its next backup.
        Err(ObserveError::Refused(refusal)) if request.is_restoring => {
            return Ok(Plan {
                notes: vec![format!(
                    "No backups are scheduled, because {}. To schedule them, {}. Then run: {}",
                    refusal.what,
                    refusal.fix,
                    SnapshotRequest::InstallSchedule { is_declared: true }
                )],
                ..Plan::default()
            });
        }
        Err(error) => return Err(error),
    };
    if request.is_restoring {
        return Ok(plan);
    }
    let removals = plan_leftovers(spec, &Vec::from_iter(&hosts.absent))?;
    let is_present = |name: &str| spec.members.iter().any(|it| it.name.as_str() == name);
    if spec.backup.is_none() && removals.iter().any(|step| is_present(step.on.name())) {
        plan.notes.push(
            "The scheduled backups end, because the cluster file no longer has backup:. The \
             snapshots are kept."
                .to_owned(),
        );
    }
    plan.steps.extend(removals);
    "update the backup schedule".clone_into(&mut plan.headline);
    Ok(plan)
}

fn install(
    request: &ApplyRequest,
    backup: &BackupSpec,
    hosts: &ScheduleHosts,
) -> Result<Plan, ObserveError> {
    let spec = &request.spec;
    let mut chosen = spec.backup_hosts();
    chosen.retain(|member| hosts.reachable.contains(&member.name));
    let declared = ScheduleRequest::declared(backup).map_err(observe_error)?;
    let requests = declared.for_members(spec, &request.file, &chosen, &hosts.joining);
    let hosts = requests.and_then(observe_all).map_err(observe_error)?;
    let mut plan = schedule::plan(&hosts, WAIT)?;
    if !plan.is_empty() {
        plan.notes.extend(declared.warnings());
        let difference = format!("Backups are saved to {}.", backup.location);
        plan.differences.push(difference);
    }
    Ok(plan)
}

fn observe_error(error: ScheduleError) -> ObserveError {
    match error {
        ScheduleError::File(error) => error.into(),
        ScheduleError::Refused(refusal) => refusal.into(),
        ScheduleError::Invalid(why) => {
            let fix = "correct backup: in the cluster file";
            Refusal::new(RefusalId::ScheduleInvalid, why, fix).into()
        }
    }
}
