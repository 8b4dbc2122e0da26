//! Runs `certs rotate` for the keys of Kubernetes. Each stage is a phase, and is planned from the hosts.

mod facts;
mod record;

use std::cell::RefCell;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::{Context, Events};
use etcdha_inventory::certificate_files::CertificateUse;
use etcdha_inventory::{Fact, Inventory};
use etcdha_planner::commands::cert_lifetime::keys::{
    Course, PlannedStage, preflight, repair, was_killed_at_its_end,
};
use etcdha_planner::commands::cert_lifetime::{Renewal, ensure_intact};
use etcdha_planner::request::{Key, KeysRequest, RotateOptions};
use etcdha_steps::Plan;
use etcdha_steps::key_rotation::RotationStage;
use zeroize::Zeroizing;

use super::rotation::Rotation;
use super::{access_during_rotation, add_etcd_rotation, inventory_of, leaf_keys, observe};
use crate::ObserveError;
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
    let (mut inventory, found) = Box::pin(sources.collect()).await?;
    let keys = preflight::choose_keys(&request.keys, &inventory, spec)?;
    if inventory
        .keys
        .known()
        .is_some_and(|facts| facts.rotation.is_none())
    {
        if keys.is_empty() || was_killed_at_its_end(&options) {
            return Ok(None);
        }
        // No key is made for a rotation that can't begin.
        preflight::check(&Renewal::of(&inventory, &options)?, &keys)?;
        let prepared = record::prepare(spec, &found, keys)?;
        inventory
            .keys
            .known_mut()
            .into_iter()
            .for_each(|facts| facts.rotation = Some(prepared.clone()));
    }
    sources.add_new_keys(&found, request.options, &mut inventory)?;
    let mut course = Course::of(&inventory, &options, request.options)?;
    let (plan, stages) = course.plan(&inventory, &options)?;
    let mut planned = Vec::new();
    for (stage, predicted) in course.stages.iter().zip(stages) {
        // The later stages are planned again, and only then change the access.
        let phase = if planned.is_empty() {
            sources.phase_of(predicted, &inventory)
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

    /// Applies the stages, and ends the run. Returns the access to etcd that works afterwards.
    ///
    /// # Errors
    /// A step has failed, or a later stage is refused when its turn comes.
    pub async fn apply(
        self,
        run: ActiveRun<'_>,
        events: &dyn Events,
    ) -> Result<ClusterAccess, RunError> {
        let (run, _) = Box::pin(self.phases.apply(&self.run, run, &[], events)).await?;
        run.finish(events);
        Ok(self.run.sources.access.into_inner())
    }
}

impl Phase for Stage {
    type Shared = RotationRun;
    type Summary = ();

    async fn plan_now(&self, run: &RotationRun) -> Result<PlannedPhase<()>, ObserveError> {
        let RotationRun { sources, course } = run;
        let (mut inventory, found) = Box::pin(sources.collect()).await?;
        sources.add_new_keys(&found, course.options, &mut inventory)?;
        let planned = course.plan_stage(self.0, &inventory, &sources.request.options())?;
        Ok(sources.phase_of(planned, &inventory))
    }
}

impl Sources {
    fn passphrase(&self) -> Option<&str> {
        self.passphrase.as_deref().map(String::as_str)
    }

    /// The members come first, because a continued run waits there for what was restarting.
    async fn collect(&self) -> Result<(Inventory, CertificateUse), ObserveError> {
        let (spec, access) = (&self.request.spec, self.access.borrow().clone());
        let members = Box::pin(maintenance::observe(&self.request, &access)).await;
        let found = observe(spec, self.passphrase())?;
        let certificates = inventory_of(&self.request, &found);
        // An expired certificate explains why no member answers.
        ensure_intact(&Renewal::of(&certificates, &self.request.options())?)?;
        let members = members?;
        let inventory = Inventory {
            keys: Fact::of(Box::pin(facts::observe(spec)).await?.map(Some)),
            certificate_use: certificates.certificate_use,
            ..members
        };
        Ok((inventory, found))
    }

    /// Adds new keys for the leaves that still have old ones, and the rotation of etcd's CA while that is due.
    fn add_new_keys(
        &self,
        found: &CertificateUse,
        options: RotateOptions,
        inventory: &mut Inventory,
    ) -> Result<(), ObserveError> {
        let spec = &self.request.spec;
        let Some(rotation) = inventory
            .keys
            .known()
            .and_then(|facts| facts.rotation.clone())
        else {
            return Ok(());
        };
        if let Some(certificates) = inventory.certificate_use.known_mut() {
            for ca in rotation.authorities.values() {
                leaf_keys::add(spec, certificates, &ca.old)?;
            }
        }
        if rotation.record.keys.contains(&Key::EtcdCa) {
            let of_etcd = Rotation::open(spec, found, options.for_peers, self.passphrase())?;
            if !of_etcd.is_new
                || rotation.record.old_etcd_ca == Some(record::identify(&of_etcd.old))
            {
                add_etcd_rotation(spec, of_etcd, found, &self.access.borrow(), inventory)?;
            }
        }
        Ok(())
    }

    fn phase_of(&self, planned: PlannedStage, inventory: &Inventory) -> PlannedPhase<()> {
        let access =
            access_during_rotation(&self.access.borrow(), inventory, planned.own_chain.as_ref());
        self.access.replace(access.clone());
        let context = Context {
            access: Some(access),
            ..self.request.spec.context_for(&planned.plan)
        };
        PlannedPhase::new(planned.plan, context)
    }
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
    inventory.retired_cas = retired::observe(
        &request.spec,
        &found.stored,
        etcdha_steps::ApiClient::TIMEOUT,
    )
    .await;
    Ok(repair::plan(&Renewal::of(&inventory, &request.options())?)?)
}
