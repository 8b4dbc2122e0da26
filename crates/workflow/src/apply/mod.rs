//! `apply`: makes the hosts agree with the cluster file. It creates the cluster if there is none,
//! gives it an endpoint, joins the masters and workers that are missing, and removes the absent ones.
//!
//! `observe.rs`, `check_hosts.rs` and `setup.rs` collect the facts, from which the crate `planner` refuses
//! or plans the phases. `phase.rs` has each planned again when its turn comes. `create/` comes before all that.
//! `etcd_only.rs` takes the place of both for a cluster file without masters.
//!
//! Invariant: nothing that is only missing from the file is removed, except the schedule of `backup:`.

mod absent;
mod balancers;
pub(crate) mod check_hosts;
mod components;
pub(crate) mod create;
pub(crate) mod declare;
mod drift;
mod encryption;
pub mod ending;
pub(crate) mod endpoint;
mod etcd_changes;
mod etcd_only;
mod fields;
mod first_request;
pub mod hand_back;
pub mod named_files;
pub(crate) mod newcomers;
pub(crate) mod observe;
pub(crate) mod phase;
pub(crate) mod preflight;
pub mod reset;
mod resolve;
pub(crate) mod setup;
pub(crate) mod shared_files;
mod still_used;
mod survey;
mod upgrade;
mod verify;
mod wipe;

use std::panic::resume_unwind;
use std::path::PathBuf;
use std::sync::Arc;

use create::Creation;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::{Context, Events};
use etcdha_inventory::nodes::{ClusterNodes, is_node};
use etcdha_inventory::{Inventory, Part};
use etcdha_model::{MemberSpec, NodeName, Topology, counted};
use etcdha_planner::Planning;
use etcdha_planner::commands::apply as planner;
use etcdha_planner::commands::apply::ApplyFacts;
use etcdha_planner::commands::apply::order::{self, OrderRequest};
use etcdha_planner::commands::apply::still_used::Servers;
use etcdha_planner::request::{Inputs, NodesRequest, RepointRequest, ServerSelection};
use etcdha_steps::{Plan, Receipt, WriteFile};
use jiff::Timestamp;

use crate::collect::{Purpose, Sources, collect};
use crate::hosts::etcd_access::{AccessRequest, cluster_access};
use crate::member::add::was_restarting;
use crate::member::phases::MemberChange;
use crate::member::repoint::plan_incomplete;
use crate::packages::Packages;
use crate::receipts::APPLY;
use crate::request::{ApiserverRequest, MemberAddRequest, MemberRemoveRequest};
use crate::run::{ActiveRun, RunError};
use crate::{Cluster, ObserveError, maintenance};

pub use drift::compare_with_file;
pub use first_request::first_request;
pub use named_files::read_inputs;
use survey::observation;
pub(crate) use survey::read_ahead;
pub(crate) use upgrade::read_ahead as read_ahead_for_upgrade;
pub use verify::{Verdict, dependents, observe_plan_and_result, observe_result, verify};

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
    /// The absent nodes that leave even if they have joined after an earlier removal.
    pub remove_again: Vec<NodeName>,
    /// The entries that count as members, and still have `state: absent` in the file.
    pub brought_back: Vec<MemberSpec>,
    /// True if the operator reads the plan before anything is applied.
    pub is_reviewed: bool,
    /// True if an interrupted run is continued, whose last steps may still be taking effect.
    pub is_continued: bool,
    /// True if that run is a creation that was interrupted before it had made etcd's CA.
    pub is_ca_pending: bool,
    /// The run that is continued, if it was restarting members in turn.
    pub interrupted: Option<Box<Receipt>>,
    /// True at the end of a rebuild by `restore`. A schedule that can't be installed is then only a
    /// warning.
    pub is_restoring: bool,
    /// It is set for a repair, which changes only these nodes. Planning finds them.
    pub repaired: Option<Vec<NodeName>>,
}

impl ApplyRequest {
    /// The context for a plan whose steps may also run on absent nodes.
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

    pub(crate) fn planning(&self) -> Planning<NodesRequest> {
        let request = NodesRequest {
            inputs: self.inputs.clone(),
            ignored_checks: self.ignored_checks.clone(),
            declaration: self.declaration.clone(),
            packages: self
                .packages
                .as_ref()
                .map(|packages| packages.index().clone()),
            is_restoring: self.is_restoring,
            allows_pause: self.remove.allow_quorum_risk,
            is_reviewed: self.is_reviewed,
            no_restart: self.add.request.existing.no_restart,
            repaired: self.repaired.clone(),
        };
        Planning::new(&self.spec, &self.add.options(), request)
    }

    fn declare_brought_back(&mut self) -> Result<(), ObserveError> {
        if !self.brought_back.is_empty() {
            let earlier = self.declaration.take();
            let edit = crate::member::declare::edit(&self.file, earlier, &self.brought_back)?;
            self.declaration = Some(edit);
        }
        Ok(())
    }

    fn is_etcd_only(&self) -> bool {
        !self.spec.members.iter().any(is_node)
    }

    fn ordering(&self, is_new: bool) -> OrderRequest {
        OrderRequest {
            add: self.add.request.clone(),
            is_new,
            may_upgrade: !is_new && !self.is_restoring && self.repaired.is_none(),
            was_restarting: was_restarting(&self.add),
            remove_again: self.remove_again.clone(),
        }
    }

    pub(crate) fn empty_inventory(&self) -> Inventory {
        Inventory::new(Some(self.spec.spec.clone()), Timestamp::now())
    }

    /// Returns the facts about these nodes, without those about the members and the setup.
    pub(crate) fn facts_about(&self, nodes: Option<ClusterNodes>) -> ApplyFacts {
        ApplyFacts::new(self.empty_inventory(), nodes)
    }

    fn collect_members(
        &self,
        parts: &[Part],
        access: &ClusterAccess,
    ) -> Result<Inventory, ObserveError> {
        let sources = Sources::for_change(Purpose::Change, &self.add, access);
        Ok(collect(sources, parts).with_etcd()?)
    }

    /// Begins to collect what the order of the phases depends on. Kubernetes can be asked meanwhile.
    fn ask_etcd(&self) -> impl Future<Output = Result<(ClusterAccess, Inventory), ObserveError>> {
        let request = self.clone();
        let collecting = tokio::task::spawn_blocking(move || {
            let access = request.etcd()?;
            let inventory = request.collect_members(&order::NEEDS, &access)?;
            Ok((access, inventory))
        });
        async { (collecting.await).unwrap_or_else(|error| resume_unwind(error.into_panic())) }
    }

    /// Refuses a schedule that the hosts of a new cluster could not get.
    fn check_backup_hosts(&self) -> Result<(), ObserveError> {
        if !self.is_restoring {
            planner::backups::check_bare_hosts(
                &self.spec,
                &setup::jobs_of_bare_hosts(&self.spec)?,
            )?;
        }
        Ok(())
    }

    fn repoint(&self) -> ApiserverRequest {
        self.add.with(RepointRequest::new(ServerSelection::All))
    }

    pub(crate) fn etcd(&self) -> Result<ClusterAccess, ObserveError> {
        Ok(cluster_access(self.access.clone(), Some(&self.spec))?)
    }

    /// Lets all parts of the request use the same cluster.
    pub(crate) fn set_spec(&mut self, spec: Cluster) {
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
/// Facts can't be collected, or any phase is refused.
pub async fn plan(request: ApplyRequest) -> Result<Planned, ObserveError> {
    let (spec, is_repair) = (request.spec.clone(), request.repaired.is_some());
    let _observation = observation(&spec);
    let planned = Box::pin(plan_course(request)).await;
    let mut planned = planned.map_err(|error| fields::explain(&spec, error))?;
    if is_repair {
        planned.plan.headline = format!("set up the broken nodes of cluster {} again", spec.name);
    }
    Ok(planned)
}

async fn plan_course(mut request: ApplyRequest) -> Result<Planned, ObserveError> {
    let skipped = preflight::check_access(&request.spec)?;
    if request.is_etcd_only() {
        return Box::pin(etcd_only::plan(request, &skipped)).await;
    }
    let is_new = create::is_due(&request.spec, &skipped)?;
    let mut spec = request.spec.clone();
    // An interrupted restart may have left the only apiserver down, and a later check waits for it.
    let surroundings = match (is_new, &request.interrupted) {
        (true, _) => declare::Surroundings::declared(&request),
        (false, None) => Box::pin(declare::Surroundings::observe(&request)).await?,
        (false, Some(_)) => declare::Surroundings::default(),
    };
    if request.repaired.is_none() {
        request.declaration = declare::defaults(&mut spec, &request.file, is_new, &surroundings)?;
    }
    request.declare_brought_back()?;
    let gets_blind_checks = spec.frontend.accept != request.spec.frontend.accept;
    request.set_spec(spec.clone());
    let (mut plan, course) = if is_new {
        request.check_backup_hosts()?;
        let creation = Box::pin(Creation::with_masters(request)).await?;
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
pub(crate) async fn plan_change(
    mut request: ApplyRequest,
    is_new: bool,
) -> Result<MemberChange<phase::Phase>, ObserveError> {
    let _observation = observation(&request.spec);
    if request.is_etcd_only() {
        return Box::pin(etcd_only::plan_change(request, is_new)).await;
    }
    let skipped = preflight::check_access(&request.spec)?;
    if request.interrupted.is_some() {
        // This waits for the member and the apiserver whose turn it was.
        maintenance::observe(&request.rolling(), &request.etcd()?).await?;
    }
    let (facts, members) = tokio::join!(Box::pin(observe::observe(&request)), request.ask_etcd());
    let mut facts = facts?;
    if request.repaired.is_some() {
        request.repaired = Some(planner::repair::broken_nodes(&request.spec, &facts)?);
    }
    planner::absent::ensure_no_later_node(&facts, &request.remove_again)?;
    let mut notes = planner::preflight::check(&request.spec, &facts, &skipped)?;
    let (mut observed, mut checks) =
        Box::pin(check_hosts::survey(&request, &facts, Servers::Declared)).await?;
    notes.extend(planner::hosts::check(
        &request.planning(),
        &observed,
        &checks,
    )?);
    check_hosts::add_proxies(&request, &mut observed, &mut checks)?;
    planner::front_end::check_proxies(&observed, &checks)?;
    facts.newcomers = Box::pin(newcomers::observe(&request, &facts)).await?;
    notes.extend(facts.newcomers.warnings.iter().cloned());
    let differences = facts.newcomers.differences.clone();
    observed.nodes = Some(facts);
    let access;
    (access, observed.inventory) = members?;
    let differing_fields = fields::check(&request, &observed, is_new)?;
    let ordering = request.ordering(is_new);
    let options = request.rolling().options();
    let phases = order::of_apply(&ordering, &options, &observed)?;
    let mut postponed = Vec::new();
    if ordering.add.existing.no_restart {
        let is_repoint_due = Box::pin(is_repoint_due(&request, &access)).await?;
        postponed = planner::etcd_changes::postponed(
            &ordering,
            &options,
            &observed.inventory,
            is_repoint_due,
        )?;
    }
    let mut change = phase::plan_all(APPLY, phases, &Arc::new(request), observed, &access).await?;
    change.plan.notes.splice(0..0, notes);
    change
        .plan
        .postponed
        .extend([postponed, differing_fields].concat());
    change.plan.differences.extend(differences);
    Ok(change)
}

/// Plans what follows once the first master of a new or rebuilt cluster serves. The operator has
/// seen only an outline of that, without its warnings.
pub(crate) async fn plan_rest<'r>(
    run: ActiveRun<'r>,
    request: ApplyRequest,
    events: &dyn Events,
) -> Result<(ActiveRun<'r>, MemberChange<phase::Phase>), RunError> {
    let (run, change) = run.plan_next(Box::pin(plan_change(request, true))).await?;
    for warning in change.plan.warnings() {
        events.late_warning(warning);
    }
    Ok((run, change))
}

/// Returns true if an apiserver lacks a member of an external etcd, also if it can't be given it now.
async fn is_repoint_due(
    request: &ApplyRequest,
    access: &ClusterAccess,
) -> Result<bool, ObserveError> {
    if request.spec.topology == Topology::Stacked {
        return Ok(false);
    }
    match plan_incomplete(&request.repoint(), access, &[]).await {
        Ok(plan) => Ok(!plan.is_empty()),
        Err(ObserveError::Refused(_)) => Ok(true),
        Err(error) => Err(error),
    }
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
                Box::pin(plan_rest(run, request, events)).await?
            }
        };
        Box::pin(change.apply(run, events)).await.map(drop)
    }
}
