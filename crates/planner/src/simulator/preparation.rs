//! The effect of steps on what a host needs before it joins: packages, its kernel, and the kubelet's unit.

use std::path::Path;

use etcdha_inventory::node_setup::{
    BYPASS_DROP_IN, FSTAB, HostToPrepare, KUBELET_UNIT, KubeletUnit, NodeSetup, PackageHost,
    RUNTIME_UNIT, Runtime,
};
use etcdha_model::NodeName;
use etcdha_model::host::{KernelChange, MODULES_FILE, SETTINGS_FILE, swap_drop_in};
use etcdha_model::systemd::{Service, ServiceFile};
use etcdha_steps::{Action, JoinPart, WriteFile};

use crate::frontend_files::HOSTS;

pub(super) fn apply(setup: &mut NodeSetup, on: &NodeName, action: &Action) {
    let mut hosts = setup.packages.known_mut().into_iter().flatten();
    if let Some(host) = hosts.find(|host| host.name == *on) {
        install(host, action);
    }
    if let Some(hosts) = setup.preparation.known_mut() {
        let host = hosts.iter_mut().find(|host| host.name == *on);
        match (action, host) {
            (Action::WriteFile(file), Some(host)) => write(host, file),
            (Action::ChangeKernel(change), Some(host)) => change_kernel(host, &change.now),
            (Action::KubeadmJoin(join), _) if join.part == JoinPart::Node => {
                hosts.retain(|host| host.name != *on);
            }
            _ => {}
        }
    }
    if let Action::WriteFile(file) = action
        && let Some(unit) = setup
            .kubelet_units
            .known_mut()
            .and_then(|units| units.get_mut(on))
    {
        edit_unit(unit, file);
    }
}

fn install(host: &mut PackageHost, action: &Action) {
    match action {
        Action::InstallFiles(install) => {
            for new in install.files.iter().map(|new| &new.file) {
                host.files
                    .insert(new.path.clone(), (new.sha256.clone(), new.mode));
            }
        }
        Action::EnableUnit(enable) => {
            for unit in [KUBELET_UNIT, RUNTIME_UNIT] {
                if unit == enable.unit {
                    host.units.insert(unit, "enabled".to_owned());
                }
            }
            if enable.start {
                host.runtime = Runtime::Running([].into());
            }
        }
        Action::ImportImages(import) => {
            if let Runtime::Running(images) = &mut host.runtime {
                images.extend(
                    import
                        .archives
                        .iter()
                        .flat_map(|archive| archive.names.iter().cloned()),
                );
            }
        }
        Action::KubeadmJoin(_) => host.is_in_use = true,
        _ => {}
    }
}

fn write(host: &mut HostToPrepare, file: &WriteFile) {
    let contents = file.contents.as_bytes().to_vec();
    let kernel = &mut host.kernel;
    if file.path == Path::new(MODULES_FILE) {
        host.modules = Some(contents);
        kernel
            .modules
            .iter_mut()
            .for_each(|module| module.is_persistent = true);
    } else if file.path == Path::new(SETTINGS_FILE) {
        host.settings = Some(contents);
        kernel
            .settings
            .iter_mut()
            .for_each(|setting| setting.is_persistent = true);
    } else if file.path == Path::new(FSTAB) {
        host.fstab = contents;
        kernel.fstab_swaps.clear();
    } else if file.path == Path::new(HOSTS) {
        host.hosts = Some(contents);
    } else {
        kernel
            .swap_units
            .retain(|unit| swap_drop_in(unit).0 != file.path);
    }
}

fn change_kernel(host: &mut HostToPrepare, change: &KernelChange) {
    let kernel = &mut host.kernel;
    match change {
        KernelChange::Load { module } | KernelChange::Unload { module } => {
            for found in kernel
                .modules
                .iter_mut()
                .filter(|found| found.name == module)
            {
                found.is_loaded = matches!(change, KernelChange::Load { .. });
            }
        }
        KernelChange::Set { setting, value } => {
            for found in kernel
                .settings
                .iter_mut()
                .filter(|found| found.name == *setting)
            {
                found.found = Some(value.clone());
            }
        }
        KernelChange::SwapOn { place } => kernel.swaps.push(place.clone()),
        KernelChange::SwapOff { place } => kernel.swaps.retain(|swap| swap != place),
    }
}

fn edit_unit(unit: &mut KubeletUnit, written: &WriteFile) {
    let service = &mut unit.service;
    let new = ServiceFile {
        path: written.path.clone(),
        mode: written.mode,
        text: written.contents.clone(),
    };
    if let Some(file) = service.files.iter_mut().find(|file| file.path == new.path) {
        *file = new;
        return;
    }
    let mut unit_files = service.unit_files.clone();
    match unit_files.iter_mut().find(|file| file.path == new.path) {
        Some(file) => *file = new,
        None if new.path == Path::new(BYPASS_DROP_IN) => unit_files.push(new),
        None => return,
    }
    let files = std::mem::take(&mut service.files);
    *service = Service::of_files(unit_files, &service.specifiers);
    service.files = files;
}
