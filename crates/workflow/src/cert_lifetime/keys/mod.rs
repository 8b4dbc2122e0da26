//! Runs `certs rotate` for the keys of Kubernetes. Each stage is a phase, and is planned from the hosts.

mod facts;
mod record;

use std::cell::RefCell;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::{Context, Events};
use etcdha_inventory::Inventory;
use etcdha_inventory::certificate_files::CertificateUse;
use etcdha_inventory::keys::RotationFacts;
use etcdha_planner::commands::cert_lifetime::keys::{
    Course, PlannedStage, older_pods, preflight, repair, was_killed_at_its_end,
};
use etcdha_planner::commands::cert_lifetime::{Renewal, ensure_intact};
use etcdha_planner::guards::known::unreadable;
use etcdha_planner::request::{Key, KeyChoice, KeysRequest, RotateOptions};
use etcdha_steps::key_rotation::RotationStage;
use etcdha_steps::{ApiClient, Plan};
use zeroize::Zeroizing;

use super::rotation::Rotation;
use super::{
    access_during_rotation, inventory_of, leaf_keys, observe, prepare_etcd_rotation,
    with_kubeconfig,
};
use crate::ObserveError;
use crate::answering;
use crate::certs::retired;
use crate::maintenance::{self, RollingRequest};
use crate::run::phases::{Phase, Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};

/// A rotation whose stages are all planned.
pub struct PlannedRotation {
    /// The steps of all stages.
    pub plan: Plan,
    run: RotationRun,
    phases: Phases<Stage>,
}

/// What the stages are planned with.
struct RotationRun {
    sources: Sources,
    course: Course,
}

struct Sources {
    request: RollingRequest,
    /// The passphrase of etcd's CA.
    passphrase: Option<Zeroizing<String>>,
    /// The access to etcd, which a stage replaces together with etcd's CA.
    access: RefCell<ClusterAccess>,
}

struct Stage(RotationStage);

/// Plans the stages of a rotation. Returns `None` if the request is to finish one, and none is under way.
///
/// # Errors
/// Facts can't be collected, or one of the stages is refused.
pub async fn plan(
    rolling: RollingRequest,
    request: &KeysRequest,
    passphrase: Option<Zeroizing<String>>,
    access: ClusterAccess,
) -> Result<Option<PlannedRotation>, ObserveError> {
    // The operator's kubeconfig is among those that are locked out.
    let rolling = RollingRequest {
        kubeconfig: None,
        ..rolling
    };
    let mut sources = Sources {
        request: rolling,
        passphrase,
        access: access.into(),
    };
    let (spec, options) = (&sources.request.spec, sources.request.options());
    let (inventory, mut facts, found) = Box::pin(sources.collect()).await?;
    let keys = preflight::choose_keys(&request.keys, &inventory, &facts.keys, spec)?;
    if facts.keys.rotation.is_none() {
        if keys.is_empty() || was_killed_at_its_end(&options) {
            return Ok(None);
        }
        // No key is made for a rotation that can't begin.
        let renewal = Renewal::of(&inventory, &facts.certificates, &options)?;
        preflight::check(&renewal, &facts.keys, &keys)?;
        preflight::ensure_writable(Box::pin(facts::try_writes(spec, &facts.keys, &keys)).await)?;
        facts.keys.rotation = Some(record::prepare(spec, &found, keys)?);
    }
    sources.add_new_keys(&found, request.options, &mut facts)?;
    let mut course = Course::of(&facts, &options, request.options)?;
    course.restarts_pods = request.keys == KeyChoice::UnderWay && course.retires_ca();
    let (plan, stages) = course.plan(&inventory, &facts, &options)?;
    let mut planned = Vec::new();
    for (stage, predicted) in course.stages.iter().zip(stages) {
        // The later stages are planned again, and only then change the access.
        let phase = if planned.is_empty() {
            sources.phase_of(predicted, &facts)
        } else {
            PlannedPhase::new(predicted.plan, Context::default())
        };
        planned.push((Stage(*stage), phase));
    }
    sources.request.interrupted = None;
    Ok(Some(PlannedRotation {
        plan,
        run: RotationRun { sources, course },
        phases: Phases {
            planned,
            are_predictions: false,
        },
    }))
}

impl PlannedRotation {
    pub fn course(&self) -> &Course {
        &self.run.course
    }

    /// Applies the stages. Returns the run, and the access to etcd that works afterwards.
    ///
    /// # Errors
    /// A step has failed, or a later stage is refused when its turn comes.
    pub async fn apply<'r>(
        self,
        run: ActiveRun<'r>,
        events: &dyn Events,
    ) -> Result<(ActiveRun<'r>, ClusterAccess), RunError> {
        let (run, _) = Box::pin(self.phases.apply(&self.run, run, &[], events)).await?;
        Ok((run, self.run.sources.access.into_inner()))
    }
}

impl Phase for Stage {
    type Shared = RotationRun;
    type Summary = ();

    async fn plan_now(&self, run: &RotationRun) -> Result<PlannedPhase<()>, ObserveError> {
        let RotationRun { sources, course } = run;
        let (inventory, mut facts, found) = Box::pin(sources.collect()).await?;
        sources.add_new_keys(&found, course.options, &mut facts)?;
        let planned = course.plan_stage(self.0, &inventory, &facts, &sources.request.options())?;
        Ok(sources.phase_of(planned, &facts))
    }
}

impl Sources {
    fn passphrase(&self) -> Option<&str> {
        self.passphrase.as_deref().map(String::as_str)
    }

    /// The members come first, because a continued run waits there for what was restarting.
    async fn collect(&self) -> Result<(Inventory, RotationFacts, CertificateUse), ObserveError> {
        let (spec, access) = (&self.request.spec, self.access.borrow().clone());
        let members = Box::pin(maintenance::observe(&self.request, &access)).await;
        let _observation = observe::observation(spec);
        let found = observe(spec, self.passphrase())?;
        let certificates = with_kubeconfig(&self.request, &found);
        let without_members = inventory_of(&self.request, &found);
        // An expired certificate explains why no member answers.
        ensure_intact(&Renewal::of(
            &without_members,
            &certificates,
            &self.request.options(),
        )?)?;
        let members = members?;
        let keys = Box::pin(facts::observe(spec)).await?;
        let facts = RotationFacts {
            certificates,
            keys: keys.map_err(|why| unreadable("the keys of Kubernetes", why))?,
            etcd_ca: None,
        };
        Ok((members, facts, found))
    }

    /// Adds new keys for the leaves that still have old ones, and the rotation of etcd's CA while that is due.
    fn add_new_keys(
        &self,
        found: &CertificateUse,
        options: RotateOptions,
        facts: &mut RotationFacts,
    ) -> Result<(), ObserveError> {
        let spec = &self.request.spec;
        let Some(rotation) = &facts.keys.rotation else {
            return Ok(());
        };
        let certificates = &mut facts.certificates;
        for ca in rotation.authorities.values() {
            leaf_keys::add(spec, certificates, &ca.old)?;
        }
        if rotation.record.keys.contains(&Key::EtcdCa) {
            let of_etcd = Rotation::open(spec, found, options.for_peers, self.passphrase())?;
            if !of_etcd.is_new
                || rotation.record.old_etcd_ca == Some(record::identify(&of_etcd.old))
            {
                let access = self.access.borrow();
                let state = prepare_etcd_rotation(spec, of_etcd, found, &access, certificates)?;
                facts.etcd_ca = Some(state);
            }
        }
        Ok(())
    }

    fn phase_of(&self, planned: PlannedStage, facts: &RotationFacts) -> PlannedPhase<()> {
        let access = access_during_rotation(
            &self.access.borrow(),
            facts.etcd_ca.as_ref(),
            planned.own_chain.as_ref(),
        );
        self.access.replace(access.clone());
        let context = Context {
            access: Some(access),
            ..self.request.spec.context_for(&planned.plan)
        };
        PlannedPhase::new(planned.plan, context)
    }
}

/// Plans what is left of a rotation whose keys are retired.
///
/// # Errors
/// Facts can't be collected.
pub async fn plan_pod_restarts(request: &RollingRequest) -> Result<Plan, ObserveError> {
    let spec = &request.spec;
    let pods = Box::pin(retired::older_pods(spec)).await?;
    let (_, api, _) = Box::pin(answering::find_source(
        spec,
        &answering::reachable(spec),
        ApiClient::TIMEOUT,
    ))
    .await?;
    Ok(older_pods::plan(&pods, api, request.options().wait_seconds))
}

/// Plans `certs rotate --repair`.
///
/// # Errors
/// Facts can't be collected, or a rotation is under way.
pub async fn plan_repair(
    request: &RollingRequest,
    found: &CertificateUse,
) -> Result<Plan, ObserveError> {
    let mut inventory = inventory_of(request, found);
    inventory.retired_cas =
        retired::observe(&request.spec, &found.stored, ApiClient::TIMEOUT).await;
    let found = with_kubeconfig(request, found);
    Ok(repair::plan(&Renewal::of(
        &inventory,
        &found,
        &request.options(),
    )?)?)
}
