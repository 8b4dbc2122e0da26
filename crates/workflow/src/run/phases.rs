//! The one loop that applies the phases of a command.
//!
//! All phases are planned before the first change, so that a refusal of any of them changes nothing.
//! For a later phase that plan is a prediction. When its turn comes, it is observed and planned again,
//! under the same lock and in the same receipt.
//!
//! The new steps replace the predicted ones in the receipt. A phase is not planned again as long as
//! the run has changed nothing. A warning that only the new plan has is printed before its phase
//! begins, so that a later failure can't hide it. A rollback stays within its phase.

use std::sync::Arc;

use etcdha_clients::etcd::{AvailabilityProbe, AvailabilityReport, ClusterAccess};
use etcdha_engine::{Context, Events};
use etcdha_host::Observation;
use etcdha_steps::{Outcome, Plan, Step};

use super::{ActiveRun, RunError};
use crate::ObserveError;

/// A part of a command.
pub trait Phase {
    /// What all phases of the command are planned with.
    type Shared;
    /// What the phase does, for its report.
    type Summary;

    /// Observes the hosts as they are now, and plans.
    fn plan_now(
        &self,
        shared: &Self::Shared,
    ) -> impl Future<Output = Result<PlannedPhase<Self::Summary>, ObserveError>>;

    /// Returns true if earlier phases can give it work that its prediction does not have. Otherwise a
    /// phase that is predicted to be empty is skipped.
    fn may_gain_work(&self) -> bool {
        true
    }

    /// Begins the observation in which it is planned again, or joins the one under way. Phases that have
    /// one share it until one of them has work.
    fn observation(&self) -> Option<Arc<Observation>> {
        None
    }

    /// Returns false if it only checks, so that the plans of later phases stay valid.
    fn changes_hosts(&self) -> bool {
        true
    }
}

pub struct PlannedPhase<S> {
    pub plan: Plan,
    pub context: Context,
    pub summary: S,
    /// The members that serve during the phase, if it is measured what writers notice.
    pub serving: Option<ClusterAccess>,
}

/// A phase that is done.
#[derive(Debug)]
pub struct PhaseResult<S> {
    pub summary: S,
    /// The outcome of each step. It is empty if there was nothing to do.
    pub outcomes: Vec<Outcome>,
    /// What writers have noticed.
    pub availability: AvailabilityReport,
}

/// The phases of a command, each with the plan that was shown.
pub struct Phases<P: Phase> {
    pub planned: Vec<(P, PlannedPhase<P::Summary>)>,
    /// True if even the first plan must not be applied as it is.
    pub are_predictions: bool,
}

impl PlannedPhase<()> {
    pub fn new(plan: Plan, context: Context) -> Self {
        Self {
            plan,
            context,
            summary: (),
            serving: None,
        }
    }
}

impl<S> PlannedPhase<S> {
    /// Returns the result of a phase that had nothing to do.
    pub fn unchanged(self) -> PhaseResult<S> {
        PhaseResult {
            summary: self.summary,
            outcomes: Vec::new(),
            availability: AvailabilityReport::default(),
        }
    }
}

impl<P: Phase> Phases<P> {
    /// Applies the phases in a run that goes on with the steps `last`.
    ///
    /// # Errors
    /// A step has failed, or the cluster has changed so that a later phase is refused after all.
    pub async fn apply<'r>(
        self,
        shared: &P::Shared,
        mut run: ActiveRun<'r>,
        last: &[Step],
        events: &dyn Events,
    ) -> Result<(ActiveRun<'r>, Vec<PhaseResult<P::Summary>>), RunError> {
        let mut results = Vec::new();
        let mut is_outdated = self.are_predictions;
        let (mut phases, mut observation) = (self.planned.into_iter(), None);
        while let Some((phase, mut planned)) = phases.next() {
            if planned.plan.is_empty() && !phase.may_gain_work() {
                results.push(planned.unchanged());
                continue;
            }
            let shown = planned.plan.notes.clone();
            if is_outdated {
                tracing::info!(
                    phase = planned.plan.headline,
                    "planning the phase again, because the hosts have changed"
                );
                observation = phase.observation();
                (run, planned) = run.plan_next(Box::pin(phase.plan_now(shared))).await?;
            }
            let has_work = !planned.plan.is_empty();
            observation.take_if(|_| has_work);
            for warning in planned.plan.warnings().filter(|it| !shown.contains(it)) {
                events.late_warning(warning);
            }
            let later = phases
                .as_slice()
                .iter()
                .flat_map(|(_, later)| &later.plan.steps);
            let later = later.chain(last).cloned().collect();
            let probe = planned
                .serving
                .filter(|_| has_work)
                .map(AvailabilityProbe::start);
            let outcomes = run
                .apply(planned.plan, later, planned.context, events)
                .await?;
            is_outdated |= !outcomes.is_empty() && phase.changes_hosts();
            results.push(PhaseResult {
                summary: planned.summary,
                outcomes,
                availability: match probe {
                    Some(probe) => probe.finish().await,
                    None => AvailabilityReport::default(),
                },
            });
        }
        Ok((run, results))
    }
}
