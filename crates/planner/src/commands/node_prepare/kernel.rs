//! Plans the kernel modules and settings of a host, both now and for every boot.

use etcdha_inventory::node_setup::HostToPrepare;
use etcdha_model::host::{KernelChange, MODULES_FILE, Module, SETTINGS_FILE};
use etcdha_model::{Refusal, RefusalId};
use etcdha_steps::{Action, ChangeKernel};

use super::{FILE_HEADER, write};

pub(super) fn modules(host: &HostToPrepare) -> Result<Vec<Action>, Refusal> {
    let modules = &host.kernel.modules;
    if let Some(module) = modules
        .iter()
        .find(|module| !module.is_loaded && !module.is_installed)
    {
        let what = format!(
            "{}: the kernel module {} is not installed",
            host.name, module.name
        );
        let fix = format!("on {}: {}", host.name, Module::HOW_TO_INSTALL);
        return Err(Refusal::new(RefusalId::HostUnfit, what, fix));
    }
    let mut actions = Vec::new();
    if modules.iter().any(|module| !module.is_persistent) {
        let lines = modules.iter().map(|module| format!("{}\n", module.name));
        let text = FILE_HEADER.to_owned() + &lines.collect::<String>();
        let what = "the modules to load at boot";
        actions.push(write(
            host,
            what,
            MODULES_FILE,
            host.modules.as_deref(),
            text,
        ));
    }
    for module in modules.iter().filter(|module| !module.is_loaded) {
        let module = module.name.to_owned();
        actions.push(Action::ChangeKernel(ChangeKernel {
            now: KernelChange::Load {
                module: module.clone(),
            },
            back: KernelChange::Unload { module },
        }));
    }
    Ok(actions)
}

pub(super) fn settings(host: &HostToPrepare) -> Result<Vec<Action>, Refusal> {
    let facts = &host.kernel;
    // The bridge sysctls appear once their module is loaded.
    let has_bridges = facts.modules.iter().any(|it| it.name == "br_netfilter");
    let settings = facts.settings.iter();
    let settings: Vec<_> = settings
        .filter(|setting| setting.found.is_some() || has_bridges)
        .collect();
    let mut actions = Vec::new();
    if settings.iter().any(|setting| !setting.is_persistent) {
        let overruled = settings
            .iter()
            .find_map(|setting| Some((&setting.name, setting.overridden_by.as_ref()?)));
        if let Some((name, file)) = overruled {
            let what = format!("{}: {file} sets {name} to another value at boot", host.name);
            let fix = format!("remove that line: {SETTINGS_FILE} is read before it");
            return Err(Refusal::new(RefusalId::SettingOverruled, what, fix));
        }
        let lines = settings
            .iter()
            .map(|setting| format!("{} = {}\n", setting.name, setting.required));
        let text = FILE_HEADER.to_owned() + &lines.collect::<String>();
        let what = "the kernel settings to apply at boot";
        actions.push(write(
            host,
            what,
            SETTINGS_FILE,
            host.settings.as_deref(),
            text,
        ));
    }
    for setting in settings {
        let Some(found) = setting.found.as_ref().filter(|it| *it != setting.required) else {
            continue;
        };
        let set = |value: &str| KernelChange::Set {
            setting: setting.name.clone(),
            value: value.to_owned(),
        };
        actions.push(Action::ChangeKernel(ChangeKernel {
            now: set(setting.required),
            back: set(found),
        }));
    }
    Ok(actions)
}
