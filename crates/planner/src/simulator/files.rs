//! The effect of written files, and what a member does when it starts with them.

use etcdha_inventory::{EtcdProcess, EtcdSetup, Fact, HostFacts, Inventory};
use etcdha_manifest::bootstrap::{Bootstrap, has_force_flag};
use etcdha_model::ClusterSpec;
use etcdha_steps::WriteFile;

use super::members::Start;

/// Gives a host's member the settings of a new file, if that is one of its own.
pub(super) fn write(host: &mut HostFacts, file: &WriteFile) {
    if let Some(start) = host
        .start_file
        .known_mut()
        .filter(|start| start.file.path == file.path)
    {
        start.file.text.clone_from(&file.contents);
    }
    if let Some(config) = host.next_start.known_mut()
        && config
            .join_edit
            .as_ref()
            .is_ok_and(|edit| edit.path == file.path && edit.contents == file.contents)
    {
        config.bootstrap = Bootstrap::NeedsOthers;
    }
    let Some(setup) = host.setup.known() else {
        return;
    };
    let path = setup.path.clone();
    let new = match (setup.service.clone(), &setup.unit) {
        (Some(mut service), _) => {
            service.replace_file(&file.path, &file.contents);
            Some(EtcdSetup::of_service(path, service))
        }
        // A saved inventory lacks the files of a service.
        (None, Some(_)) => None,
        (None, None) if path == file.path => EtcdSetup::of_manifest(path, &file.contents),
        (None, None) => return,
    };
    let unknown = || Fact::Unreadable("the new settings can't be predicted".to_owned());
    host.setup = new.map_or_else(unknown, Fact::Known);
}

pub(super) fn write_cluster_file(inventory: &mut Inventory, file: &WriteFile) {
    let known = inventory.operator.cluster_file.known_mut();
    let Some(known) = known.filter(|known| known.file.path == file.path) else {
        return;
    };
    known.file.text.clone_from(&file.contents);
    if let Ok(checked) = ClusterSpec::parse(&file.contents) {
        inventory.declared = Some(checked.spec);
    }
}

/// Returns a process that differs from the present one, and runs with the present files.
pub(super) fn next_process(host: &HostFacts) -> EtcdProcess {
    let old = host.process.known();
    EtcdProcess {
        pid: old.map_or(1, |old| old.pid.wrapping_add(1)),
        started: old.map_or(1, |old| old.started.wrapping_add(1)),
        changed: None,
    }
}

pub(super) fn start_of(host: &HostFacts) -> Start {
    if host.data.known().is_some_and(|data| !data.has_log) {
        Start::Fails
    } else if host
        .setup
        .known()
        .is_some_and(|setup| has_force_flag(&setup.settings))
    {
        Start::ExpelsOthers
    } else {
        Start::Serves
    }
}
