//! Picks from a master's files those that another master needs a copy of.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::program::digest;
use etcdha_host::stat::{self, FileKind};
use etcdha_inventory::certificate_files::ETCD;
use etcdha_inventory::needed_files::Sharing;
use etcdha_inventory::nodes::SharedFiles;

use super::NodeFiles;

/// Returns those that the master has, with the volumes and sockets of its control plane. The files of
/// its member are left to the commands for members.
pub(crate) fn shared_files(source: &Node, needed: &NodeFiles) -> Result<SharedFiles, FileError> {
    let mut found = SharedFiles::default();
    let mut by_path = BTreeMap::<_, Vec<_>>::new();
    for file in needed.list.iter().filter(|file| file.program != ETCD) {
        if matches!(file.usage.sharing, Sharing::Same | Sharing::IfMissing) {
            by_path.entry(&file.path).or_default().push(&file.usage);
        }
    }
    for (path, uses) in by_path {
        if !stat::is_file(source.path(path))? {
            continue;
        }
        if let Some(volume) = uses.iter().find_map(|usage| usage.volume.as_ref()) {
            for path in files_below(source, volume)? {
                found.files.entry(path).or_default();
            }
        }
        let expected = found.files.entry(path.clone()).or_default();
        if uses.iter().any(|usage| usage.sharing == Sharing::Same) {
            *expected = digest(source.path(path))?;
        }
    }
    for pod in &needed.pods.components {
        for volume in pod.host_volumes(&needed.list.certificates_dir) {
            // A sidecar may serve the socket, and it comes with the pod.
            if !pod.has_sidecar() {
                found.sockets.extend(sockets_at(source, &volume.path)?);
            }
            found.volumes.push(volume);
        }
    }
    Ok(found)
}

/// Lists the regular files in a directory and in all directories below it.
pub(crate) fn files_below(source: &Node, directory: &Path) -> Result<Vec<PathBuf>, FileError> {
    let mut found = Vec::new();
    if !stat::is_dir(source.path(directory))? {
        return Ok(found);
    }
    for name in files::list(source.path(directory))? {
        let path = directory.join(name);
        match stat::link_at(source.path(&path))?.map(|found| found.kind) {
            Some(FileKind::Dir) => found.extend(files_below(source, &path)?),
            Some(FileKind::File) => found.push(path),
            _ => {}
        }
    }
    Ok(found)
}

/// The sockets that a volume is, or has directly in it.
fn sockets_at(source: &Node, volume: &Path) -> Result<Vec<PathBuf>, FileError> {
    let mut paths = vec![volume.to_owned()];
    if stat::is_dir(source.path(volume))? {
        let names = files::list(source.path(volume))?.into_iter();
        paths = names.map(|name| volume.join(name)).collect();
    }
    let mut sockets = Vec::new();
    for path in paths {
        let kind = stat::link_at(source.path(&path))?.map(|found| found.kind);
        if kind == Some(FileKind::Other) {
            sockets.push(path);
        }
    }
    Ok(sockets)
}
