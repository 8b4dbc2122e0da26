//! The effect of the steps of an upgrade of Kubernetes.

use etcdha_inventory::Inventory;
use etcdha_inventory::node_setup::{FoundFile, NodeSetup};
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::NodeName;
use etcdha_model::kubernetes::NodeState;
use etcdha_steps::{Action, InstallRelease, Serves, UpgradePart};

pub(super) fn on_hosts(setup: &mut NodeSetup, on: &NodeName, action: &Action) {
    let Some(host) = setup
        .upgrade
        .known_mut()
        .and_then(|it| it.hosts.get_mut(on))
    else {
        return;
    };
    let mut components = host.components.iter_mut();
    match action {
        Action::WriteFile(write) => {
            let files = host.repositories.iter_mut();
            for file in files.filter(|file| file.path == write.path) {
                file.text = write.contents.clone();
            }
        }
        Action::InstallFiles(install) => {
            for program in host.programs.values_mut() {
                let mut files = install.files.iter().map(|new| &new.file);
                if let Some(file) =
                    files.find(|it| it.path == InstallRelease::staged(&program.path))
                {
                    program.staged = Some((None, (file.sha256.clone(), file.mode)));
                }
            }
        }
        Action::InstallRelease(install) => {
            for program in host
                .programs
                .values_mut()
                .filter(|it| it.path == install.path)
            {
                (program.release, program.staged) = (Some(install.release.clone()), None);
            }
        }
        Action::ChangeComponent(change) => {
            let written = &change.manifest;
            if let Some(found) =
                components.find(|it| written.path == *it.facts.component.manifest())
            {
                found.facts.manifest = Some(FoundFile {
                    bytes: written.contents.as_bytes().to_vec(),
                    mode: written.mode,
                });
                found.processes.clear();
            }
        }
        Action::ProveComponent(proof) => {
            if let Some(found) =
                components.find(|it| it.facts.component.name() == proof.serves.program())
            {
                found.processes = vec![proof.old_processes.iter().max().map_or(1, |id| id + 1)];
            }
        }
        _ => {}
    }
}

pub(super) fn on_nodes(
    facts: &mut ClusterNodes,
    inventory: &mut Inventory,
    on: &NodeName,
    action: &Action,
) {
    if let Action::KubeadmUpgrade(upgrade) = action
        && let UpgradePart::Cluster(_) = upgrade.part
    {
        let _ = facts.kubeadm.config.set_version(&upgrade.release);
    }
    let Some(node) = facts.nodes.iter_mut().find(|node| node.member.name == *on) else {
        return;
    };
    match action {
        Action::ChangeComponent(change) => {
            for (component, release) in Component::ALL.into_iter().zip(&mut node.releases) {
                if let Ok(pod) = ComponentPod::parse(component, change.manifest.contents.as_bytes())
                {
                    *release = pod.release();
                }
            }
        }
        Action::ProveComponent(proof) if matches!(proof.serves, Serves::Apiserver(_)) => {
            let rows = inventory.apiservers.known_mut().into_iter().flatten();
            for (row, release) in rows
                .filter(|row| row.node == on.as_str())
                .zip(&proof.release)
            {
                (row.ready, row.version) = (Ok(()), Some(release.to_string()));
            }
        }
        Action::DrainNode(drain) if drain.is_for_upgrade => {
            facts.upgrading.push(drain.name.clone());
            set_state(inventory, on, NodeState::Cordoned);
        }
        Action::WaitKubelet(wait) => {
            if let Some(listed) = &mut node.listed {
                (listed.release, listed.is_ready) = (Some(wait.release.clone()), true);
            }
        }
        Action::UncordonNode(uncordon) => {
            facts.upgrading.retain(|name| *name != uncordon.name);
            set_state(inventory, on, NodeState::Ready);
        }
        _ => {}
    }
}

fn set_state(inventory: &mut Inventory, on: &NodeName, new: NodeState) {
    let nodes = inventory
        .kubernetes
        .known_mut()
        .into_iter()
        .flat_map(|it| &mut it.nodes);
    nodes
        .filter(|(name, _)| name == on)
        .for_each(|(_, state)| *state = new);
}
