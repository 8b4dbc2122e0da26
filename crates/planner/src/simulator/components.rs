//! The effect of steps on the settings of the apiservers, controller managers and schedulers.

use etcdha_inventory::Inventory;
use etcdha_inventory::node_setup::{ConfiguredComponent, FoundFile};
use etcdha_manifest::kubeadm::component::ComponentPod;
use etcdha_model::NodeName;
use etcdha_steps::{ChangeComponent, ProveComponent, RecordSettings};

pub(super) fn record(inventory: &mut Inventory, record: &RecordSettings) {
    if let Some(settings) = inventory.node_setup.components.known_mut() {
        settings
            .recorded
            .insert(record.component, record.after.clone());
    }
}

/// The component has no process until its wait has ended.
pub(super) fn change(inventory: &mut Inventory, on: Option<&NodeName>, change: &ChangeComponent) {
    let is_changed = |found: &&mut ConfiguredComponent| {
        change.manifest.path == *found.facts.component.manifest()
    };
    let Some(found) = on_node(inventory, on).find(is_changed) else {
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

pub(super) fn start(inventory: &mut Inventory, on: Option<&NodeName>, proof: &ProveComponent) {
    if let Some(found) =
        on_node(inventory, on).find(|found| found.facts.component.name() == proof.serves.program())
    {
        let manifest = found.facts.manifest.as_ref();
        let pod =
            manifest.and_then(|file| ComponentPod::parse(found.facts.component, &file.bytes).ok());
        found.facts.running = Vec::from_iter(pod.map(|pod| pod.flags().clone()));
        found.processes = vec![proof.old_processes.iter().max().map_or(1, |id| id + 1)];
    }
}

fn on_node<'a>(
    inventory: &'a mut Inventory,
    on: Option<&'a NodeName>,
) -> impl Iterator<Item = &'a mut ConfiguredComponent> {
    let all = inventory
        .node_setup
        .components
        .known_mut()
        .into_iter()
        .flat_map(|settings| &mut settings.found);
    all.filter(move |found| Some(&found.facts.node) == on)
}
