//! Gives each phase of a rebuild the steps that it shares with the creation of a cluster, and what its
//! steps need to run.

use etcdha_engine::Context;
use etcdha_inventory::Inventory;
use etcdha_planner::commands::apply::external_etcd::Part;
use etcdha_planner::commands::apply::join;
use etcdha_planner::commands::apply::stage::of_steps;
use etcdha_planner::commands::restore::rebuild::Phase;
use etcdha_steps::Plan;

use super::{RebuildRun, first_master};
use crate::ObserveError;
use crate::apply::create::etcd;
use crate::apply::{http_proxy, stage};
use crate::run::phases::{self, PlannedPhase};

impl phases::Phase for Phase {
    type Shared = RebuildRun;
    type Summary = ();

    async fn plan_now(&self, run: &RebuildRun) -> Result<PlannedPhase<()>, ObserveError> {
        if *self == Self::EtcdCertificates && run.rebuild.request.backup.etcd_ca().is_some() {
            let masters = run.bare.as_ref().map(|bare| &bare.facts);
            let (plan, authority) = etcd::certificates(&run.apply, masters, &run.facts.external)?;
            let mut planned = run.with_context(*self, plan);
            planned.context.authority = authority;
            return Ok(planned);
        }
        let inventory = Box::pin(run.observe_again(*self)).await?;
        let mut planned = run.plan(*self, &inventory)?;
        if *self == Self::Etcd(Part::Verify) && !planned.plan.is_empty() {
            planned.context.access = Some(run.apply.etcd()?);
        }
        Ok(planned)
    }

    /// These can be planned only when the CA is back, and when an apiserver serves.
    fn may_gain_work(&self) -> bool {
        matches!(
            self,
            Self::EtcdCertificates | Self::KubeadmConfig | Self::TakeOver
        )
    }
}

impl RebuildRun {
    /// Plans a phase, apart from etcd's certificates, which need the CA to be back.
    pub(super) fn plan(
        &self,
        phase: Phase,
        inventory: &Inventory,
    ) -> Result<PlannedPhase<()>, ObserveError> {
        let plan = match self.of_creation(phase)? {
            Some(mut shared) => {
                shared
                    .steps
                    .extend(self.rebuild.plan(phase, inventory)?.steps);
                shared
            }
            None => self.rebuild.plan(phase, inventory)?,
        };
        Ok(self.with_context(phase, plan))
    }

    fn of_creation(&self, phase: Phase) -> Result<Option<Plan>, ObserveError> {
        let apply = &self.apply;
        let Some(bare) = &self.bare else {
            return Ok(None);
        };
        Ok(Some(match phase {
            Phase::Packages => stage::packages(apply, &bare.facts)?,
            Phase::Preflight if !bare.is_resumed => {
                of_steps(join::preflight(&apply.planning(), &bare.facts))
            }
            Phase::Prepare => {
                let mut plan = stage::prepare(&apply.spec, &bare.facts)?;
                plan.steps
                    .extend(http_proxy::plan(&apply.spec, &bare.facts)?);
                plan
            }
            Phase::FirstMaster => first_master::front_ends(&apply.spec, bare)?,
            _ => return Ok(None),
        }))
    }

    fn with_context(&self, phase: Phase, mut plan: Plan) -> PlannedPhase<()> {
        phase.headline().clone_into(&mut plan.headline);
        let mut context = Context {
            snapshot: Some(self.snapshot.clone()),
            ..self.apply.context_for(&plan)
        };
        if let (Phase::SupplyEtcd, Some(program)) = (phase, &self.apply.add.program) {
            context.packages = program.contents();
        }
        PlannedPhase::new(plan, context)
    }
}
