//! The effect of steps on the settings of the apiservers, controller managers and schedulers.

use std::path::Path;

use etcdha_inventory::node_setup::{ConfiguredComponent, EncryptionState, FoundFile, NodeSetup};
use etcdha_manifest::kubeadm::component::ComponentPod;
use etcdha_model::{ApiserverSpec, NodeName};
use etcdha_steps::{
    ChangeComponent, CopyFromMaster, EncryptSecrets, ProveComponent, RecordSettings, Target,
};

pub(super) fn record(setup: &mut NodeSetup, record: &RecordSettings) {
    if let Some(settings) = setup.components.known_mut() {
        settings
            .recorded
            .insert(record.component, record.after.clone());
    }
}

/// The component has no process until its wait has ended.
pub(super) fn change(setup: &mut NodeSetup, on: Option<&NodeName>, change: &ChangeComponent) {
    let is_changed = |found: &&mut ConfiguredComponent| {
        change.manifest.path == *found.facts.component.manifest()
    };
    let Some(found) = on_node(setup, on).find(is_changed) else {
        return;
    };
    found.facts.manifest = Some(FoundFile {
        bytes: change.manifest.contents.clone().into_bytes(),
        mode: change.manifest.mode,
    });
    found.files.extend(
        change
            .files
            .iter()
            .map(|file| (file.path.clone(), file.sha256.clone())),
    );
    found.has_newer_file = false;
    found.facts.running.clear();
    found.processes.clear();
}

pub(super) fn start(setup: &mut NodeSetup, on: Option<&NodeName>, proof: &ProveComponent) {
    if let Some((settings, on)) = setup.components.known_mut().zip(on)
        && let Some(state @ EncryptionState::NeedsRestart) = settings.encryption.masters.get_mut(on)
        && matches!(proof.serves, etcdha_steps::Serves::Apiserver(_))
    {
        *state = EncryptionState::Encrypts;
    }
    if let Some(found) =
        on_node(setup, on).find(|found| found.facts.component.name() == proof.serves.program())
    {
        let manifest = found.facts.manifest.as_ref();
        let pod =
            manifest.and_then(|file| ComponentPod::parse(found.facts.component, &file.bytes).ok());
        found.facts.running = Vec::from_iter(pod.map(|pod| pod.flags().clone()));
        found.processes = vec![proof.old_processes.iter().max().map_or(1, |id| id + 1)];
    }
}

pub(super) fn encrypt(setup: &mut NodeSetup, on: Option<&NodeName>, step: &EncryptSecrets) {
    if let Some((settings, on)) = setup.components.known_mut().zip(on) {
        let state = if step.encrypts {
            EncryptionState::NeedsRestart
        } else {
            EncryptionState::Decrypts
        };
        settings.encryption.masters.insert(on.clone(), state);
        let marked = step.ends_clear_text().then(|| on.clone());
        settings.encryption.with_history_mark.extend(marked);
    }
}

pub(super) fn remove_history_mark(setup: &mut NodeSetup, on: &Target, path: &Path) {
    let mark = EncryptSecrets::history_mark(ApiserverSpec::ENCRYPTION_FILE.as_ref());
    if let Some(settings) = setup.components.known_mut()
        && path.ends_with(mark)
    {
        let marked = &mut settings.encryption.with_history_mark;
        marked.retain(|name| Target::from(name) != *on);
    }
}

pub(super) fn copy_key(setup: &mut NodeSetup, on: Option<&NodeName>, copy: &CopyFromMaster) {
    if let Some((settings, on)) = setup.components.known_mut().zip(on)
        && copy
            .paths
            .iter()
            .any(|path| path.ends_with(ApiserverSpec::ENCRYPTION_FILE))
        && let Some(state) = settings.encryption.masters.get(&copy.from).copied()
    {
        settings.encryption.masters.insert(on.clone(), state);
    }
}

pub(super) fn rewrite_secrets(setup: &mut NodeSetup) {
    if let Some(settings) = setup.components.known_mut() {
        settings.encryption.is_complete = true;
    }
}

fn on_node<'a>(
    setup: &'a mut NodeSetup,
    on: Option<&'a NodeName>,
) -> impl Iterator<Item = &'a mut ConfiguredComponent> {
    let all = setup
        .components
        .known_mut()
        .into_iter()
        .flat_map(|settings| &mut settings.found);
    all.filter(move |found| Some(&found.facts.node) == on)
}
