//! Gives each phase of a rebuild the steps that it shares with the creation of a cluster, and what its
//! steps need to run.

use etcdha_engine::Context;
use etcdha_inventory::Inventory;
use etcdha_inventory::rebuilding::Rebuilding;
use etcdha_planner::commands::apply::creation;
use etcdha_planner::commands::apply::external_etcd::Part;
use etcdha_planner::commands::restore::rebuild::Phase;
use etcdha_steps::Plan;

use super::{RebuildRun, first_master};
use crate::ObserveError;
use crate::apply::create::etcd;
use crate::apply::setup;
use crate::run::phases::{self, PlannedPhase};

impl phases::Phase for Phase {
    type Shared = RebuildRun;
    type Summary = ();

    async fn plan_now(&self, run: &RebuildRun) -> Result<PlannedPhase<()>, ObserveError> {
        if *self == Self::EtcdCertificates && run.rebuild.request.issues_etcd_certificates() {
            let mut facts = etcd::creation_facts(&run.apply, &run.facts.external);
            facts.apply.nodes = run.bare.as_ref().map(|bare| bare.facts.clone());
            let mut authority = etcd::add_certificates(&run.apply, &mut facts)?;
            let backup = &run.rebuild.request.backup;
            // The applications may still have only the old CA.
            if let (Some(authority), Some(_)) = (&mut authority, backup.etcd_ca_rotation()) {
                authority.add_cross(&backup.certificates());
            }
            let plan = creation::Phase::Certificates.plan(&run.apply.planning(), &facts)?;
            let mut planned = run.with_context(*self, plan);
            planned.context.authority = authority;
            return Ok(planned);
        }
        let (inventory, facts) = Box::pin(run.observe_again(*self)).await?;
        let mut planned = run.plan(*self, &inventory, &facts)?;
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
        facts: &Rebuilding,
    ) -> Result<PlannedPhase<()>, ObserveError> {
        let plan = match self.of_creation(phase)? {
            Some(mut shared) => {
                shared
                    .steps
                    .extend(self.rebuild.plan(phase, inventory, facts)?.steps);
                shared
            }
            None => self.rebuild.plan(phase, inventory, facts)?,
        };
        Ok(self.with_context(phase, plan))
    }

    fn of_creation(&self, phase: Phase) -> Result<Option<Plan>, ObserveError> {
        let apply = &self.apply;
        let Some(bare) = &self.bare else {
            return Ok(None);
        };
        let shared = match phase {
            Phase::Packages => creation::Phase::Packages,
            Phase::Preflight => creation::Phase::Preflight,
            Phase::Prepare => creation::Phase::Prepare,
            Phase::FirstMaster => return first_master::front_ends(apply, bare).map(Some),
            _ => return Ok(None),
        };
        let mut facts = bare.creation_facts(apply);
        setup::add(apply, shared.needs(), &mut facts.apply)?;
        Ok(Some(shared.plan(&apply.planning(), &facts)?))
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
