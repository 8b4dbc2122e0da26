//! A phase of `apply` or `reset` on a cluster that runs.

use std::sync::Arc;
use std::time::Duration;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::Context;
use etcdha_host::Observation;
use etcdha_inventory::node_setup::SetupPart;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_model::RefusalId;
use etcdha_planner::commands::apply::order::{Work, add_etcd_names};
use etcdha_planner::commands::apply::stage::Stage;
use etcdha_planner::commands::apply::{ApplyFacts, components, proxy_restart, repair};
use etcdha_planner::simulator::changes_members;
use etcdha_steps::{Plan, Step};
use tokio::time::{Instant, sleep};

use super::{ApplyRequest, absent, etcd_changes, observation, observe, setup};
use crate::ObserveError;
use crate::member::phases::{self as members, MemberChange, Predicted, Summary};
use crate::run::phases::{self, PlannedPhase};

/// How long the Nodes that have just joined get to become ready.
const NODES_READY: Duration = Duration::from_secs(120);

/// Longest wait for an apiserver to be ready again. It may fail its checks while many nodes reconnect.
const APISERVER_READY: Duration = Duration::from_secs(30);

const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Phase {
    work: Work,
    request: Arc<ApplyRequest>,
    /// The state before the first phase, from which all phases are predicted.
    initial: Arc<ApplyFacts>,
}

/// Plans these phases of `command`, and changes nothing. It collects the facts that are still missing
/// for them, apart from the hosts that join, which the guards have needed before.
pub(super) async fn plan_all(
    command: &str,
    mut works: Vec<Work>,
    request: &Arc<ApplyRequest>,
    mut observed: ApplyFacts,
    access: &ClusterAccess,
) -> Result<MemberChange<Phase>, ObserveError> {
    works.retain(|work| request.repaired.is_none() || repair::needs(work));
    if let Some(broken) = &request.repaired {
        tracing::info!(?broken, "a repair skips the phases that change other nodes");
    }
    let mut parts = Vec::from_iter(works.iter().flat_map(Work::needs).copied());
    parts.retain(|part| *part != SetupPart::Newcomers);
    Box::pin(setup::add_from_api(request, &parts, &mut observed)).await?;
    setup::add(request, &parts, &mut observed)?;
    let initial = Arc::new(observed);
    let phases = works.into_iter().map(|work| Phase {
        work,
        request: Arc::clone(request),
        initial: Arc::clone(&initial),
    });
    MemberChange::plan_in_order(command, phases.collect(), Vec::new(), access).await
}

/// Collects what a phase needs to know about these nodes now, and plans it. No apiserver is asked.
pub(crate) fn plan_for_nodes(
    stage: &Stage,
    request: &ApplyRequest,
    facts: &ClusterNodes,
) -> Result<Plan, ObserveError> {
    let mut observed = request.facts_about(Some(facts.clone()));
    setup::add(request, stage.needs(), &mut observed)?;
    Ok(stage.plan(&request.planning(), &observed)?)
}

impl Phase {
    /// Collects the facts for a phase whose turn has come.
    async fn collect(&self, stage: &Stage) -> Result<ApplyFacts, ObserveError> {
        let request = &self.request;
        let _observation = observation(&request.spec);
        let mut observed = request.facts_about(None);
        if !request.is_etcd_only() {
            observed.nodes = Some(Box::pin(observe::observe(request)).await?);
        }
        Box::pin(setup::add_from_api(request, stage.needs(), &mut observed)).await?;
        setup::add(request, stage.needs(), &mut observed)?;
        Ok(observed)
    }

    /// Returns how long the phase is planned again after a refusal that earlier phases may have caused.
    fn patience_with(&self, refusal: RefusalId) -> Duration {
        match (refusal, &self.work) {
            // A new master is NotReady until the network plugin has started there.
            (RefusalId::NodeAboutToFail, Work::Turns(_)) => NODES_READY,
            (RefusalId::NoApiserver, _) => APISERVER_READY,
            _ => Duration::ZERO,
        }
    }

    fn on_nodes(
        &self,
        stage: &Stage,
        observed: &ApplyFacts,
        access: &ClusterAccess,
    ) -> Result<PlannedPhase<Summary>, ObserveError> {
        let plan = stage.plan(&self.request.planning(), observed)?;
        Ok(self.with_context(plan, access))
    }

    fn with_context(&self, plan: Plan, access: &ClusterAccess) -> PlannedPhase<Summary> {
        let context = Context {
            access: Some(access.clone()),
            ..self.request.context_for(&plan)
        };
        PlannedPhase {
            plan,
            context,
            summary: Summary::Apply,
            serving: Some(access.clone()),
        }
    }
}

impl phases::Phase for Phase {
    type Shared = ClusterAccess;
    type Summary = Summary;

    async fn plan_now(
        &self,
        access: &ClusterAccess,
    ) -> Result<PlannedPhase<Summary>, ObserveError> {
        let begin = Instant::now();
        loop {
            let planned = match &self.work {
                Work::Nodes(stage) => Box::pin(self.collect(stage))
                    .await
                    .and_then(|observed| self.on_nodes(stage, &observed, access)),
                _ => Box::pin(self.predict(access, &[])).await,
            };
            match &planned {
                Err(ObserveError::Refused(refusal))
                    if begin.elapsed() < self.patience_with(refusal.id) => {}
                _ => return planned,
            }
            sleep(INTERVAL).await;
            self.request.spec.hosts.forget_answers();
        }
    }

    fn may_gain_work(&self) -> bool {
        match self.work {
            Work::Nodes(
                Stage::Preflight
                | Stage::DeleteNodes
                | Stage::KubeProxy
                | Stage::Addons
                | Stage::RestoreApiservers
                | Stage::Declare
                | Stage::MemberCertificates
                | Stage::Proxy,
            ) => false,
            Work::Nodes(Stage::Prepare | Stage::BypassProxy) => self.request.packages.is_some(),
            Work::Nodes(Stage::Components) => self.initial.setup.components.known().is_some(),
            Work::Nodes(Stage::Schedule) => self.request.spec.backup.is_some(),
            _ => true,
        }
    }

    fn observation(&self) -> Option<Arc<Observation>> {
        matches!(self.work, Work::Nodes(_)).then(|| observation(&self.request.spec))
    }

    fn changes_hosts(&self) -> bool {
        self.work != Work::Nodes(Stage::Preflight)
    }
}

impl Predicted for Phase {
    async fn predict(
        &self,
        access: &ClusterAccess,
        earlier: &[Step],
    ) -> Result<PlannedPhase<Summary>, ObserveError> {
        let request = &self.request;
        let of_members = match &self.work {
            Work::Nodes(Stage::Components) if changes_members(earlier) => {
                let plan = components::announce(&request.planning(), &self.initial)?;
                return Ok(self.with_context(plan, access));
            }
            Work::Nodes(stage) => {
                let observed = ApplyFacts::clone(&self.initial).predict(earlier);
                return self.on_nodes(stage, &observed, access);
            }
            Work::Turns(change) => {
                let plan = Box::pin(etcd_changes::plan(*change, request, access, earlier)).await?;
                return Ok(self.with_context(plan, access));
            }
            Work::Add(add, _) => {
                let mut add = request.add.with(add.clone());
                if let Some(nodes) = &self.initial.nodes {
                    add_etcd_names(&mut add.spec, nodes);
                }
                members::Phase::Add(add)
            }
            Work::Remove { who, absent } => {
                let mut remove = request.remove.for_member(who);
                if let Some(member) = absent {
                    remove.spec = absent::with_member(&request.spec, member);
                }
                members::Phase::Remove(remove)
            }
            Work::UseAllMembers => members::Phase::UseAllMembers(request.repoint()),
        };
        let mut planned = Box::pin(of_members.predict(access, earlier)).await?;
        // A repair has skipped the phase for the clients.
        if let (Work::Add(_, Some(restart)), None) = (&self.work, &request.repaired) {
            proxy_restart::add_to(&mut planned.plan, restart);
        }
        Ok(planned)
    }

    fn warns_without_steps(&self) -> bool {
        match &self.work {
            Work::Nodes(_) => true,
            Work::Add(add, _) => add.existing.in_apply,
            Work::Remove { .. } | Work::UseAllMembers | Work::Turns(_) => false,
        }
    }
}
