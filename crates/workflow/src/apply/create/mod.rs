//! Creates a cluster on bare hosts: etcd and the first master. The other nodes then join it as they
//! would join any cluster.
//!
//! Masters that were all reinstalled need a restore, not a new cluster beside their workers.

pub(super) mod etcd;
pub(super) mod observe;

use etcd::EtcdPhase;
use etcdha_engine::{Context, Events};
use etcdha_inventory::nodes::Missing;
use etcdha_planner::commands::apply::stage::of_steps;
use etcdha_planner::commands::apply::still_used::Servers;
use etcdha_planner::commands::apply::{addons, create, hosts, join};
use etcdha_steps::{Action, InitFiles, InitPart, KubeadmInit, Plan, Step, Transient};
use observe::Bare;

use super::{ApplyRequest, check_hosts, http_proxy, stage};
use crate::ObserveError;
use crate::frontend::proxy;
use crate::receipts::APPLY;
use crate::run::phases::{self, Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};

pub(super) use observe::is_due;

/// The phases up to the first apiserver, planned.
pub(super) struct Creation {
    /// Their steps, and an outline of what follows.
    pub(super) plan: Plan,
    request: ApplyRequest,
    bare: Bare,
    phases: Vec<(Phase, Plan)>,
    later: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Packages,
    Preflight,
    Prepare,
    Etcd(EtcdPhase),
    Ca,
    Init,
}

fn all_phases() -> impl Iterator<Item = Phase> {
    [Phase::Packages, Phase::Preflight, Phase::Prepare]
        .into_iter()
        .chain(EtcdPhase::ALL.map(Phase::Etcd))
        .chain([Phase::Ca, Phase::Init])
}

impl Creation {
    pub(super) async fn plan(request: ApplyRequest) -> Result<Self, ObserveError> {
        let bare = observe::observe(&request)?;
        if !bare.is_resumed {
            let inventory = Box::pin(check_hosts::survey(
                &request,
                &bare.facts,
                Servers::Declared,
            ))
            .await?;
            hosts::check(&request.planning(), &inventory)?;
            proxy::check(&request.spec, &bare.facts.names())?;
        }
        let mut phases = Vec::new();
        for phase in all_phases() {
            let (plan, _) = Box::pin(phase.plan(&request, &bare, true)).await?;
            phases.push((phase, plan));
        }
        let mut plan = Plan {
            command: APPLY.to_owned(),
            notes: bare.notes.clone(),
            ..Plan::default()
        };
        for (_, phase) in &phases {
            plan.append_phase(phase.clone());
        }
        if let Some(path) = &request.spec.kubeadm.config {
            let path = path.display();
            plan.differences.push(format!(
                "kubeadm gets {path}, merged with the cluster file."
            ));
            for setting in bare.config.settings() {
                plan.add_detail(setting);
            }
        }
        let first_outlined = plan.steps.len();
        plan.append_phase(outline(&request, &bare)?);
        let later = plan.steps[first_outlined..].to_vec();
        if !later.is_empty() {
            plan.add_detail(format!(
                "The steps from {} on are an outline. They are planned once {} serves.",
                first_outlined + 1,
                bare.facts.source
            ));
        }
        Ok(Self {
            plan,
            request,
            bare,
            phases,
            later,
        })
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
        let (plan, context) = Box::pin(self.plan(&creation.request, &creation.bare, false)).await?;
        Ok(PlannedPhase::new(plan, context))
    }

    fn may_gain_work(&self) -> bool {
        false
    }
}

impl Phase {
    /// A prediction is made before the earlier phases have run, and is never applied.
    async fn plan(
        self,
        request: &ApplyRequest,
        bare: &Bare,
        is_prediction: bool,
    ) -> Result<(Plan, Context), ObserveError> {
        let (spec, facts) = (&request.spec, &bare.facts);
        let (headline, mut plan) = match self {
            Self::Packages => ("install the packages", stage::packages(request, facts)?),
            Self::Preflight => {
                let mut steps = join::preflight(&request.planning(), facts);
                steps.retain(|_| !bare.is_resumed);
                ("check the masters", of_steps(steps))
            }
            Self::Prepare => {
                let mut plan = stage::prepare(spec, facts)?;
                plan.steps.extend(http_proxy::plan(spec, facts)?);
                ("prepare the hosts", plan)
            }
            Self::Etcd(phase) => {
                return phase.plan(request, Some(facts), &bare.external, is_prediction);
            }
            Self::Ca => {
                etcd::ensure_unused(request, bare, is_prediction).await?;
                let step = init(bare, InitPart::Ca);
                ("make the cluster's CA", of_steps(vec![step]))
            }
            Self::Init => {
                // The first master needs only its own part of the front end.
                let mut plan = stage::frontend(spec, facts, &[])?;
                plan.steps.push(init(bare, InitPart::Cluster).independent());
                ("install the front end and create the cluster", plan)
            }
        };
        plan.headline = headline.to_owned();
        let context = request.context_for(&plan);
        Ok((plan, context))
    }
}

fn init(bare: &Bare, part: InitPart) -> Step {
    let files = InitFiles {
        config: bare.config.text(),
        etcd: bare.first_member.clone(),
        patches: Vec::new(),
    };
    let init = KubeadmInit {
        part,
        ignored_checks: Vec::new(),
        certificates_dir: bare.facts.kubeadm.config.certificates_dir().to_owned(),
        files: Transient::new(files),
    };
    Step::new(&bare.facts.source, Action::KubeadmInit(init))
}

/// The main steps by which the other nodes join.
pub(super) fn outline(request: &ApplyRequest, bare: &Bare) -> Result<Plan, ObserveError> {
    let mut facts = bare.facts.clone();
    facts.nodes.retain(|node| node.member.name != facts.source);
    for node in facts.nodes.iter().filter(|it| it.is_new_master()) {
        let missing = Missing {
            files: facts.kubeadm.config.shared_keys(),
            ..Missing::default()
        };
        facts.newcomers.expect_missing(&node.member.name, missing);
    }
    let phases = [
        ("join the nodes", join::nodes(&request.planning(), &facts)),
        (
            "add the other etcd members",
            create::growth(&request.planning(), &facts),
        ),
        (
            "start the new control planes",
            join::control_planes(&request.planning(), &facts),
        ),
        (
            "start the proxies",
            proxy::plan(&request.spec, &bare.facts.names())?.services,
        ),
        (
            "apply the add-ons",
            addons::plan(&request.planning(), &facts),
        ),
    ];
    let mut outline = Plan::default();
    for (headline, steps) in phases {
        outline.append_phase(Plan {
            headline: headline.to_owned(),
            ..of_steps(steps)
        });
    }
    Ok(outline)
}
