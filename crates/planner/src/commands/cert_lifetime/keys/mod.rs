//! `certs rotate`: new keys for Kubernetes, while its pods keep running.
//!
//! All named keys pass through three stages together, so that they share the restarts:
//!
//! | Stage | A CA | The service account key | The encryption key |
//! |---|---|---|---|
//! | Accept | Leaves get new keys, with a cross certificate | Both verify | Both decrypt |
//! | Use | Clients restart | The new one signs, and kubelets fetch new tokens | The new one encrypts, and objects are rewritten |
//! | Retire | Its files are replaced | Only the new one verifies | Only the new one is left |
//!
//! A stage is one phase of the run, with at most one round of restarts of the apiservers. etcd's CA is
//! replaced in one of those rounds. The last round also ends the watches that were opened with old
//! credentials, which an apiserver never checks again.
//!
//! The cross certificate is the new CA as signed by the old one. It lets clients that have only the old CA
//! accept the new leaves, and gives the old CA's leaves nothing. So `ca.crt` never holds two CAs, which
//! would stop the controller manager.
//!
//! Invariant: a stage is recorded on the masters only when all of it is done, and can be repeated whole.
//! So no plan has to guess which process has read which file.

mod notes;
pub mod older_pods;
pub mod preflight;
pub mod repair;
mod stages;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use etcdha_inventory::Inventory;
use etcdha_inventory::keys::{KeyRotation, RotationFacts};
use etcdha_model::Refusal;
use etcdha_steps::certificate_file::Chain;
use etcdha_steps::key_rotation::RotationStage;
use etcdha_steps::{Action, Plan, RecordPart, Step};

pub use notes::{Copies, result};

use super::Renewal;
use crate::Options;
use crate::guards::known::not_collected;
use crate::request::{Key, RotateOptions};
use crate::simulator::predict_with;

const COMMAND: &str = "certs rotate";

/// What one run is going to do.
#[derive(Clone, Debug)]
pub struct Course {
    pub keys: BTreeSet<Key>,
    /// The stages that it carries out.
    pub stages: Vec<RotationStage>,
    pub options: RotateOptions,
    /// What holds copies of old tokens.
    pub copies: Copies,
    /// What the operator has to do for each application of etcd, if etcd's CA is among the keys.
    pub handovers: Vec<String>,
    /// Where the service accounts' public keys are published outside the cluster, if that key is rotated.
    pub published: Option<String>,
    /// True if it stops after the first stage, because the new key has to be published before it signs.
    pub awaits_publication: bool,
    /// True if the old keys are still accepted afterwards.
    pub keeps_old: bool,
    /// True if it retires the keys of Kubernetes, and etcd's CA needs one more round of restarts.
    pub leaves_etcd_ca: bool,
    /// True if it ends with the restart of the pods that have the old CA.
    pub restarts_pods: bool,
}

#[derive(Debug)]
pub struct PlannedStage {
    pub plan: Plan,
    /// The certificates with which etcdha has to connect to etcd from this stage on, if those are new ones.
    pub own_chain: Option<Chain>,
}

fn rotation_of(facts: &RotationFacts) -> Result<&KeyRotation, Refusal> {
    let rotation = facts.keys.rotation.as_ref();
    rotation.ok_or_else(|| not_collected("the new keys"))
}

impl Course {
    /// Decides how far the run goes. If copies of tokens are in use, or applications have certificates of
    /// etcd's CA, it stops once by itself before the old keys are retired. If the service accounts'
    /// keys are published, it also stops once before the new one signs.
    ///
    /// # Errors
    /// A fact is missing.
    pub fn of(
        facts: &RotationFacts,
        options: &Options,
        rotate: RotateOptions,
    ) -> Result<Self, Refusal> {
        let rotation = rotation_of(facts)?;
        let done = rotation.record.done;
        let copies = Copies::of(&facts.keys, rotation);
        let handovers = if rotation.record.keys.contains(&Key::EtcdCa) {
            super::applications::handovers(&facts.certificates.stored)
        } else {
            Vec::new()
        };
        let needs_person =
            !copies.is_empty() || !(handovers.is_empty() || rotate.allow_other_clients);
        let was_to_stop = options.interrupted.is_some() && ends_of(options).is_empty();
        let has_not_stopped = done < Some(RotationStage::Use) || was_to_stop;
        let has_tokens = rotation.record.keys.contains(&Key::ServiceAccounts);
        // The restarts of the continued run have reset the apiservers' counts of stale tokens.
        let needs_person = needs_person || (has_tokens && was_to_stop);
        let published = notes::published_keys(&facts.keys).filter(|_| has_tokens);
        let awaits_publication = published.is_some()
            && (done.is_none()
                || (done == Some(RotationStage::Accept) && was_to_stop_early(options)));
        let keeps_old = done != Some(RotationStage::Retire)
            && (rotate.keep_old || awaits_publication || (needs_person && has_not_stopped));
        let mut stages = RotationStage::ALL.to_vec();
        // The last stage also removes the record, so it is never over while that exists.
        stages.retain(|stage| match stage {
            RotationStage::Retire => !keeps_old,
            RotationStage::Use if awaits_publication => false,
            earlier => Some(*earlier) > done,
        });
        tracing::info!(
            ?done,
            ?stages,
            needs_person,
            awaits_publication,
            keeps_old,
            "decided how far this run of the rotation goes"
        );
        Ok(Self {
            keys: rotation.record.keys.clone(),
            stages,
            options: rotate,
            copies,
            handovers,
            published,
            awaits_publication,
            keeps_old,
            leaves_etcd_ca: false,
            restarts_pods: false,
        })
    }

    /// Returns true if the pods that run now have a retired CA afterwards.
    pub fn retires_ca(&self) -> bool {
        self.keys.contains(&Key::Ca) && !self.keeps_old
    }

    /// Plans every stage on the inventory that the earlier ones are predicted to leave, and joins them.
    ///
    /// # Errors
    /// One of the stages is refused.
    pub fn plan(
        &mut self,
        inventory: &Inventory,
        facts: &RotationFacts,
        options: &Options,
    ) -> Result<(Plan, Vec<PlannedStage>), Refusal> {
        let request = Renewal::of(inventory, &facts.certificates, options)?;
        let names = Vec::from_iter(self.keys.iter().map(|key| key.as_str())).join(", ");
        let mut joined = Plan {
            command: COMMAND.to_owned(),
            headline: format!("rotate the keys of cluster {}: {names}", request.spec.name),
            ..Plan::default()
        };
        let (mut inventory, mut facts) = (inventory.clone(), facts.clone());
        let (mut options, mut stages) = (options.clone(), Vec::new());
        for stage in &self.stages {
            let planned = self.plan_stage(*stage, &inventory, &facts, &options)?;
            (inventory, facts) = predict_with(inventory, facts, &planned.plan.steps);
            options.interrupted = None;
            joined.append_phase(planned.plan.clone());
            stages.push(planned);
        }
        self.leaves_etcd_ca = !self.keeps_old && facts.etcd_ca.is_some();
        if !joined.is_empty() {
            notes::describe(&mut joined, self, request.spec, &facts.keys);
        }
        Ok((joined, stages))
    }

    /// Plans one stage from the hosts as they are.
    ///
    /// # Errors
    /// A node can't be reached, or a restart is refused.
    pub fn plan_stage(
        &self,
        stage: RotationStage,
        inventory: &Inventory,
        facts: &RotationFacts,
        options: &Options,
    ) -> Result<PlannedStage, Refusal> {
        let request = Renewal::of(inventory, &facts.certificates, options)?;
        let rotation = rotation_of(facts)?;
        preflight::check(&request, &facts.keys, &self.keys)?;
        Ok(stages::plan(&request, self, facts, rotation, stage)?)
    }
}

/// Returns for each step of the continued run that removes a record whether it has begun.
fn ends_of(options: &Options) -> Vec<bool> {
    let receipts = options.interrupted.iter();
    let steps = receipts.flat_map(|receipt| receipt.plan.steps.iter().zip(&receipt.steps));
    let ends = steps.filter(|(step, _)| matches!(&step.action, Action::RecordRotation(step) if step.part == RecordPart::End));
    ends.map(|(_, record)| record.state.has_begun()).collect()
}

/// Returns true if the continued run was to stop before it used the new keys.
fn was_to_stop_early(options: &Options) -> bool {
    let ends_use = |step: &Step| matches!(&step.action, Action::RecordRotation(step) if step.part == RecordPart::Done(RotationStage::Use));
    let continued = options.interrupted.as_ref();
    continued.is_some_and(|receipt| !receipt.plan.steps.iter().any(ends_use))
}

/// Returns true if the continued run was killed in its last step or after it, so that no key is left to
/// replace if no master has a record. If a run was killed after its last step, the one that continues it
/// has only the steps of the ending, and may be killed too.
pub fn was_killed_at_its_end(options: &Options) -> bool {
    let is_record = |step: &Step| matches!(step.action, Action::RecordRotation(_));
    let is_ending = |plan: &Plan| !plan.is_empty() && !plan.steps.iter().any(is_record);
    let continued = options.interrupted.as_ref();
    ends_of(options).last() == Some(&true) || continued.is_some_and(|it| is_ending(&it.plan))
}
