//! The effect of the steps of `node repair` on a node's files, services and processes.

use std::path::Path;

use etcdha_inventory::Inventory;
use etcdha_inventory::needed_files::{Damage, NeededFile};
use etcdha_inventory::programs::{KUBELET, NodeHealth, ServiceState};
use etcdha_model::NodeName;
use etcdha_model::kubernetes::ComponentHealth;
use etcdha_steps::{Action, BootstrapKubelet, KUBELET_CONF};

pub(super) fn apply(inventory: &mut Inventory, on: &NodeName, action: &Action) {
    let copies = copied_files(inventory, action);
    let Some(health) = inventory
        .host_mut(on)
        .and_then(|host| host.health.known_mut())
    else {
        return;
    };
    for file in &mut health.files {
        match copies.iter().find(|copy| copy.path == file.path) {
            Some(copy) => file.clone_from(copy),
            None => change_file(file, action),
        }
    }
    match action {
        Action::ResumeProgram(resume) => match resume.process {
            Some((pid, _)) => health.frozen.retain(|process| process.pid != pid),
            None => start(health, &resume.program, false),
        },
        Action::ReviveService(revive) => start(health, &revive.unit, revive.enable),
        Action::BootstrapKubelet(_) => start(health, KUBELET, false),
        Action::RestartProgram(restart) => {
            if let Some(component) = health.components.get_mut(&restart.program) {
                component.health = ComponentHealth::Healthy;
            }
        }
        _ => {}
    }
}

fn copied_files(inventory: &Inventory, action: &Action) -> Vec<NeededFile> {
    let Action::CopyFromMaster(copy) = action else {
        return Vec::new();
    };
    let source = inventory
        .host(&copy.from)
        .and_then(|host| host.health.known());
    let files = source.into_iter().flat_map(|health| &health.files);
    files
        .filter(|file| copy.paths.contains(&file.path))
        .cloned()
        .collect()
}

fn change_file(file: &mut NeededFile, action: &Action) {
    let is_credential = [KUBELET_CONF, BootstrapKubelet::CERTIFICATE]
        .map(Path::new)
        .contains(&file.path.as_path());
    match (action, &file.damage) {
        (Action::RemoveFile(remove), _) if remove.path == file.path => {
            file.damage = Some(Damage::Missing);
        }
        (Action::GiveFiles(give), Some(Damage::Closed { blocker, .. }))
            if give.owned.contains(blocker) || give.entered.contains(blocker) =>
        {
            file.damage = None;
        }
        (Action::BootstrapKubelet(_), _) if is_credential => {
            file.damage = None;
            file.keys.clear();
        }
        _ => {}
    }
}

fn start(health: &mut NodeHealth, unit: &str, enable: bool) {
    for service in health.services.iter_mut().filter(|it| it.name == unit) {
        service.state = ServiceState::Runs;
        service.starts_at_boot |= enable;
    }
}
