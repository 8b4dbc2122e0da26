//! Examines the paths on a host that a planner asks about.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat::{self, FileKind, FileStat};
use etcdha_host::{program, systemd};
use etcdha_inventory::host_files::{FileFacts, HostFiles, Presence};
use etcdha_manifest::kubeadm::component::Component;

pub(crate) fn presence(node: &Node, path: &Path) -> Result<Presence, FileError> {
    Ok(presence_of(stat_of(node, path)?))
}

/// Examines these paths, and leaves the processes out.
pub(crate) fn examine(node: &Node, paths: &BTreeSet<PathBuf>) -> Result<HostFiles, FileError> {
    let mut found = HostFiles {
        root: node.path("/").shown(),
        ..HostFiles::default()
    };
    for path in paths {
        found.files.insert(path.clone(), facts_of(node, path)?);
    }
    Ok(found)
}

/// Like [`examine`], for a planner that restarts programs.
pub(crate) fn examine_with_processes(
    node: &Node,
    paths: &BTreeSet<PathBuf>,
) -> Result<HostFiles, FileError> {
    let mut found = examine(node, paths)?;
    found.lacks_systemd = !systemd::is_controllable(&node.host)?;
    for program in ["kubelet", "etcd"]
        .into_iter()
        .chain(Component::ALL.map(Component::name))
    {
        let processes = node.processes(program)?;
        let identities = processes
            .iter()
            .map(|process| (process.pid, process.started));
        found
            .processes
            .insert(program.to_owned(), identities.collect());
    }
    Ok(found)
}

fn facts_of(node: &Node, path: &Path) -> Result<FileFacts, FileError> {
    let found = stat_of(node, path)?;
    let mut facts = FileFacts {
        presence: presence_of(found),
        ..FileFacts::default()
    };
    match found {
        None => facts.is_read_only = node.is_read_only(path)?,
        Some(found) if found.kind == FileKind::File => {
            facts.is_public = found.mode & 0o004 != 0;
            facts.sha256 = program::digest(node.path(path))?;
        }
        Some(_) => {}
    }
    Ok(facts)
}

fn stat_of(node: &Node, path: &Path) -> Result<Option<FileStat>, FileError> {
    match stat::at(node.path(path)) {
        // Nothing exists below a regular file.
        Err(error) if error.source.kind() == ErrorKind::NotADirectory => Ok(None),
        found => found,
    }
}

fn presence_of(found: Option<FileStat>) -> Presence {
    match found {
        None => Presence::Missing,
        Some(found) if found.kind != FileKind::File => Presence::NotAFile,
        Some(found) if found.size == 0 => Presence::EmptyFile,
        Some(_) => Presence::FileWithContent,
    }
}
