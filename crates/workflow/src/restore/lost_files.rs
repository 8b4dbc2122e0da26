//! Collects the facts for a repair of lost files, and runs the phases that the planner makes of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use etcdha_engine::{Context, Events};
use etcdha_host::kubeadm;
use etcdha_inventory::{Fact, Inventory};
use etcdha_model::{CaFiles, NodeName};
use etcdha_planner::commands::apply::stage::of_steps;
use etcdha_planner::commands::restore::lost_files::{
    KubeadmModel, Phase, Repair, RepairRequest, paths_to_examine,
};
use etcdha_planner::commands::restore::old_master::adopt_releases;
use etcdha_steps::{Action, InitFiles, KubeadmJoin, Plan, Step, Transient};

use super::{RebuildFile, first_master};
use crate::apply::create::etcd::observe_certificates;
use crate::apply::create::observe::{expected_facts, observe_nodes};
use crate::apply::{ApplyRequest, newcomers};
use crate::certs::generate;
use crate::collect::repairing;
use crate::hosts::files::operator_node;
use crate::hosts::files_in_use::with_files_in_use;
use crate::hosts::host_files::examine;
use crate::hosts::kubelet;
use crate::run::phases::{self, Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};
use crate::{Cluster, ObserveError};

/// What the phases are planned from.
pub struct RepairRun {
    request: ApplyRequest,
    repair: Repair,
    /// The state before the first phase.
    inventory: Inventory,
    paths: BTreeMap<NodeName, BTreeSet<PathBuf>>,
    /// The steps that write the cluster file, if that comes from the backup.
    cluster_file: Vec<Step>,
}

/// All that is going to be done.
pub struct PlannedRepair {
    /// The steps of all phases.
    pub plan: Plan,
    run: RepairRun,
    phases: Vec<(Phase, PlannedPhase<()>)>,
}

/// Plans all phases, and changes nothing.
///
/// # Errors
/// A host can't be read, or the planner refuses.
pub fn plan(
    mut request: ApplyRequest,
    mut inventory: Inventory,
    repair: RepairRequest,
    file: &RebuildFile,
) -> Result<PlannedRepair, ObserveError> {
    let backup = repair.backup.as_deref();
    let facts = repairing::observe(&request.spec, &repair.losses, backup)?;
    let mut cluster_file = Vec::new();
    if let Some(backup) = backup.filter(|_| file.contents.is_from_backup()) {
        let named = file.contents.named_paths(&request.file, backup);
        inventory.operator.files = Fact::Known(examine(&operator_node(), &named)?);
        cluster_file = file.contents.steps(&request.file, backup, &inventory)?;
    }
    let paths = paths_to_examine(&repair, &facts)?;
    repairing::examine(&request.spec, &mut inventory, &paths, &[])?;
    let repair = Repair::new(repair, &inventory, &facts)?;
    if let Some((holder, paths)) = &repair.ca_copy
        && let Some(holder) = request.spec.member(holder)
    {
        let mut spec = request.spec.clone();
        let [cert, key] = paths
            .each_ref()
            .map(|path| spec.node(holder).path(path).shown());
        spec.pki.ca = Some(CaFiles { cert, key });
        request.set_spec(spec);
    }
    let run = RepairRun {
        request,
        repair,
        inventory,
        paths,
        cluster_file,
    };
    let mut plan = Plan::default();
    let mut phases = Vec::new();
    for phase in Phase::ALL {
        let planned = if phase == Phase::EtcdCertificates
            && run.repair.delays_certificates(&run.inventory)?
        {
            PlannedPhase::new(Plan::default(), Context::default())
        } else {
            run.plan(phase, &run.inventory)?
        };
        plan.append_phase(planned.plan.clone());
        phases.push((phase, planned));
    }
    run.repair.describe(&mut plan);
    Ok(PlannedRepair { plan, run, phases })
}

impl phases::Phase for Phase {
    type Shared = RepairRun;
    type Summary = ();

    async fn plan_now(&self, run: &RepairRun) -> Result<PlannedPhase<()>, ObserveError> {
        let mut inventory = run.inventory.clone();
        repairing::examine(
            &run.request.spec,
            &mut inventory,
            &run.paths,
            &run.repair.members(),
        )?;
        run.repair.ensure_ready_for(*self, &inventory)?;
        let mut planned = run.plan(*self, &inventory)?;
        // The certificates for etcd's clients may not have existed before.
        if planned
            .plan
            .steps
            .iter()
            .any(|step| matches!(step.action, Action::WaitRestarted(_)))
        {
            planned.context.access = Some(run.request.etcd()?);
        }
        Ok(planned)
    }
}

impl RepairRun {
    fn plan(&self, phase: Phase, inventory: &Inventory) -> Result<PlannedPhase<()>, ObserveError> {
        let Self {
            request, repair, ..
        } = self;
        let mut authority = None;
        let mut plan = match phase {
            Phase::SharedFiles => {
                of_steps([self.cluster_file.clone(), repair.shared_files(inventory)?].concat())
            }
            Phase::EtcdCertificates => {
                let nodes = repair.uncertified(inventory)?;
                if nodes.is_empty() {
                    Plan::default()
                } else {
                    // A member's certificate is issued where its manifest looks for it.
                    let spec = with_files_in_use(request.spec.clone());
                    let (certs, found) = observe_certificates(request, &spec, nodes)?;
                    authority = found.authority;
                    generate::plan(&certs, &found.observed)?
                }
            }
            Phase::OwnFiles => {
                let mut kubeadm = BTreeMap::new();
                for model in repair.kubeadm_models(inventory)? {
                    kubeadm.insert(model.member.name.clone(), kubeadm_files(request, &model)?);
                }
                of_steps(repair.own_files(inventory, &kubeadm)?)
            }
            Phase::Start => of_steps(repair.start(inventory)?),
        };
        repair.headline(phase).clone_into(&mut plan.headline);
        let context = Context {
            authority,
            ..request.context_for(&plan)
        };
        Ok(PlannedPhase::new(plan, context))
    }
}

/// Returns the configuration and the patches with which kubeadm writes files like the model's.
fn kubeadm_files(
    request: &ApplyRequest,
    wanted: &KubeadmModel,
) -> Result<Transient<InitFiles>, ObserveError> {
    let KubeadmModel { member, model, .. } = wanted;
    let mut spec = request.spec.clone();
    let node = spec.node(member);
    adopt_releases(&mut spec, model);
    let installed = kubeadm::versions(&node.host)?;
    let (mut config, api) = first_master::configure(&spec, member, model, installed)?;
    if let Some(name) = kubelet::observe(&node)?.node_name {
        config.set_node_name(&name);
    }
    let mut patches = Vec::new();
    if wanted.needs_patches {
        let nodes = observe_nodes(&spec, [member].into_iter(), &[], &[])?;
        let facts = expected_facts(&spec, member, nodes, &config, api)?;
        for own in &facts.nodes {
            let rendered = newcomers::render(request, &facts, own, &node)?;
            patches = model.patches(&spec, member, &rendered)?;
        }
    }
    if !patches.is_empty() {
        config.use_patches(KubeadmJoin::PATCHES);
    }
    Ok(Transient::new(InitFiles {
        joint: None,
        config: config.text(),
        etcd: None,
        patches,
    }))
}

impl PlannedRepair {
    /// The cluster, with the place that etcd's CA is going to have.
    pub fn spec(&self) -> &Cluster {
        &self.run.request.spec
    }

    pub fn repair(&self) -> &Repair {
        &self.run.repair
    }

    /// Applies the phases and ends the run.
    ///
    /// # Errors
    /// A step failed, or a later phase is refused when its turn comes.
    pub async fn apply(self, run: ActiveRun<'_>, events: &dyn Events) -> Result<(), RunError> {
        let phases = Phases {
            planned: self.phases,
            are_predictions: true,
        };
        let (run, _) = Box::pin(phases.apply(&self.run, run, &[], events)).await?;
        drop(run.finish(events));
        Ok(())
    }
}
