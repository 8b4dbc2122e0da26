//! Orders the steps of each stage of a rotation.

use std::path::PathBuf;

use etcdha_inventory::certificate_files::{
    APISERVER, CONTROLLER_MANAGER, CertificateFile, KUBELET, RotationState, SCHEDULER,
    kubernetes_dir,
};
use etcdha_inventory::keys::{KeyFacts, KeyRotation, RotationFacts};
use etcdha_inventory::restoring::FoundEncryption;
use etcdha_model::{NodeName, Refusal};
use etcdha_steps::certificate_file::{Chain, replace_ca};
use etcdha_steps::key_rotation::{MovedFiles, RotationRecord, RotationStage};
use etcdha_steps::{
    Action, ApiClient, CopyFromMaster, InstallKey, Plan, RecordPart, RecordRotation, RefillTokens,
    RetireCas, RewriteEncrypted, Step, Transient, VerifyKeys, WaitTokens,
};

use super::{COMMAND, Course, PlannedStage, older_pods};
use crate::commands::cert_lifetime::draft::Draft;
use crate::commands::cert_lifetime::{Renewal, Stop, rotate};
use crate::commands::frontend::proxy::reload_haproxy;
use crate::guards::known::not_collected;
use crate::request::{Key, RotateOptions};

struct Planner<'a> {
    draft: Draft<'a>,
    course: &'a Course,
    facts: &'a KeyFacts,
    rotation: &'a KeyRotation,
    etcd_ca: Option<&'a RotationState>,
    /// The masters' directory of certificates.
    directory: PathBuf,
    own_chain: Option<Chain>,
}

pub(super) fn plan<'a>(
    request: &'a Renewal<'a>,
    course: &'a Course,
    facts: &'a RotationFacts,
    rotation: &'a KeyRotation,
    stage: RotationStage,
) -> Result<PlannedStage, Stop> {
    let mut planner = Planner {
        draft: Draft::new(request),
        course,
        facts: &facts.keys,
        rotation,
        etcd_ca: facts.etcd_ca.as_ref(),
        directory: kubernetes_dir(request.spec),
        own_chain: None,
    };
    if rotation.record.done != Some(RotationStage::Retire) {
        planner.distribute_record()?;
        match stage {
            RotationStage::Accept => planner.accept_new_keys()?,
            RotationStage::Use => planner.use_new_keys()?,
            RotationStage::Retire => planner.retire_old_keys()?,
        }
        planner.record(&RecordPart::Done(stage));
    }
    if stage == RotationStage::Retire {
        if course.restarts_pods {
            let api = planner.api_of(&rotation.source)?;
            let restart = older_pods::step(api, request.options.wait_seconds);
            planner.draft.plan.steps.push(restart);
        }
        planner.record(&RecordPart::End);
    }
    let title = match stage {
        RotationStage::Accept => "accept the new keys",
        RotationStage::Use => "use the new keys",
        RotationStage::Retire => "retire the old keys",
    };
    let plan = Plan {
        title: Some(title.to_owned()),
        ..planner.draft.finish(COMMAND, title)
    };
    Ok(PlannedStage {
        plan,
        own_chain: planner.own_chain,
    })
}

impl Planner<'_> {
    fn accept_new_keys(&mut self) -> Result<(), Stop> {
        self.install(
            RotationStage::Accept,
            &[
                Key::Ca,
                Key::FrontProxyCa,
                Key::ServiceAccounts,
                Key::Encryption,
            ],
        );
        self.replace_leaves()?;
        if self.needs_restart_to_load() {
            self.mark_due(&[APISERVER]);
        }
        self.finish_round()
    }

    /// A kubelet that restarts fetches new tokens for its pods, so the clients follow the apiservers.
    fn use_new_keys(&mut self) -> Result<(), Stop> {
        self.replace_leaves()?;
        self.install(RotationStage::Use, &[Key::ServiceAccounts, Key::Encryption]);
        if self.needs_restart_to_load() {
            self.mark_due(&[APISERVER]);
        }
        if self.needs_restart_to_load() || self.course.keeps_old {
            let waits = self.course.keeps_old && !self.course.handovers.is_empty();
            self.rotate_etcd_ca(RotateOptions {
                keep_old: self.course.options.keep_old || waits,
                ..self.course.options
            })?;
        }
        if self.has(Key::Ca) {
            self.mark_due(&[KUBELET, CONTROLLER_MANAGER, SCHEDULER]);
        } else if self.has(Key::ServiceAccounts) {
            self.mark_due(&[KUBELET, CONTROLLER_MANAGER]);
        }
        self.finish_round()?;
        self.draft.restart_controller_managers_in_turns();
        self.draft.restart_clients();
        self.rewrite_objects()
    }

    /// It first looks again for whatever still has an old key, such as a node that has joined meanwhile.
    ///
    /// The CAs go first. They don't depend on the pods' tokens, so the controller managers can restart
    /// during the wait for those.
    fn retire_old_keys(&mut self) -> Result<(), Stop> {
        self.replace_leaves()?;
        self.draft.restart_clients();
        self.rewrite_objects()?;
        self.install(RotationStage::Retire, &[Key::Ca, Key::FrontProxyCa]);
        for ca in self.rotation.authorities.values() {
            self.draft.edit("trust only the new CA", |_, bundle| {
                replace_ca(bundle, &ca.old, &ca.new);
                Ok(())
            })?;
        }
        // A kubelet reloads the CA of its clients, and the last steps prove that.
        self.draft.due.retain(|(_, program)| *program != KUBELET);
        // The controller manager publishes the CA that it read at startup, so it must restart.
        self.draft.restart_controller_managers_together();
        self.replace_tokens()?;
        self.install(
            RotationStage::Retire,
            &[Key::ServiceAccounts, Key::Encryption],
        );
        self.mark_due(&[APISERVER]);
        self.rotate_etcd_ca(RotateOptions {
            keep_old: false,
            ..self.course.options
        })?;
        self.finish_round()?;
        self.draft.drop_precautionary_restarts();
        if self.has(Key::Ca) {
            for (node, digest) in &self.facts.haproxies {
                self.push(node, reload_haproxy(digest));
            }
        }
        self.draft.restart_clients();
        if !self.rotation.authorities.is_empty() {
            let source = &self.rotation.source;
            let retire = RetireCas {
                api: self.api_of(source)?,
                directory: self.directory.clone(),
                moved: self.moved_on(source),
            };
            self.push(source, Action::RetireCas(retire));
        }
        let source = &self.rotation.source;
        if let Some(wait) = self.draft.wait_for(source, CONTROLLER_MANAGER) {
            self.push(source, wait);
        }
        Ok(self.verify()?)
    }

    fn has(&self, key: Key) -> bool {
        self.course.keys.contains(&key)
    }

    /// Returns true if one of the keys is read only when an apiserver starts. It reloads certificates.
    fn needs_restart_to_load(&self) -> bool {
        self.has(Key::ServiceAccounts) || self.has(Key::Encryption)
    }

    fn push(&mut self, node: &NodeName, action: Action) {
        self.draft.plan.steps.push(Step::new(node, action));
    }

    fn mark_due(&mut self, programs: &[&str]) {
        let all = self.draft.observed.programs.keys();
        self.draft
            .due
            .extend(all.filter(|(_, name)| programs.contains(name)).cloned());
    }

    /// Restarts the apiservers that are still due after the round for etcd's CA, if there was one.
    fn finish_round(&mut self) -> Result<(), Stop> {
        let has_round = self
            .draft
            .plan
            .steps
            .iter()
            .any(|step| matches!(step.action, Action::RestartMember(_)));
        if !has_round || self.draft.is_due(APISERVER) {
            self.draft.restart_servers()?;
        }
        Ok(())
    }

    fn moved_on(&self, master: &NodeName) -> MovedFiles {
        self.draft.observed.stored.moved_on(master)
    }

    fn api_of(&self, master: &NodeName) -> Result<ApiClient, Refusal> {
        self.draft
            .api_of(master)
            .ok_or_else(|| not_collected(format!("the apiserver of {master}")))
    }

    /// Gives the record to every master, so that the loss of one loses no key that is in use.
    fn distribute_record(&mut self) -> Result<(), Refusal> {
        let KeyRotation {
            record,
            source,
            holders,
            ..
        } = self.rotation;
        if holders.is_empty() {
            let part = RecordPart::Begin {
                api: Box::new(self.api_of(source)?),
                record: Transient::new(record.clone()),
            };
            self.push(
                source,
                Action::RecordRotation(RecordRotation {
                    directory: self.directory.clone(),
                    part,
                }),
            );
        }
        for master in self.facts.masters.iter().map(|master| &master.name) {
            if master != source && !holders.contains(master) {
                let copy = CopyFromMaster {
                    from: source.clone(),
                    paths: vec![self.directory.join(RotationRecord::FILE_NAME)],
                    directories: Vec::new(),
                };
                self.push(master, Action::CopyFromMaster(copy));
            }
        }
        Ok(())
    }

    fn record(&mut self, part: &RecordPart) {
        for master in &self.facts.masters {
            let record = RecordRotation {
                directory: self.directory.clone(),
                part: part.clone(),
            };
            self.push(&master.name, Action::RecordRotation(record));
        }
    }

    fn install(&mut self, stage: RotationStage, keys: &[Key]) {
        for key in keys.iter().filter(|key| self.course.keys.contains(key)) {
            for master in &self.facts.masters {
                let configuration = match &master.encryption {
                    FoundEncryption::Config(path, _) if *key == Key::Encryption => {
                        Some(path.clone())
                    }
                    _ => None,
                };
                let install = InstallKey {
                    directory: self.directory.clone(),
                    moved: self.moved_on(&master.name),
                    key: *key,
                    stage,
                    configuration,
                };
                self.push(&master.name, Action::InstallKey(install));
            }
        }
    }

    /// Replaces the leaves that the old CAs have signed. A kubeconfig then trusts only the new CA, so the
    /// apiservers must present their new certificates first.
    fn replace_leaves(&mut self) -> Result<(), Refusal> {
        let is_served = |file: &CertificateFile| !file.servers.is_empty();
        for (key, ca) in &self.rotation.authorities {
            let what = "put in new keys and certificates";
            self.draft
                .replace_leaves(what, &ca.old, &ca.authority, &ca.cross, is_served)?;
            if *key == Key::Ca {
                let observed = self.draft.observed;
                self.draft.verify_served(|node, program| {
                    program == APISERVER && observed.runs(node, program)
                });
            }
            self.draft
                .replace_leaves(what, &ca.old, &ca.authority, &ca.cross, |_| true)?;
            self.draft.edit("trust only the new CA", |file, bundle| {
                if file.is_kubeconfig {
                    replace_ca(bundle, &ca.old, &ca.new);
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn rotate_etcd_ca(&mut self, options: RotateOptions) -> Result<(), Stop> {
        if let Some(rotation) = self.etcd_ca {
            self.own_chain =
                rotate::add_steps(&mut self.draft, rotation, options, false)?.own_chain;
        }
        Ok(())
    }

    fn rewrite_objects(&mut self) -> Result<(), Stop> {
        let Some(key) = &self.rotation.record.encryption else {
            return Ok(());
        };
        let source = &self.rotation.source;
        let mut rows = self.draft.request.inventory.apiserver_rows().iter();
        let pod = rows
            .find(|row| row.node == source.as_str())
            .and_then(|row| row.pod.known());
        let master = self
            .facts
            .masters
            .iter()
            .find(|master| master.name == *source);
        let (Some(pod), Some(FoundEncryption::Config(_, config))) =
            (pod, master.map(|master| &master.encryption))
        else {
            return Err(not_collected(format!("the apiserver of {source}")).into());
        };
        let rewrite = RewriteEncrypted {
            api: self.api_of(source)?,
            etcd: pod.etcd.clone(),
            resources: config.encrypted_resources(),
            key: Some(key.name.clone()),
        };
        self.push(source, Action::RewriteEncrypted(Box::new(rewrite)));
        Ok(())
    }

    fn replace_tokens(&mut self) -> Result<(), Refusal> {
        let Some(key) = &self.rotation.record.service_accounts else {
            return Ok(());
        };
        let source = &self.rotation.source;
        let (api, deadline_seconds) = (
            self.api_of(source)?,
            self.draft.request.options.wait_seconds,
        );
        let secrets = self.course.copies.secrets.clone();
        if !secrets.is_empty() {
            let refill = RefillTokens {
                api: api.clone(),
                secrets,
                key_id: key.id.clone(),
                deadline_seconds,
            };
            self.push(source, Action::RefillTokens(refill));
        }
        for (host, node) in self.kubelets() {
            let wait = WaitTokens {
                api: api.clone(),
                node,
                key_id: key.id.clone(),
                deadline_seconds,
            };
            self.draft.push_parallel(&host, Action::WaitTokens(wait));
        }
        Ok(())
    }

    /// Returns each host that has a kubelet, with the name of its Node.
    fn kubelets(&self) -> Vec<(NodeName, String)> {
        let programs = self
            .draft
            .observed
            .programs
            .keys()
            .filter(|(_, program)| *program == KUBELET);
        programs
            .filter_map(|(host, _)| Some((host.clone(), self.draft.node_name(host)?)))
            .collect()
    }

    /// The count in etcd has already proven the new encryption key.
    fn verify(&mut self) -> Result<(), Refusal> {
        if self.rotation.authorities.is_empty() && !self.has(Key::ServiceAccounts) {
            return Ok(());
        }
        let kubelets = if self.has(Key::Ca) {
            self.kubelets()
        } else {
            Vec::new()
        };
        for host in self
            .draft
            .request
            .spec
            .members
            .iter()
            .map(|member| &member.name)
        {
            let kubelet = kubelets
                .iter()
                .find(|(name, _)| name == host)
                .map(|(_, node)| node.clone());
            let is_master = self.facts.masters.iter().any(|master| master.name == *host);
            let master = if is_master {
                host
            } else {
                &self.rotation.source
            };
            // A kubelet has had to connect again to the restarted apiservers, with its new certificate.
            let lease = kubelet
                .as_ref()
                .and_then(|_| self.draft.wait_for(host, KUBELET));
            if is_master || kubelet.is_some() {
                let verify = VerifyKeys {
                    master: master.clone(),
                    directory: self.directory.clone(),
                    moved: self.moved_on(master),
                    api: self.api_of(master)?,
                    kubelet,
                    deadline_seconds: self.draft.request.options.wait_seconds,
                };
                for action in [Action::VerifyKeys(Box::new(verify))]
                    .into_iter()
                    .chain(lease)
                {
                    self.draft.push_parallel(host, action);
                }
            }
        }
        Ok(())
    }
}
