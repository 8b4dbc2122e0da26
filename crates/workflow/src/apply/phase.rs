//! A phase of `apply` or `reset` on a cluster that runs.

use std::sync::Arc;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::Context;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_inventory::{Fact, Inventory};
use etcdha_planner::commands::apply::order::{Work, add_etcd_names};
use etcdha_planner::commands::apply::stage::{HostStage, Stage};
use etcdha_planner::guards::known::require_nodes;
use etcdha_steps::Plan;

use super::schedule::{self, ScheduleHosts};
use super::{ApplyRequest, absent, etcd_changes, newcomers, observe, stage};
use crate::ObserveError;
use crate::member::expected::Expected;
use crate::member::phases::{self as members, MemberChange, Predicted, Summary};
use crate::run::phases::{self, PlannedPhase};

pub(super) struct Phase {
    work: Work,
    request: Arc<ApplyRequest>,
    /// The state before the first phase, from which all phases are predicted.
    initial: Arc<Inventory>,
}

/// Plans these phases of `command`, and changes nothing.
pub(super) async fn plan_all(
    command: &str,
    works: Vec<Work>,
    request: &Arc<ApplyRequest>,
    inventory: Inventory,
    access: &ClusterAccess,
) -> Result<MemberChange<Phase>, ObserveError> {
    let nodes = inventory.nodes.known();
    let expected = Expected {
        nodes_to_join: Some(nodes.map(ClusterNodes::nodes_to_join).unwrap_or_default()),
        ..Expected::default()
    };
    let initial = Arc::new(inventory);
    let phases = works.into_iter().map(|work| Phase {
        work,
        request: Arc::clone(request),
        initial: Arc::clone(&initial),
    });
    MemberChange::plan_from(expected, command, phases.collect(), Vec::new(), access).await
}

impl Phase {
    /// Returns the initial inventory for a prediction, and otherwise collects the nodes again.
    async fn inventory(&self, is_prediction: bool) -> Result<Arc<Inventory>, ObserveError> {
        if is_prediction {
            return Ok(Arc::clone(&self.initial));
        }
        let mut facts = Box::pin(observe::observe(&self.request)).await?;
        if matches!(
            self.work,
            Work::Nodes(Stage::Preflight | Stage::Join | Stage::ControlPlane)
                | Work::Hosts(HostStage::Configure)
        ) {
            facts.newcomers = Box::pin(newcomers::observe(&self.request, &facts)).await?;
        }
        let mut inventory = self.request.empty_inventory();
        inventory.nodes = Fact::Known(facts);
        Ok(Arc::new(inventory))
    }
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
        match self.work {
            Work::Nodes(
                Stage::Preflight
                | Stage::DeleteNodes
                | Stage::KubeProxy
                | Stage::Addons
                | Stage::RestoreApiservers,
            )
            | Work::Hosts(HostStage::Declare | HostStage::Proxy) => false,
            Work::Hosts(HostStage::Prepare | HostStage::BypassProxy) => {
                self.request.packages.is_some()
            }
            Work::Hosts(HostStage::Schedule) => self.request.spec.backup.is_some(),
            _ => true,
        }
    }

    fn changes_hosts(&self) -> bool {
        self.work != Work::Nodes(Stage::Preflight)
    }
}

impl Predicted for Phase {
    async fn predict(
        &self,
        access: &ClusterAccess,
        expected: &mut Expected,
    ) -> Result<PlannedPhase<Summary>, ObserveError> {
        let request = &self.request;
        let is_prediction = expected.nodes_to_join.is_some();
        let planned = |plan: Plan, context| PlannedPhase {
            plan,
            context,
            summary: Summary::Apply,
            serving: Some(access.clone()),
        };
        // These steps may also run on nodes that are absent.
        let on_nodes = |plan: Plan| {
            let context = request.context_for(&plan);
            planned(plan, context)
        };
        let of_members = match &self.work {
            Work::Nodes(stage) => {
                let inventory = self.inventory(is_prediction).await?;
                return Ok(on_nodes(stage.plan(&request.planning(), &inventory)?));
            }
            Work::Hosts(HostStage::Schedule) if request.is_etcd_only() => {
                let hosts = ScheduleHosts::of_members(request, is_prediction)?;
                return Ok(on_nodes(schedule::plan(request, &hosts)?));
            }
            Work::Hosts(stage) => {
                let inventory = self.inventory(is_prediction).await?;
                let (_, facts) = require_nodes(&inventory)?;
                return Ok(on_nodes(
                    Box::pin(stage::plan(stage, request, facts, is_prediction)).await?,
                ));
            }
            Work::Turns(change) => {
                let plan = Box::pin(etcd_changes::plan(*change, request, access, expected)).await?;
                let context = Context {
                    access: Some(access.clone()),
                    ..request.spec.context_for(&plan)
                };
                return Ok(planned(plan, context));
            }
            Work::Add(add) => {
                let mut add = request.add.with(add.clone());
                if let Some(nodes) = self.initial.nodes.known() {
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
        Box::pin(of_members.predict(access, expected)).await
    }

    fn warns_without_steps(&self) -> bool {
        match &self.work {
            Work::Nodes(_) | Work::Hosts(_) => true,
            Work::Add(add) => add.existing.in_apply.is_some(),
            Work::Remove { .. } | Work::UseAllMembers | Work::Turns(_) => false,
        }
    }
}
