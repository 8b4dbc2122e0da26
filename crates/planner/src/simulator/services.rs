//! The effect of steps on the front ends, the proxies and the backup jobs.

use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::schedule::{FollowerStatus, LastRun};
use etcdha_inventory::node_setup::{
    FoundFile, FrontEndHost, HostProgram, JobHost, NodeSetup, ProxyHost, Services, UnitFacts,
};
use etcdha_inventory::{Fact, HostFacts};
use etcdha_model::{Frontend, NodeName};
use etcdha_steps::{Action, FirstSegment, JoinPart, SetService, WriteFile};
use jiff::Timestamp;

use crate::frontend_files::{UNIT, all_paths, config_path, is_hosts_file};

pub(super) fn apply(setup: &mut NodeSetup, on: &NodeName, action: &Action, now: Timestamp) {
    match action {
        Action::WriteFile(file) => {
            write(setup, on, &file.path, file.contents.as_bytes(), file.mode);
        }
        Action::PutFiles(put) => {
            for file in put.files() {
                write(setup, on, &file.path, &file.contents, file.mode);
            }
        }
        Action::CopySecret(copy) => {
            let original = setup
                .backup_jobs
                .known()
                .and_then(|jobs| jobs.operator_files.get(&copy.from));
            if let Some(original) = original.cloned() {
                write(setup, on, &copy.path, &original.bytes, 0o600);
            }
        }
        Action::RemoveFile(file) => {
            if let Some(host) = front_end(setup, on) {
                host.files.remove(&file.path);
            }
            for services in services(setup, on) {
                services.files.remove(&file.path);
            }
        }
        Action::DeleteSecrets(secrets) => {
            for services in services(setup, on) {
                let files = &mut services.files;
                files.retain(|path, _| !secrets.paths.contains(path));
            }
        }
        Action::InstallProgram(install) => install_program(setup, on, &install.path),
        Action::InstallService(install) => {
            if let Some(host) = proxy(setup, on) {
                host.programs.extend(
                    install
                        .packages
                        .first()
                        .map(|name| Path::new("/usr/sbin").join(name)),
                );
            }
        }
        Action::SetService(set) => set_service(setup, on, set),
        Action::ReloadService(reload) => {
            write(setup, on, &reload.record, reload.digest.as_bytes(), 0o600);
            set_service(
                setup,
                on,
                &SetService {
                    unit: reload.unit.clone(),
                    runs: true,
                    at_boot: true,
                    release: None,
                },
            );
        }
        Action::FirstSnapshot(first) => write(
            setup,
            on,
            &first.status_file,
            good_run(now).to_json().as_bytes(),
            0o644,
        ),
        Action::FirstSegment(first) => start_follower(setup, on, first, now),
        Action::KubeadmJoin(join) if join.part == JoinPart::Node => join_node(setup, on),
        Action::KubeadmJoin(_) => start_control_plane(setup, on),
        Action::CopyFromMaster(copy) => {
            if let Some(host) = job(setup, on) {
                host.existing.extend(copy.paths.iter().cloned());
            }
        }
        _ => {}
    }
}

/// Gives the backup job of the node `on` a certificate or a key. Such steps may name several nodes.
pub(super) fn add_file(setup: &mut NodeSetup, on: &str, path: &Path) {
    if let Some(host) = on.parse().ok().and_then(|name| job(setup, &name)) {
        host.existing.insert(path.to_owned());
    }
}

pub(super) fn join_node(setup: &mut NodeSetup, on: &NodeName) {
    if let Some(host) = front_end(setup, on) {
        host.has_joined = true;
    }
}

/// A new apiserver connects to etcd with the same files as the others.
pub(super) fn start_control_plane(setup: &mut NodeSetup, on: &NodeName) {
    if let Some(host) = front_end(setup, on) {
        host.serves = true;
    }
    let mut hosts = setup
        .backup_jobs
        .known()
        .into_iter()
        .flat_map(|jobs| &jobs.hosts);
    let files = hosts.find_map(|host| host.apiserver_tls.clone());
    if let Some(host) = job(setup, on) {
        host.existing.extend(files.iter().flatten().cloned());
        host.apiserver_tls = files;
    }
}

fn front_end<'a>(setup: &'a mut NodeSetup, on: &NodeName) -> Option<&'a mut FrontEndHost> {
    setup
        .front_ends
        .known_mut()?
        .hosts
        .iter_mut()
        .find(|host| host.name == *on)
}

fn proxy<'a>(setup: &'a mut NodeSetup, on: &NodeName) -> Option<&'a mut ProxyHost> {
    setup
        .proxies
        .known_mut()?
        .iter_mut()
        .find(|host| host.name == *on)
}

fn job<'a>(setup: &'a mut NodeSetup, on: &NodeName) -> Option<&'a mut JobHost> {
    setup
        .backup_jobs
        .known_mut()?
        .hosts
        .iter_mut()
        .find(|host| host.name == *on)
}

/// Returns the node's proxies and its backup job, as far as they were collected.
fn services<'a>(
    setup: &'a mut NodeSetup,
    on: &'a NodeName,
) -> impl Iterator<Item = &'a mut Services> {
    let proxies = setup.proxies.known_mut().into_iter().flatten();
    let proxies = proxies.map(|host| (&host.name, &mut host.services));
    let jobs = setup
        .backup_jobs
        .known_mut()
        .into_iter()
        .flat_map(|jobs| &mut jobs.hosts);
    let jobs = jobs.map(|host| (&host.name, &mut host.services));
    proxies
        .chain(jobs)
        .filter(move |(name, _)| *name == on)
        .map(|(_, services)| services)
}

fn write(setup: &mut NodeSetup, on: &NodeName, path: &Path, contents: &[u8], mode: u32) {
    let file = FoundFile {
        bytes: contents.to_vec(),
        mode,
    };
    if is_hosts_file(path) || all_paths().iter().any(|own| own == path) {
        if let Some(host) = front_end(setup, on) {
            host.files.insert(path.to_owned(), file);
        }
    } else {
        for services in services(setup, on) {
            services.files.insert(path.to_owned(), file.clone());
        }
    }
}

/// Returns what a front end balances with this file, if that is its configuration.
pub(super) fn frontend_in(file: &WriteFile) -> Option<Frontend> {
    if file.path != config_path() {
        return None;
    }
    Some(Frontend::parse(&file.contents).ok()?.frontend)
}

/// Records the servers of a node's front end for the phases that drain them.
pub(super) fn balance(host: &mut HostFacts, file: &WriteFile) {
    if let Some(frontend) = frontend_in(file) {
        let services = frontend.services.values();
        let servers = services.flat_map(|service| service.servers.keys().copied());
        host.front_end = Fact::Known(servers.collect());
    }
}

fn install_program(setup: &mut NodeSetup, on: &NodeName, path: &Path) {
    let install = |program: &mut Option<(PathBuf, HostProgram)>| {
        if let Some((_, state)) = program.as_mut().filter(|(own, _)| own == path) {
            *state = HostProgram::Present;
        }
    };
    if let Some(host) = front_end(setup, on) {
        install(&mut host.program);
    }
    for services in services(setup, on) {
        install(&mut services.program);
    }
}

fn set_service(setup: &mut NodeSetup, on: &NodeName, set: &SetService) {
    if set.unit == UNIT {
        if let Some(host) = front_end(setup, on) {
            host.unit = Some(UnitFacts { is_on: set.runs });
        }
        return;
    }
    for services in services(setup, on) {
        let unit = services.units.entry(set.unit.clone()).or_default();
        unit.is_active = set.runs;
        unit.is_busy = set.runs;
        if set.at_boot {
            unit.is_enabled = set.runs;
        }
    }
}

fn good_run(now: Timestamp) -> LastRun {
    LastRun {
        finished_at: now,
        duration_seconds: 0,
        every_seconds: 0,
        jitter_seconds: 0,
        snapshot: None,
        error: None,
        files: None,
        is_elsewhere: None,
        is_signed: false,
        last_saved: None,
        before_empty_start: None,
    }
}

fn start_follower(setup: &mut NodeSetup, on: &NodeName, first: &FirstSegment, now: Timestamp) {
    let status = FollowerStatus {
        updated_at: now,
        saved_revision: Some(1),
        unsaved_since: None,
        error: None,
    };
    write(
        setup,
        on,
        &first.status_file,
        status.to_json().as_bytes(),
        0o644,
    );
    set_service(
        setup,
        on,
        &SetService {
            unit: first.service.clone(),
            runs: true,
            at_boot: false,
            release: None,
        },
    );
}
