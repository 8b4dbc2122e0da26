//! Finds the files on a master that the pods of its control plane read.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::named_paths;
use etcdha_host::node::Node;
use etcdha_host::program::digest;
use etcdha_host::stat::{self, FileKind};
use etcdha_inventory::host_files;
use etcdha_inventory::nodes::SharedFiles;
use etcdha_manifest::kubeadm::component::ComponentPod;

use super::host_files::presence;

/// Adds what a pod reads. `pki` is kubeadm's directory for certificates.
pub(crate) fn add_pod(
    found: &mut SharedFiles,
    source: &Node,
    pod: &ComponentPod,
    pki: &Path,
) -> Result<(), FileError> {
    for file in pod.named_files(pki) {
        if stat::is_file(source.path(&file.path))? {
            if let Some(volume) = &file.volume {
                for path in files_below(source, volume)? {
                    found.files.entry(path).or_default();
                }
            }
            add_files_named_in(found, source, pod, &file.path, pki)?;
            let digest = digest(source.path(&file.path))?;
            found.files.insert(file.path, digest);
        }
    }
    for path in pod.trusted_files() {
        if stat::is_file(source.path(path))? {
            found.files.entry(path.to_owned()).or_default();
        }
    }
    for volume in pod.host_volumes(pki) {
        // A sidecar may serve the socket, and it comes with the pod.
        if !pod.has_sidecar() {
            found.sockets.extend(sockets_at(source, &volume.path)?);
        }
        found.volumes.push(volume);
    }
    Ok(())
}

/// Follows the paths in a configuration file, and those in the files that they lead to.
fn add_files_named_in(
    found: &mut SharedFiles,
    source: &Node,
    pod: &ComponentPod,
    file: &Path,
    pki: &Path,
) -> Result<(), FileError> {
    let mut seen = BTreeSet::from([file.to_owned()]);
    let mut unread = vec![file.to_owned()];
    while let Some(file) = unread.pop() {
        for named in named_paths::in_file(source.path(&file))? {
            if let Some(path) = pod.file_named_in(&file, &named, pki)
                && stat::is_file(source.path(&path))?
                && seen.insert(path.clone())
            {
                found.files.entry(path.clone()).or_default();
                unread.push(path);
            }
        }
    }
    Ok(())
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

/// Returns the files that these pods can't start without, and that the master does not have.
pub(crate) fn lacking_files(
    node: &Node,
    pods: &[ComponentPod],
) -> Result<BTreeSet<PathBuf>, FileError> {
    host_files::lacking_files(pods, |path| presence(node, path))
}
