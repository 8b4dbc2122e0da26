//! Creates a cluster on bare hosts: its etcd, and its masters if it has any.
//!
//! Masters that were all reinstalled need a restore, not a new cluster beside their workers.

pub(crate) mod etcd;
mod joint_start;
pub(crate) mod observe;

use etcdha_engine::{Context, Events};
use etcdha_inventory::node_setup::SetupPart;
use etcdha_planner::commands::apply::creation::{self, CreationFacts, Phase};
use etcdha_planner::commands::apply::external_etcd::{Part, own_hosts};
use etcdha_planner::commands::apply::still_used::Servers;
use etcdha_planner::commands::apply::{front_end, hosts};
use etcdha_steps::{Plan, Step};
use observe::Bare;

use super::{ApplyRequest, check_hosts, setup};
use crate::ObserveError;
use crate::new_host::EtcdProgram;
use crate::receipts::APPLY;
use crate::run::phases::{self, Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};

pub(super) use observe::is_due;

/// The phases of a creation, planned.
pub struct Creation {
    /// Their steps, and an outline of what follows.
    pub(super) plan: Plan,
    request: ApplyRequest,
    /// The hosts as they were before the first phase.
    bare: CreationFacts,
    phases: Vec<(Phase, Plan)>,
    later: Vec<Step>,
}

impl Creation {
    /// Checks the hosts of a cluster with masters, and plans its creation.
    pub(super) async fn with_masters(request: ApplyRequest) -> Result<Self, ObserveError> {
        let bare = observe::observe(&request)?;
        if !bare.is_resumed {
            let survey = check_hosts::survey(&request, &bare.facts, Servers::Declared);
            let (mut observed, mut checks) = Box::pin(survey).await?;
            hosts::check(&request.planning(), &observed, &checks)?;
            check_hosts::add_proxies(&request, &mut observed, &mut checks)?;
            front_end::check_proxies(&observed, &checks)?;
        }
        let facts = bare.creation_facts(&request);
        let (mut creation, after) = Box::pin(Self::plan(request, facts)).await?;
        let plan = &mut creation.plan;
        plan.notes.splice(0..0, bare.notes);
        if let Some(path) = &creation.request.spec.kubeadm.config {
            plan.differences.push(format!(
                "kubeadm gets {}, merged with the cluster file.",
                path.display()
            ));
            for setting in bare.config.settings() {
                plan.add_detail(setting);
            }
        }
        let first_outlined = plan.steps.len();
        plan.append_phase(creation::outline(&creation.request.planning(), &after)?);
        creation.later = plan.steps[first_outlined..].to_vec();
        if !creation.later.is_empty() {
            plan.add_detail(format!(
                "The steps from {} on are an outline. They are planned once {} serves.",
                first_outlined + 1,
                bare.facts.source
            ));
        }
        Ok(creation)
    }

    /// Plans each phase on what the earlier ones are going to leave. Returns that for the last one, too.
    pub(super) async fn plan(
        request: ApplyRequest,
        bare: CreationFacts,
    ) -> Result<(Self, CreationFacts), ObserveError> {
        let all = creation::phases(&request.spec);
        let mut facts = bare.clone();
        setup::add(
            &request,
            &Vec::from_iter(all.iter().flat_map(|phase| phase.needs()).copied()),
            &mut facts.apply,
        )?;
        if all.contains(&Phase::Certificates) {
            etcd::add_certificates(&request, &mut facts)?;
        }
        let external = &bare.hosts.external;
        if external.iter().any(|host| host.has_data) {
            let counted = Box::pin(etcd::add_keys(&request, &mut facts)).await;
            // An earlier run may have been killed before all members had started. They are asked again
            // when they have.
            if own_hosts(&request.spec, external)?.is_empty() {
                counted?;
            }
        }
        let mut whole = Plan {
            command: APPLY.to_owned(),
            ..Plan::default()
        };
        let mut phases = Vec::new();
        for phase in all {
            let plan = phase.plan(&request.planning(), &facts)?;
            facts = facts.predict(&plan.steps);
            whole.append_phase(plan.clone());
            phases.push((phase, plan));
        }
        let creation = Self {
            plan: whole,
            request,
            bare,
            phases,
            later: Vec::new(),
        };
        Ok((creation, facts))
    }

    /// Applies the phases, and returns the request for the rest of the run.
    pub(super) async fn apply<'r>(
        mut self,
        run: ActiveRun<'r>,
        events: &dyn Events,
    ) -> Result<(ActiveRun<'r>, ApplyRequest), RunError> {
        let predicted = self
            .phases
            .iter()
            .map(|(phase, plan)| (*phase, PlannedPhase::new(plan.clone(), Context::default())));
        let phases = Phases {
            planned: predicted.collect(),
            are_predictions: true,
        };
        let (run, _) = phases.apply(&self, run, &self.later, events).await?;
        self.request.declaration = None;
        Ok((run, self.request))
    }
}

impl phases::Phase for Phase {
    type Shared = Creation;
    type Summary = ();

    async fn plan_now(&self, creation: &Creation) -> Result<PlannedPhase<()>, ObserveError> {
        let request = &creation.request;
        let mut facts = creation.bare.clone();
        setup::add(request, self.needs(), &mut facts.apply)?;
        let mut authority = None;
        let mut access = None;
        match self {
            Self::Certificates => authority = etcd::add_certificates(request, &mut facts)?,
            Self::External(Part::Verify) => access = Some(request.etcd()?),
            Self::Ca => Box::pin(etcd::add_keys(request, &mut facts)).await?,
            _ => {}
        }
        let plan = self.plan(&request.planning(), &facts)?;
        let mut context = Context {
            authority,
            access,
            ..request.context_for(&plan)
        };
        if let Self::External(_) = self {
            context.packages = request
                .add
                .program
                .as_ref()
                .map(EtcdProgram::contents)
                .unwrap_or_default();
        }
        Ok(PlannedPhase::new(plan, context))
    }

    fn may_gain_work(&self) -> bool {
        false
    }
}

/// Returns the main steps by which the other nodes are going to join the first master.
pub(crate) fn outline(request: &ApplyRequest, bare: &Bare) -> Result<Plan, ObserveError> {
    let mut facts = bare.creation_facts(request);
    setup::add(request, &[SetupPart::Proxies], &mut facts.apply)?;
    Ok(creation::outline(&request.planning(), &facts)?)
}
