//! Plans and applies a sequence of phases, such as additions and removals, as one run.
//!
//! All phases are planned before the first change, each on the state that those before it are
//! expected to leave, so that a refusal of any of them changes nothing. When its turn comes, a later
//! phase is observed and planned again, under the same lock and in the same receipt.

use std::sync::Arc;

use etcdha_clients::etcd::{AvailabilityProbe, AvailabilityReport, ClusterAccess, ClusterView};
use etcdha_model::counted;
use etcdha_plan::{Context, Events, Outcome, Plan, Step};
use jiff::Timestamp;

use super::add::{self, AddSummary, MemberAddRequest};
use super::expected::Expected;
use super::remove::{self, MemberRemoveRequest, RemoveSummary};
use crate::apiserver::repoint::{self, RepointRequest};
use crate::apply::{ApplyRequest, EtcdChange, Stage};
use crate::node::check::NodeCheckError;
use crate::node::clean::{self, Prepared};
use crate::run::{ActiveRun, RunError};
use crate::{Cluster, ObserveError};

/// A part of a command.
#[derive(Clone, Debug)]
pub enum Phase {
    /// Adds members.
    Add(MemberAddRequest),
    /// Removes a member, or cleans the host of one that has left.
    Remove(MemberRemoveRequest),
    /// As `Remove`, but leaves a host alone that is a member.
    Clean(MemberRemoveRequest),
    /// Reverts `node prepare` on hosts that have neither Kubernetes nor etcd.
    Unprepare(Box<Cluster>, Prepared),
    /// Repoints the apiservers that use only some of the declared members.
    UseAllMembers(RepointRequest),
    /// A phase of `apply` that changes no member.
    Apply(Arc<ApplyRequest>, Stage),
    /// A phase of `apply` that restarts the members in turn.
    Rolling(Arc<ApplyRequest>, EtcdChange),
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
    /// Of the phases that only `apply` has. They have no report of their own.
    Apply,
}

/// A phase that is done.
#[derive(Debug)]
pub struct PhaseResult {
    /// What it did.
    pub summary: Summary,
    /// The outcome of each step; empty if there was nothing to do.
    pub outcomes: Vec<Outcome>,
    /// What writers have noticed.
    pub availability: AvailabilityReport,
}

/// The phases of a command, planned.
pub struct MemberChange {
    /// The steps of all phases.
    pub plan: Plan,
    /// The members that the request was resolved to.
    pub targets: Vec<String>,
    phases: Vec<(Phase, Planned)>,
    access: ClusterAccess,
}

struct Planned {
    plan: Plan,
    context: Context,
    summary: Summary,
    /// The members that serve during the phase.
    access: ClusterAccess,
}

impl Phase {
    /// Observes and plans. `expected` is what earlier phases will change, and gets this one's share.
    async fn plan(
        &self,
        access: &ClusterAccess,
        expected: &mut Expected,
    ) -> Result<Planned, ObserveError> {
        let (spec, plan, summary, access, authority) = match self {
            Self::Add(request) => {
                let found = add::observe(request, access, expected, Timestamp::now()).await?;
                let mut plan = add::plan(request, &found.observed)?;
                // An earlier addition has that step already.
                if expected.joining.is_empty() {
                    add::update_kubeadm_config(request, &found.observed, access.timeout, &mut plan)
                        .await;
                }
                expected.record(&request.spec, &found.observed.view, &plan);
                let summary = Summary::Add(AddSummary::of(&found.observed, &plan));
                (&request.spec, plan, summary, found.access, found.authority)
            }
            Self::Remove(request) | Self::Clean(request) => {
                let found = remove::observe(request, access, expected).await?;
                let is_clean = matches!(self, Self::Clean(_));
                let plan = if is_clean && found.observed.listed.is_some() {
                    Plan::default()
                } else {
                    remove::plan(request, &found.observed)?
                };
                expected.record(&request.spec, &found.observed.view, &plan);
                let summary = RemoveSummary::of(request, &found.observed, &plan);
                let summary = if is_clean {
                    Summary::Clean(summary)
                } else {
                    Summary::Remove(summary)
                };
                (&request.spec, plan, summary, found.access, None)
            }
            Self::Unprepare(spec, prepared) => {
                let retired: Vec<_> = expected.retired.keys().map(String::as_str).collect();
                let (plan, failed) = clean::observe_and_plan(spec, prepared, &retired)?;
                (
                    &**spec,
                    plan,
                    Summary::Unprepare(failed),
                    access.clone(),
                    None,
                )
            }
            Self::UseAllMembers(request) => {
                let plan = repoint::plan_incomplete(request, access, &expected.joining).await?;
                (&request.spec, plan, Summary::Apply, access.clone(), None)
            }
            Self::Rolling(request, change) => {
                let plan = Box::pin(change.plan(request, access, expected)).await?;
                (&request.spec, plan, Summary::Apply, access.clone(), None)
            }
            Self::Apply(request, stage) => {
                let plan = stage.plan(request, expected.control_plane.as_ref()).await?;
                // Its steps may also run on nodes that are absent.
                let context = request.context_for(&plan);
                return Ok(Planned {
                    plan,
                    context,
                    summary: Summary::Apply,
                    access: access.clone(),
                });
            }
        };
        let context = Context {
            access: Some(access.clone()),
            authority,
            ..spec.context_for(&plan)
        };
        Ok(Planned {
            plan,
            context,
            summary,
            access,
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
        Self::plan_from(Expected::default(), command, phases, targets, access).await
    }

    /// As [`MemberChange::plan`], with facts that were observed already.
    pub(crate) async fn plan_from(
        mut expected: Expected,
        command: &str,
        phases: Vec<Phase>,
        targets: Vec<String>,
        access: &ClusterAccess,
    ) -> Result<Self, ObserveError> {
        let mut planned = Vec::new();
        for phase in phases {
            let plan = Box::pin(phase.plan(access, &mut expected)).await?;
            planned.push((phase, plan));
        }
        let mut plan = join(command, planned.iter().map(|(_, it)| &it.plan).collect());
        plan.notes.extend(expected.notes);
        Ok(Self {
            plan,
            targets,
            phases: planned,
            access: access.clone(),
        })
    }

    /// Plans `member add`.
    ///
    /// # Errors
    /// As [`MemberChange::plan`].
    pub async fn add(
        request: MemberAddRequest,
        access: &ClusterAccess,
    ) -> Result<Self, ObserveError> {
        let targets = request.names.iter().map(ToString::to_string).collect();
        Self::plan("member add", vec![Phase::Add(request)], targets, access).await
    }

    /// The change for a cluster that already has the size that `command` asks for.
    pub(crate) fn none(command: &str, view: &ClusterView, access: &ClusterAccess) -> Self {
        Self {
            plan: Plan {
                command: command.to_owned(),
                headline: format!(
                    "there are {}",
                    counted(view.voters().count(), "voting member")
                ),
                ..Plan::default()
            },
            targets: Vec::new(),
            phases: Vec::new(),
            access: access.clone(),
        }
    }

    /// True for a command that needs no phase. The plan's headline says why.
    pub fn is_unneeded(&self) -> bool {
        self.phases.is_empty()
    }

    /// The results of a plan without steps.
    pub fn unchanged(self) -> Vec<PhaseResult> {
        let result = |(_, planned): (Phase, Planned)| PhaseResult {
            summary: planned.summary,
            outcomes: Vec::new(),
            availability: AvailabilityReport::default(),
        };
        self.phases.into_iter().map(result).collect()
    }

    /// Applies the phases and ends the run.
    ///
    /// # Errors
    /// A step failed, or the cluster has changed so that a later phase is refused after all.
    pub async fn apply(
        self,
        run: ActiveRun<'_>,
        events: &dyn Events,
    ) -> Result<Vec<PhaseResult>, RunError> {
        let (run, results) = self.apply_before(run, &[], events).await?;
        run.finish(events);
        Ok(results)
    }

    /// Applies the phases of a run that goes on with the steps `last`.
    pub(crate) async fn apply_before<'r>(
        self,
        mut run: ActiveRun<'r>,
        last: &[Step],
        events: &dyn Events,
    ) -> Result<(ActiveRun<'r>, Vec<PhaseResult>), RunError> {
        let mut results: Vec<PhaseResult> = Vec::new();
        let mut phases = self.phases.into_iter();
        while let Some((phase, mut planned)) = phases.next() {
            if results.iter().any(|result| !result.outcomes.is_empty()) {
                let mut real = Expected::default();
                let planning = Box::pin(phase.plan(&self.access, &mut real));
                (run, planned) = run.plan_next(planning).await?;
            }
            let later = phases
                .as_slice()
                .iter()
                .flat_map(|(_, it)| it.plan.steps.clone())
                .chain(last.iter().cloned());
            let probe = AvailabilityProbe::start(planned.access);
            let outcomes = run
                .apply(planned.plan, later.collect(), planned.context, events)
                .await?;
            results.push(PhaseResult {
                summary: planned.summary,
                outcomes,
                availability: probe.finish().await,
            });
        }
        Ok((run, results))
    }
}

/// Joins the plans of phases into the one that is shown.
fn join(command: &str, mut plans: Vec<&Plan>) -> Plan {
    let last = plans.last().copied();
    plans.retain(|plan| !plan.is_empty());
    if plans.is_empty() {
        plans.extend(last);
    }
    let headlines: Vec<_> = plans.iter().map(|plan| plan.headline.as_str()).collect();
    let mut joined = Plan {
        command: command.to_owned(),
        headline: headlines.join("; then "),
        ..Plan::default()
    };
    let append = |all: &mut Vec<String>, more: &[String]| {
        let new: Vec<_> = more
            .iter()
            .filter(|it| !all.contains(it))
            .cloned()
            .collect();
        all.extend(new);
    };
    for plan in &plans {
        // This note has step numbers.
        let [old, new] =
            [0, joined.steps.len()].map(|skip| add::two_voters_note(&plan.steps, skip));
        let renumbered = |note: &String| new.clone().filter(|_| old.as_ref() == Some(note));
        let notes = plan.notes.iter();
        let notes = notes.map(|note| renumbered(note).unwrap_or_else(|| note.clone()));
        joined.steps.extend(plan.steps.iter().cloned());
        append(&mut joined.notes, &Vec::from_iter(notes));
        append(&mut joined.checked, &plan.checked);
    }
    if let [first, _, ..] = plans[..] {
        joined.notes.push(format!(
            "The steps from {} on are planned again when their turn comes, from the state at that time.",
            first.steps.len() + 1
        ));
    }
    joined
}
