//! Reads a member's files, process and data on its host.
//!
//! Invariant: of a process only the names of flags are kept, because a value may be a secret.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_formats::datadir::DATABASE;
use etcdha_formats::snapshot::StoredCluster;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::{Node, service_file};
use etcdha_host::processes::Process;
use etcdha_host::{stat, systemd};
use etcdha_inventory::{DataDirectory, EtcdProcess, EtcdSetup, Fact, HostFacts, Part, StartFile};
use etcdha_manifest::{EtcdService, EtcdSettings};
use etcdha_model::{EtcdVersion, MemberSpec};
use etcdha_steps::REMOVED;

use crate::Cluster;
use crate::hosts::etcd_service;
use crate::hosts::etcd_setup::{find_process, read_setup};
use crate::hosts::files::is_written_after_start;

pub(super) fn add(spec: &Cluster, member: &MemberSpec, parts: &[Part], host: &mut HostFacts) {
    if !parts.contains(&Part::Setups) {
        return;
    }
    let node = spec.node(member);
    host.setup = Fact::read(read_setup(spec, member, &node));
    let Ok(setup) = host.setup.get() else {
        return;
    };
    if let Some(setup) = setup {
        host.process = process(&node, setup).unwrap_or_else(|error| Fact::read(Err(error)));
    }
    if parts.contains(&Part::StartFiles) || parts.contains(&Part::Drift) {
        host.start_file = Fact::read(
            setup
                .map(|setup| start_file(spec, &node, setup))
                .transpose(),
        );
    }
    if parts.contains(&Part::DataDirectories) {
        host.data = data(spec, &node, setup);
    }
    if let Some(setup) = setup.filter(|_| parts.contains(&Part::Databases)) {
        host.database = database(spec, &node, setup);
        host.log_owner = Fact::read(node.log_identity(&setup.log_dir(spec, &node.name)));
        host.programs = Fact::Known(
            setup
                .program
                .iter()
                .filter_map(|path| release(&node, path))
                .collect(),
        );
    }
}

fn process(node: &Node, setup: &EtcdSetup) -> Result<Fact<EtcdProcess>, FileError> {
    let can_run = node.host.can_run();
    let Some((process, started)) = find_process(setup, node)? else {
        // Another etcd may be this one, with settings that its files don't show.
        return Ok(if can_run && !node.runs("etcd")? {
            Fact::Absent
        } else {
            Fact::Unreadable("no process has the settings of its files".to_owned())
        });
    };
    let changed = can_run.then(|| changed_since_start(node, setup, &process, &started));
    Ok(Fact::Known(EtcdProcess {
        pid: process.pid,
        started: process.started,
        changed: changed.transpose()?.flatten(),
    }))
}

fn start_file(spec: &Cluster, node: &Node, setup: &EtcdSetup) -> Result<StartFile, FileError> {
    Ok(StartFile {
        file: service_file(node, &setup.path)?.unwrap_or_default(),
        can_restart: setup.unit.is_none()
            || (spec.etcd.service.manage && systemd::is_controllable(&node.host)?),
    })
}

pub(super) fn data(spec: &Cluster, node: &Node, setup: Option<&EtcdSetup>) -> Fact<DataDirectory> {
    let checked = read_data(spec, node, setup).and_then(|data| {
        let is_declared_only =
            setup.is_some_and(|setup| setup.unresolved.iter().any(|flag| flag == "data-dir"));
        // Where only the cluster file names the directory, a missing log may mean that the data or
        // the log is elsewhere. Only a directory that exists and has no database shows a loss.
        let is_doubtful = is_declared_only
            && !data.has_log
            && (!stat::exists(node.path(&data.path))?
                || stat::exists(node.path(data.path.join(DATABASE)))?);
        if !is_doubtful {
            return Ok(Fact::Known(data));
        }
        Ok(Fact::Unreadable(format!(
            "the files of {} do not name its data directory, and etcd.dataDir of the cluster file, \
             {}, has no log",
            node.name,
            data.path.display()
        )))
    });
    checked.unwrap_or_else(|error| Fact::read(Err(error)))
}

fn read_data(
    spec: &Cluster,
    node: &Node,
    setup: Option<&EtcdSetup>,
) -> Result<DataDirectory, FileError> {
    let path = setup.map_or(spec.data_dir(&node.name), |setup| {
        setup.data_dir(spec, &node.name)
    });
    let log = setup.map_or_else(
        || path.join("member/wal"),
        |setup| setup.log_dir(spec, &node.name),
    );
    let entries = files::list(node.path(path))?;
    let has_log = stat::exists(node.path(&log))?;
    let has_remains = !has_log && entries.iter().any(|name| name == "member");
    let removed = entries.into_iter().filter(|name| name.starts_with(REMOVED));
    Ok(DataDirectory {
        path: path.to_owned(),
        has_log,
        has_remains,
        log,
        free_bytes: Fact::read(node.free_bytes(path).map(Some)),
        removed: removed.map(|name| path.join(name)).collect(),
    })
}

pub(super) fn database(spec: &Cluster, node: &Node, setup: &EtcdSetup) -> Fact<StoredCluster> {
    Fact::read(node.stored_cluster(&setup.database(spec, &node.name)))
}

/// Adds the release of a program that a service is to start instead of its own.
pub(super) fn add_program(node: &Node, path: &str, host: &mut HostFacts) {
    let is_service = host.setup.known().is_some_and(|setup| setup.unit.is_some());
    if let Some(programs) = host.programs.known_mut().filter(|_| is_service) {
        programs.extend(release(node, path));
    }
}

fn release(node: &Node, path: &str) -> Option<(String, EtcdVersion)> {
    Some((
        path.to_owned(),
        etcd_service::release(node, Path::new(path))?,
    ))
}

/// Names what has changed in the files since the process started.
fn changed_since_start(
    node: &Node,
    setup: &EtcdSetup,
    process: &Process,
    started: &EtcdSettings,
) -> Result<Option<String>, FileError> {
    let Some(config) = setup.service.as_ref().and_then(EtcdService::config_path) else {
        let unresolved = match &setup.service {
            Some(service) => service.unresolved(),
            // A pod's image, the kubelet and a shell add values that its manifest does not show.
            None => {
                let is_hidden = |flag: &&String| {
                    setup
                        .settings
                        .get(*flag)
                        .is_none_or(|value| value.contains(['$', '`']))
                };
                started.keys().filter(is_hidden).cloned().collect()
            }
        };
        let flags = changed_flags(&setup.settings, started, &unresolved);
        return Ok((!flags.is_empty()).then(|| format!("--{}", flags.join(", --"))));
    };
    let is_newer = is_written_after_start(node, &config, process)?;
    Ok(is_newer.then(|| config.display().to_string()))
}

fn changed_flags<'a>(
    files: &'a EtcdSettings,
    started: &'a EtcdSettings,
    unresolved: &[String],
) -> Vec<&'a str> {
    let flags: BTreeSet<_> = files.keys().chain(started.keys()).collect();
    // A member with data ignores the flags for its first start.
    let changed = flags.into_iter().filter(|flag| {
        !flag.starts_with("initial-cluster")
            && !unresolved.contains(flag)
            && files.get(*flag) != started.get(*flag)
    });
    changed.map(String::as_str).collect()
}
