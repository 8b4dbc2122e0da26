//! The phases that change the members, and the plan that joins them.
//!
//! Each is planned on the state that those before it are predicted to leave.

use std::path::PathBuf;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::{Context, Events};
use etcdha_model::{MemberSpec, counted};
use etcdha_planner::commands;
use etcdha_planner::commands::add::two_voters_note;
use etcdha_planner::commands::remove::{RemoveSummary, plan_cleaning};
use etcdha_planner::simulator::{changes_members, promoted, retired};
use etcdha_steps::{Action, Plan, Step};

use super::add::{self, AddSummary};
use super::{declare, remove, repoint};
use crate::new_host::EtcdProgram;
use crate::node::check::NodeCheckError;
use crate::node::clean::{self, Prepared};
use crate::request::{ApiserverRequest, MemberAddRequest, MemberRemoveRequest};
use crate::run::phases::{self, Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};
use crate::{Cluster, ObserveError};

/// A part of a command.
#[derive(Clone, Debug)]
pub enum Phase {
    /// Writes new members into the cluster file at this path.
    Declare(Box<Cluster>, PathBuf, Vec<MemberSpec>),
    /// Adds members.
    Add(MemberAddRequest),
    /// Removes a member, or cleans the host of one that has left.
    Remove(MemberRemoveRequest),
    /// As `Remove`, but leaves a host alone that is a member.
    Clean(MemberRemoveRequest),
    /// Reverts `node prepare` on hosts that have neither Kubernetes nor etcd.
    Unprepare(Box<Cluster>, Prepared),
    /// Repoints the apiservers that use only some of the declared members.
    UseAllMembers(ApiserverRequest),
}

/// What a phase does, for its report.
#[derive(Debug)]
pub enum Summary {
    /// Of [`Phase::Add`].
    Add(AddSummary),
    /// Of [`Phase::Remove`].
    Remove(RemoveSummary),
    /// Of [`Phase::Clean`].
    Clean(RemoveSummary),
    /// Of [`Phase::Unprepare`]: why hosts could not be observed. They don't block the others.
    Unprepare(Vec<NodeCheckError>),
    /// Of the phases that have no report of their own, such as those that only `apply` has.
    Apply,
}

pub type PhaseResult = phases::PhaseResult<Summary>;

/// A phase that can be planned before the additions and removals that precede it have happened.
pub trait Predicted: phases::Phase<Shared = ClusterAccess, Summary = Summary> {
    /// Observes and plans. The facts get the effect of the `earlier` steps, which have not run yet.
    fn predict(
        &self,
        access: &ClusterAccess,
        earlier: &[Step],
    ) -> impl Future<Output = Result<PlannedPhase<Summary>, ObserveError>>;

    /// Returns true if its notes are shown although it has no steps.
    fn warns_without_steps(&self) -> bool;
}

/// The phases of a command, planned.
pub struct MemberChange<P: Predicted = Phase> {
    /// The steps of all phases.
    pub plan: Plan,
    /// The members that the request was resolved to.
    pub targets: Vec<String>,
    phases: Vec<(P, PlannedPhase<Summary>)>,
    access: ClusterAccess,
}

impl phases::Phase for Phase {
    type Shared = ClusterAccess;
    type Summary = Summary;

    async fn plan_now(
        &self,
        access: &ClusterAccess,
    ) -> Result<PlannedPhase<Summary>, ObserveError> {
        self.predict(access, &[]).await
    }
}

impl Predicted for Phase {
    fn warns_without_steps(&self) -> bool {
        matches!(self, Self::Add(request) if request.existing.in_apply)
    }

    async fn predict(
        &self,
        access: &ClusterAccess,
        earlier: &[Step],
    ) -> Result<PlannedPhase<Summary>, ObserveError> {
        let (spec, plan, summary, access, authority) = match self {
            Self::Declare(spec, path, members) => {
                let plan = declare::plan(path, members)?;
                (&**spec, plan, Summary::Apply, access.clone(), None)
            }
            Self::Add(request) => {
                let found = Box::pin(add::observe(request, access, earlier)).await?;
                let mut plan =
                    commands::add::plan(&request.planning(), &found.inventory, &found.joining)?;
                plan.title = Some(title_of_addition(&plan));
                let summary = Summary::Add(AddSummary::of(request, &found.view, &plan));
                (&request.spec, plan, summary, found.access, found.authority)
            }
            Self::Remove(request) | Self::Clean(request) => {
                let (inventory, facts, access) =
                    Box::pin(remove::observe(request, access, earlier)).await?;
                let planning = request.planning();
                let (plan, summarize): (_, fn(_) -> _) = match self {
                    Self::Clean(_) => (
                        plan_cleaning(&planning, &inventory, &facts)?,
                        Summary::Clean,
                    ),
                    _ => (
                        commands::remove::plan(&planning, &inventory, &facts)?,
                        Summary::Remove,
                    ),
                };
                let summary = RemoveSummary::of(&planning, &inventory, &plan)?;
                (&request.spec, plan, summarize(summary), access, None)
            }
            Self::Unprepare(spec, prepared) => {
                let (plan, failed) = clean::observe_and_plan(spec, prepared, &retired(earlier))?;
                (
                    &**spec,
                    plan,
                    Summary::Unprepare(failed),
                    access.clone(),
                    None,
                )
            }
            Self::UseAllMembers(request) => {
                let plan = repoint::plan_incomplete(request, access, &promoted(earlier)).await?;
                (&request.spec, plan, Summary::Apply, access.clone(), None)
            }
        };
        let program = match self {
            Self::Add(request) => request.program.as_ref(),
            _ => None,
        };
        let context = Context {
            access: Some(access.clone()),
            authority,
            packages: program.map(EtcdProgram::contents).unwrap_or_default(),
            ..spec.context_for(&plan)
        };
        Ok(PlannedPhase {
            plan,
            context,
            summary,
            serving: Some(access),
        })
    }
}

impl MemberChange {
    /// Plans the phases of `command`, and changes nothing.
    ///
    /// # Errors
    /// Facts can't be collected, or any phase is refused.
    pub async fn plan(
        command: &str,
        phases: Vec<Phase>,
        targets: Vec<String>,
        access: &ClusterAccess,
    ) -> Result<Self, ObserveError> {
        Self::plan_in_order(command, phases, targets, access).await
    }

    /// Plans `member add`. `undeclared` is the cluster file, with the members that it has yet to get.
    ///
    /// # Errors
    /// As [`MemberChange::plan`].
    pub async fn add(
        request: MemberAddRequest,
        undeclared: Option<(PathBuf, Vec<MemberSpec>)>,
        access: &ClusterAccess,
    ) -> Result<Self, ObserveError> {
        let targets = request.names.iter().map(ToString::to_string).collect();
        let spec = Box::new(request.spec.clone());
        let declare = undeclared.map(|(path, members)| Phase::Declare(spec, path, members));
        let phases = declare.into_iter().chain([Phase::Add(request)]).collect();
        Self::plan("member add", phases, targets, access).await
    }
}

impl<P: Predicted> MemberChange<P> {
    /// As [`MemberChange::plan`], for any kind of phase.
    pub(crate) async fn plan_in_order(
        command: &str,
        phases: Vec<P>,
        targets: Vec<String>,
        access: &ClusterAccess,
    ) -> Result<Self, ObserveError> {
        let mut planned = Vec::new();
        let mut earlier = Vec::new();
        for phase in phases {
            let mut next = Box::pin(phase.predict(access, &earlier)).await?;
            if changes_members(&earlier) {
                // Its checks have passed on members that don't exist yet, or still do.
                next.plan.checked.clear();
            }
            earlier.extend(next.plan.steps.iter().cloned());
            planned.push((phase, next));
        }
        let plans = planned.iter().map(|(phase, next)| (phase, &next.plan));
        let plan = join(command, &Vec::from_iter(plans));
        Ok(Self {
            plan,
            targets,
            phases: planned,
            access: access.clone(),
        })
    }

    /// The results of a plan without steps.
    pub fn unchanged(self) -> Vec<PhaseResult> {
        let phases = self.phases.into_iter();
        phases.map(|(_, planned)| planned.unchanged()).collect()
    }

    /// Applies the phases and ends the run.
    ///
    /// # Errors
    /// A step failed, or the cluster has changed so that a later phase is refused after all.
    pub(crate) async fn apply(
        self,
        run: ActiveRun<'_>,
        events: &dyn Events,
    ) -> Result<Vec<PhaseResult>, RunError> {
        let (run, results) = self.apply_before(run, &[], events).await?;
        run.finish(events);
        Ok(results)
    }

    /// Applies the phases of a run that goes on with the steps `last`.
    ///
    /// # Errors
    /// A step failed, or a later phase is refused after all.
    pub async fn apply_before<'r>(
        self,
        run: ActiveRun<'r>,
        last: &[Step],
        events: &dyn Events,
    ) -> Result<(ActiveRun<'r>, Vec<PhaseResult>), RunError> {
        let phases = Phases {
            planned: self.phases,
            are_predictions: false,
        };
        phases.apply(&self.access, run, last, events).await
    }
}

/// The headline of `member add` describes the cluster, which for a later phase is a prediction.
fn title_of_addition(plan: &Plan) -> String {
    let count = |is_wanted: fn(&Action) -> bool| {
        let actions = plan.steps.iter().map(|step| &step.action);
        actions.filter(|action| is_wanted(action)).count()
    };
    match count(|action| matches!(action, Action::Promote(_))) {
        0 => "keep etcd from starting a second cluster".to_owned(),
        promoted => format!("add {}", counted(promoted, "etcd member")),
    }
}

/// Joins the plans of phases into the one that is shown.
///
/// A change of members that has no steps is left out with its notes, unless it is the last phase
/// and has to say why there is nothing to do. A phase of `apply` may warn without having steps.
fn join(command: &str, phases: &[(&impl Predicted, &Plan)]) -> Plan {
    let mut joined = Plan {
        command: command.to_owned(),
        ..Plan::default()
    };
    let is_idle = phases.iter().all(|(_, plan)| plan.is_empty());
    let mut headlines = Vec::new();
    for (index, &(phase, plan)) in phases.iter().enumerate() {
        let is_main = !plan.is_empty() || (is_idle && index + 1 == phases.len());
        if is_main {
            headlines.push(plan.headline.as_str());
        }
        if is_main || phase.warns_without_steps() || !plan.phases.is_empty() {
            joined.append_phase(renumbered(plan, joined.steps.len()));
        }
    }
    joined.headline = headlines.join("; then ");
    if let Some(second) = joined.phases.get(1).filter(|_| headlines.len() > 1) {
        joined.add_detail(format!(
            "The steps from {} on are planned again when their turn comes, from the state at that time.",
            second.steps.start + 1
        ));
    }
    joined
}

/// Corrects the note that has step numbers, for a plan that follows `earlier` steps.
fn renumbered(plan: &Plan, earlier: usize) -> Plan {
    let mut plan = plan.clone();
    let old = two_voters_note(&plan.steps, 0);
    let new = two_voters_note(&plan.steps, earlier);
    let note = plan
        .notes
        .iter_mut()
        .find(|note| old.as_ref() == Some(note));
    if let Some((note, new)) = note.zip(new) {
        note.clone_from(&new);
        // A summary has no step numbers, and warns of this in its own words.
        plan.details.push(new);
    }
    plan
}
