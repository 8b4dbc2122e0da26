//! `apply` for a cluster file without masters: an etcd that serves other programs than Kubernetes.
//!
//! It has the phases that an external etcd has in any cluster, and none of those for nodes.

use std::sync::Arc;

use etcdha_engine::{Context, Events};
use etcdha_host::node::check::evaluate;
use etcdha_host::stat;
use etcdha_inventory::nodes::EtcdHost;
use etcdha_model::request::{Backup, WorkflowRequest};
use etcdha_model::{MemberSpec, NodeName, counted};
use etcdha_planner::commands::apply::defaults::Defaults;
use etcdha_planner::commands::apply::etcd_changes::postponed;
use etcdha_planner::commands::apply::{create, etcd_only, order};
use etcdha_steps::Plan;

use super::create::etcd::{self, EtcdPhase};
use super::{ApplyRequest, Course, Planned, absent, declare, observe, phase, preflight, schedule};
use crate::hosts::ca_location::{ca_files, on_node};
use crate::member::phases::MemberChange;
use crate::node::check::{SlowProbes, observe_hosts};
use crate::receipts::APPLY;
use crate::run::phases::{self, Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};
use crate::{Cluster, ObserveError, maintenance};

/// Without TLS, or with a CA on the operator's machine, nothing shows that the hosts were reinstalled.
fn starts_empty_note() -> String {
    format!(
        "The cluster starts empty. To start from a backup, run {} instead.",
        WorkflowRequest::restore(Backup::by_default(), &[])
    )
}

/// Plans the creation of the cluster, or else its changes.
pub(super) async fn plan(
    request: ApplyRequest,
    unreachable: &[MemberSpec],
) -> Result<Planned, ObserveError> {
    let spec = request.spec.clone();
    let reachable = spec.etcd_members().filter(|it| !unreachable.contains(it));
    let hosts = etcd::observe_some(&spec, reachable)?;
    let size = counted(spec.etcd_members().count(), "member");
    if etcd_only::is_creation_due(&spec, &hosts, unreachable)? {
        let holder = holder_of_missing_ca(&spec)?;
        etcd_only::ensure_first_use(holder.as_ref(), request.is_ca_pending)?;
        let creation = Creation::observe(request, hosts)?;
        let spec = creation.request.spec.clone();
        let (mut plan, phases) = creation.predict()?;
        plan.headline = format!(
            "create cluster {} ({size}, etcd {})",
            spec.name, spec.etcd.version
        );
        plan.differences.push(starts_empty_note());
        let course = Course::CreateEtcd(Box::new(PlannedCreation { creation, phases }));
        return Ok(Planned { plan, spec, course });
    }
    let change = Box::pin(plan_change(request, false)).await?;
    let mut plan = change.plan.clone();
    plan.headline = format!("make cluster {} agree with its file ({size})", spec.name);
    let course = Course::Change(Box::new(change));
    Ok(Planned { plan, spec, course })
}

/// Returns the host on which the cluster file expects the CA, if no host has it.
fn holder_of_missing_ca(spec: &Cluster) -> Result<Option<NodeName>, ObserveError> {
    let certificate = ca_files(&spec.pki).cert;
    let Some((holder, _)) = on_node(spec, &certificate) else {
        return Ok(None);
    };
    let is_there = stat::has_content(spec.hosts.resolve(&certificate))?;
    Ok((!is_there).then_some(holder))
}

/// Plans for a cluster that runs.
pub(super) async fn plan_change(
    request: ApplyRequest,
    is_new: bool,
) -> Result<MemberChange<phase::Phase>, ObserveError> {
    let spec = &request.spec;
    let access = request.etcd()?;
    if request.interrupted.is_some() {
        // This waits for the member whose turn it was.
        maintenance::observe(&request.rolling(), &access).await?;
    }
    let hosts = observe::etcd_hosts(spec, &preflight::reachable(spec))?;
    let absent = spec.absent.iter();
    let absent = absent.map(|member| absent::observe(&request, member, &[], None));
    let absent = absent.collect::<Result<Vec<_>, _>>()?;
    let inventory = request.with_members(request.empty_inventory(), &order::NEEDS, &access)?;
    let ordering = request.ordering(is_new);
    let options = request.rolling().options();
    let phases = order::of_etcd_only(&ordering, &options, &inventory, &hosts, &absent)?;
    let mut later = Vec::new();
    if ordering.add.existing.no_restart {
        later = postponed(&ordering, &options, &inventory, false)?;
    }
    let mut change = phase::plan_all(APPLY, phases, &Arc::new(request), inventory, &access).await?;
    change.plan.postponed = later;
    Ok(change)
}

type PredictedPhases = Vec<(EtcdPhase, PlannedPhase<()>)>;

/// The hosts of a new cluster, which have passed all checks.
pub(super) struct Creation {
    request: ApplyRequest,
    hosts: Vec<EtcdHost>,
}

impl Creation {
    fn observe(mut request: ApplyRequest, hosts: Vec<EtcdHost>) -> Result<Self, ObserveError> {
        let releases = etcd::add_preparations(&request, &mut hosts.clone())?;
        let release = etcd_only::common_release(&releases)?;
        let mut spec = request.spec.clone();
        let defaults = Defaults {
            release: release.filter(|release| *release != spec.etcd.version),
            ..Defaults::default()
        };
        let needs_ca = spec.etcd.has_tls();
        request.declaration = declare::declare(&mut spec, &request.file, needs_ca, defaults)?;
        request.set_spec(spec);
        // Only now is it known which host is going to have the CA's key.
        let mut hosts = hosts;
        etcd::add_preparations(&request, &mut hosts)?;
        let spec = &request.spec;
        create::check_etcd(spec, &hosts, request.add.allow_two)?;
        // The members of an interrupted run have taken their ports already.
        if hosts.iter().all(|host| host.environment.is_none()) {
            let names = Vec::from_iter(hosts.iter().map(|host| host.member.name.clone()));
            let observed = observe_hosts(spec, &names, SlowProbes::None)?;
            etcd_only::ensure_fit(&evaluate(&observed.checked))?;
        }
        schedule::check_bare_hosts(&request)?;
        Ok(Self { request, hosts })
    }

    /// Returns the plan that is shown, and its phases.
    fn predict(&self) -> Result<(Plan, PredictedPhases), ObserveError> {
        let mut whole = Plan {
            command: APPLY.to_owned(),
            ..Plan::default()
        };
        let mut phases = Vec::new();
        for phase in EtcdPhase::ALL {
            if phase == EtcdPhase::Certificates && !self.request.spec.etcd.has_tls() {
                continue;
            }
            let (plan, _) = phase.plan(&self.request, None, &self.hosts, true)?;
            whole.append_phase(plan.clone());
            phases.push((phase, PlannedPhase::new(plan, Context::default())));
        }
        Ok((whole, phases))
    }
}

/// A creation with its predicted phases.
pub(super) struct PlannedCreation {
    creation: Creation,
    phases: PredictedPhases,
}

impl PlannedCreation {
    /// Applies the phases, and returns the request for the rest of the run.
    pub(super) async fn apply<'r>(
        self,
        run: ActiveRun<'r>,
        events: &dyn Events,
    ) -> Result<(ActiveRun<'r>, ApplyRequest), RunError> {
        let phases = Phases {
            planned: self.phases,
            are_predictions: true,
        };
        let (run, _) = phases.apply(&self.creation, run, &[], events).await?;
        let mut request = self.creation.request;
        request.declaration = None;
        Ok((run, request))
    }
}

impl phases::Phase for EtcdPhase {
    type Shared = Creation;
    type Summary = ();

    async fn plan_now(&self, creation: &Creation) -> Result<PlannedPhase<()>, ObserveError> {
        let (plan, context) = self.plan(&creation.request, None, &creation.hosts, false)?;
        Ok(PlannedPhase::new(plan, context))
    }

    fn may_gain_work(&self) -> bool {
        false
    }
}
