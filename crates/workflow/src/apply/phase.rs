//! A phase of `apply` or `reset` on a cluster that runs.

use std::sync::Arc;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_plan::Context;

use super::{ApplyRequest, EtcdChange, Stage};
use crate::ObserveError;
use crate::member::expected::Expected;
use crate::member::phases::{self as members, MemberChange, Predicted, Summary};
use crate::run::phases::{self, PlannedPhase};

/// What a phase does.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a run has only a few phases")]
pub(super) enum Work {
    Members(members::Phase),
    /// It changes no member.
    Nodes(Stage),
    /// It restarts the members in turn.
    Turns(EtcdChange),
}

pub(super) struct Phase {
    work: Work,
    request: Arc<ApplyRequest>,
    /// The state before the first phase, from which all phases are predicted.
    initial: Arc<ClusterNodes>,
}

/// Plans these phases of `command`, and changes nothing.
pub(super) async fn plan_all(
    command: &str,
    works: Vec<Work>,
    request: &Arc<ApplyRequest>,
    facts: ClusterNodes,
    access: &ClusterAccess,
) -> Result<MemberChange<Phase>, ObserveError> {
    let expected = Expected {
        nodes_to_join: Some(facts.nodes_to_join()),
        ..Expected::default()
    };
    let initial = Arc::new(facts);
    let phases = works.into_iter().map(|work| Phase {
        work,
        request: Arc::clone(request),
        initial: Arc::clone(&initial),
    });
    MemberChange::plan_from(expected, command, phases.collect(), Vec::new(), access).await
}

impl phases::Phase for Phase {
    type Shared = ClusterAccess;
    type Summary = Summary;

    async fn plan_now(
        &self,
        access: &ClusterAccess,
    ) -> Result<PlannedPhase<Summary>, ObserveError> {
        self.predict(access, &mut Expected::default()).await
    }

    fn may_gain_work(&self) -> bool {
        !matches!(&self.work, Work::Nodes(stage) if !stage.may_gain_work(&self.request))
    }

    fn changes_hosts(&self) -> bool {
        !matches!(self.work, Work::Nodes(Stage::Preflight))
    }
}

impl Predicted for Phase {
    async fn predict(
        &self,
        access: &ClusterAccess,
        expected: &mut Expected,
    ) -> Result<PlannedPhase<Summary>, ObserveError> {
        let request = &self.request;
        let (plan, context) = match &self.work {
            Work::Members(phase) => return Box::pin(phase.predict(access, expected)).await,
            Work::Turns(change) => {
                let plan = Box::pin(change.plan(request, access, expected)).await?;
                let context = Context {
                    access: Some(access.clone()),
                    ..request.spec.context_for(&plan)
                };
                (plan, context)
            }
            Work::Nodes(stage) => {
                let initial = expected.nodes_to_join.as_ref().map(|_| &*self.initial);
                let plan = Box::pin(stage.plan(request, initial)).await?;
                // Its steps may also run on nodes that are absent.
                let context = request.context_for(&plan);
                (plan, context)
            }
        };
        Ok(PlannedPhase {
            plan,
            context,
            summary: Summary::Apply,
            serving: Some(access.clone()),
        })
    }

    fn warns_without_steps(&self) -> bool {
        match &self.work {
            Work::Members(phase) => phase.warns_without_steps(),
            Work::Nodes(_) => true,
            Work::Turns(_) => false,
        }
    }
}
