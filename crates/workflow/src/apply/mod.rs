//! `apply`: makes the hosts agree with the cluster file. It creates the cluster if there is none,
//! gives it an endpoint, joins the masters and workers that are missing, and removes the absent ones.
//!
//! `observe.rs` collects the facts, `preflight.rs` refuses, `order.rs` lists the phases, and
//! `stage.rs` plans each one that is not a change of etcd's members. `create/` comes before all that.
//!
//! Invariant: nothing that is only missing from the file is removed.

mod absent;
mod check_hosts;
mod create;
mod declare;
mod dns;
mod endpoint;
mod etcd_changes;
mod http_proxy;
mod inputs;
mod kubelet;
mod newcomers;
mod observe;
mod order;
mod phase;
mod preflight;
pub mod reset;
mod resolve;
mod shared_files;
mod stage;
mod still_used;
mod verify;
mod wipe;

use std::path::PathBuf;
use std::sync::Arc;

use create::Creation;
use etcdha_clients::etcd::{self, ClusterAccess};
use etcdha_model::counted;
use etcdha_plan::{Context, Events, Plan, Receipt, WriteFile};
use etcdha_planner::Planning;
use etcdha_planner::commands::apply as planner;
use etcdha_planner::guards::health::ensure_user_is_accepted;
use etcdha_planner::request::{Inputs, NodesRequest};
use phase::Work;

use crate::hosts::etcd_access::{AccessRequest, cluster_access};
use crate::member::phases::{MemberChange, Phase};
use crate::packages::Packages;
use crate::receipts::APPLY;
use crate::request::{MemberAddRequest, MemberRemoveRequest};
use crate::run::{ActiveRun, RunError};
use crate::{Cluster, ObserveError, maintenance};

pub use etcd_changes::EtcdChange;
pub use inputs::read_inputs;
pub use stage::Stage;
pub use verify::{dependents, verify};

/// The parameters of `apply`.
#[derive(Clone, Debug)]
pub struct ApplyRequest {
    /// The cluster file.
    pub spec: Cluster,
    /// Its absolute path.
    pub file: PathBuf,
    /// The edit that puts defaults into that file. Planning sets it.
    pub declaration: Option<WriteFile>,
    /// The files that it names.
    pub inputs: Inputs,
    /// Programs and images for the nodes.
    pub packages: Option<Packages>,
    /// How to reach etcd, once there is one.
    pub access: AccessRequest,
    /// Preflight checks of kubeadm whose errors are only warnings.
    pub ignored_checks: Vec<String>,
    /// The options for new etcd members.
    pub add: MemberAddRequest,
    /// The options for members that leave.
    pub remove: MemberRemoveRequest,
    /// True if the operator has just named the absent nodes, as with `reset`. Their hosts are then
    /// known to be theirs, whatever their Nodes are called.
    pub are_absent_named: bool,
    /// True if an interrupted run is continued, whose last steps may still be taking effect.
    pub is_continued: bool,
    /// The run that is continued, if it was restarting members in turn.
    pub interrupted: Option<Box<Receipt>>,
}

impl ApplyRequest {
    /// The context for a plan of a [`Stage`].
    pub(crate) fn context_for(&self, plan: &Plan) -> Context {
        let (mut context, named) = (self.spec.context_for(plan), plan.targets());
        let absent = self.spec.absent.iter();
        let absent = absent.filter(|it| named.contains(&(&it.name).into()));
        context.nodes.extend(self.spec.nodes(absent));
        context.packages = self
            .packages
            .as_ref()
            .map(Packages::contents)
            .unwrap_or_default();
        context
    }

    fn planning(&self) -> Planning<NodesRequest> {
        let request = NodesRequest {
            inputs: self.inputs.clone(),
            ignored_checks: self.ignored_checks.clone(),
        };
        Planning::new(&self.spec, &self.add.options(), request)
    }

    fn etcd(&self) -> Result<ClusterAccess, ObserveError> {
        Ok(cluster_access(self.access.clone(), Some(&self.spec))?)
    }

    /// Lets all parts of the request use the same cluster.
    fn set_spec(&mut self, spec: Cluster) {
        (self.add.spec, self.remove.spec) = (spec.clone(), spec.clone());
        self.spec = spec;
    }
}

/// All that `apply` is going to do.
pub struct Planned {
    /// The steps of all phases.
    pub plan: Plan,
    /// The cluster, with the defaults that the plan puts into its file.
    pub spec: Cluster,
    course: Course,
}

enum Course {
    Create(Box<Creation>),
    Change(Box<MemberChange<phase::Phase>>),
}

/// Checks the hosts, Kubernetes and etcd, plans all phases, and changes nothing.
///
/// # Errors
/// ClusterNodes can't be collected, or any phase is refused.
pub async fn plan(mut request: ApplyRequest) -> Result<Planned, ObserveError> {
    let skipped = preflight::check_access(&request.spec)?;
    let is_new = create::is_due(&request.spec, &skipped)?;
    let mut spec = request.spec.clone();
    // An interrupted restart may have left the only apiserver down, and a later check waits for it.
    let is_serving = !is_new && request.interrupted.is_none();
    let are_checks_refused = is_serving && Box::pin(declare::are_checks_refused(&request)).await?;
    request.declaration = declare::defaults(&mut spec, &request.file, is_new, are_checks_refused)?;
    let gets_blind_checks = spec.frontend.accept != request.spec.frontend.accept;
    request.set_spec(spec.clone());
    let (mut plan, course) = if is_new {
        let creation = Box::pin(Creation::plan(request)).await?;
        (creation.plan.clone(), Course::Create(Box::new(creation)))
    } else {
        let change = Box::pin(plan_change(request, false)).await?;
        (change.plan.clone(), Course::Change(Box::new(change)))
    };
    plan.notes
        .extend(gets_blind_checks.then(|| declare::BLIND_CHECKS.to_owned()));
    let size = format!(
        "{}, {}",
        counted(spec.control_planes().count(), "master"),
        counted(spec.workers().count(), "worker"),
    );
    plan.headline = if is_new {
        format!("create cluster {} ({size})", spec.name)
    } else {
        format!("make cluster {} agree with its file ({size})", spec.name)
    };
    Ok(Planned { plan, spec, course })
}

/// Plans for a cluster that runs. The hosts of one that `is_new` are prepared already.
async fn plan_change(
    request: ApplyRequest,
    is_new: bool,
) -> Result<MemberChange<phase::Phase>, ObserveError> {
    let skipped = preflight::check_access(&request.spec)?;
    if request.interrupted.is_some() {
        // This waits for the member and the apiserver whose turn it was.
        maintenance::observe(&request.rolling(), &request.etcd()?).await?;
    }
    let mut facts = Box::pin(observe::observe(&request)).await?;
    let mut notes = planner::preflight::check(&request.spec, &facts, &skipped)?;
    Box::pin(check_hosts::check(&request, &facts)).await?;
    still_used::ensure_unused(
        &request.spec,
        &facts,
        planner::still_used::Servers::Declared,
    )?;
    notes.extend(Box::pin(absent::warnings(&request, &facts)).await?);
    notes.extend(still_used::single_holder_warning(&request.spec, &facts)?);
    facts.newcomers = Box::pin(newcomers::observe(&request, &facts)).await?;
    notes.extend(facts.newcomers.warnings.iter().cloned());
    let differences = facts.newcomers.differences.clone();
    let access = request.etcd()?;
    let view = etcd::observe_settled(&access).await?;
    ensure_user_is_accepted(&view)?;
    let (mut changes, request) = (etcd_changes::due(&request, &view)?, Arc::new(request));
    let mut phases = order::phases(&request, &facts, &view, is_new);
    let changes_members = is_new
        || phases
            .iter()
            .any(|work| matches!(work, Work::Members(Phase::Add(_) | Phase::Remove(_))));
    if changes_members && changes.contains(&EtcdChange::Release) {
        changes.clear();
        notes.push(
            "Members change first. For the newer etcd.version, run etcdha apply again.".to_owned(),
        );
    }
    phases.extend(changes.into_iter().map(Work::Turns));
    let mut change = phase::plan_all(APPLY, phases, &request, facts, &access).await?;
    change.plan.notes.splice(0..0, notes);
    change.plan.postponed = Box::pin(etcd_changes::postponed(&request, &view, &access)).await?;
    change.plan.differences.extend(differences);
    Ok(change)
}

impl Planned {
    /// Applies the phases and ends the run.
    ///
    /// # Errors
    /// A step failed, or the cluster has changed so that a later phase is refused after all.
    pub async fn apply(self, run: ActiveRun<'_>, events: &dyn Events) -> Result<(), RunError> {
        let (run, change) = match self.course {
            Course::Change(change) => (run, *change),
            Course::Create(creation) => {
                let (run, request) = Box::pin(creation.apply(run, events)).await?;
                run.plan_next(Box::pin(plan_change(request, true))).await?
            }
        };
        Box::pin(change.apply(run, events)).await.map(drop)
    }
}
