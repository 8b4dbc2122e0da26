//! Finds the files that all masters share: keys, and what the running control plane's pods read.
//!
//! None of them is read here, because many hold secrets. Each host computes their digests, and lists
//! the further files that they name.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::program::digest;
use etcdha_host::stat::{self, FileKind};
use etcdha_inventory::needed_files::{FileKind as NeededKind, Sharing};
use etcdha_inventory::nodes::{Missing, Obstacle, SharedFiles};
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_manifest::kubeadm::component::HostVolume;
use etcdha_model::node_path;
use etcdha_steps::CopyFromMaster;

use crate::Cluster;
use crate::certs::retired;
use crate::hosts::ca_location::ca_files;
use crate::hosts::needed_files::{self, files_below, is_small_file, shared_files};

/// Lists the keys of a master, and what its control plane and its kubelet read.
pub(crate) fn list(
    spec: &Cluster,
    source: &Node,
    config: &ClusterConfiguration,
) -> Result<SharedFiles, FileError> {
    let needed = needed_files::read(source, None, config.certificates_dir())?;
    let mut found = shared_files(source, &needed)?;
    // `kubeadm join` reads these at its own paths, whatever the manifests name.
    let mut keys = config.shared_keys();
    if let Some(key) = config.etcd_ca_key() {
        let declared = ca_files(&spec.pki).key;
        let is_operators = node_path(&declared).is_none() && stat::is_file(&declared)?;
        keys.extend((!is_operators || stat::exists(source.path(&key))?).then_some(key));
    }
    keys.extend(retired::files_of_rotations(
        source,
        config.certificates_dir(),
    )?);
    for path in keys {
        match digest(source.path(&path))? {
            Some(digest) => drop(found.files.insert(path, Some(digest))),
            None => found.lost_keys.push(path),
        }
    }
    for file in needed
        .list
        .iter()
        .filter(|it| it.kind == NeededKind::OfOtherPod)
    {
        let mut uses = needed.list.iter().filter(|it| it.path == file.path);
        if uses.all(|it| it.usage.sharing == Sharing::Own)
            && !found.files.contains_key(&file.path)
            && is_small_file(source, &file.path)?
        {
            found.of_other_pods.insert(file.path.clone());
        }
    }
    found.moved = needed.list.moved;
    Ok(found)
}

/// Returns true if a host has a path, or a writable file system for it.
pub(super) fn can_have(node: &Node, path: &Path) -> Result<bool, FileError> {
    Ok(stat::exists(node.path(path))? || !node.is_read_only(path)?)
}

/// Returns what a new master lacks, or what keeps it from getting that.
pub(super) fn missing(
    shared: &SharedFiles,
    source: &Node,
    node: &Node,
) -> Result<Result<Missing, Obstacle>, FileError> {
    let mut files = BTreeSet::new();
    for (path, expected) in &shared.files {
        let found = digest(node.path(path))?;
        if found.is_none() {
            files.insert(path.clone());
        } else if expected.is_some() && found != *expected {
            return Ok(Err(Obstacle::OtherFile(path.clone())));
        }
    }
    for socket in &shared.sockets {
        if !stat::exists(node.path(socket))? {
            return Ok(Err(Obstacle::NoSocket(socket.clone())));
        }
    }
    let mut directories = Vec::new();
    for volume in &shared.volumes {
        let path = &volume.path;
        if files.contains(path) || is_own(volume, source, node)? {
            continue;
        }
        match stat::at(source.path(path))?.map(|found| found.kind) {
            Some(FileKind::Dir) if volume.is_read_only => {
                directories.push(path.clone());
                files.extend(files_below(source, path)?);
            }
            Some(FileKind::Dir) if volume.path_type == "Directory" => {
                directories.push(path.clone());
            }
            Some(FileKind::File) if volume.is_read_only => files.extend([path.clone()]),
            // The kubelet would make a directory in the place of a file that has no type.
            Some(FileKind::File) if volume.path_type != "FileOrCreate" => {
                return Ok(Err(Obstacle::NoWrittenFile(path.clone())));
            }
            _ => {}
        }
    }
    directories.sort();
    directories.dedup();
    let volumes = shared.volumes.iter();
    let volumes = volumes.filter(|volume| !volume.is_for_flex_volumes());
    for path in files.iter().chain(volumes.map(|volume| &volume.path)) {
        if !can_have(node, path)? {
            return Ok(Err(Obstacle::ReadOnly(path.clone())));
        }
    }
    Ok(Ok(Missing {
        from: Some(source.name.clone()),
        files: files.into_iter().collect(),
        directories,
    }))
}

/// A volume that a new master has already, such as /usr/share/zoneinfo, is that host's own. That is
/// not so for a directory that an earlier run has begun to fill, or has emptied again in a rollback.
fn is_own(volume: &HostVolume, source: &Node, node: &Node) -> Result<bool, FileError> {
    let path = &volume.path;
    if !stat::is_dir(node.path(path))? {
        return stat::exists(node.path(path));
    }
    if stat::exists(node.path(path.join(CopyFromMaster::UNFINISHED)))? {
        return Ok(false);
    }
    Ok(!volume.is_read_only || has_contents(node, path)? || files_below(source, path)?.is_empty())
}

/// Returns true if there is anything but directories below a directory.
fn has_contents(node: &Node, directory: &Path) -> Result<bool, FileError> {
    if !stat::is_dir(node.path(directory))? {
        return Ok(false);
    }
    for name in files::list(node.path(directory))? {
        let path = directory.join(name);
        let kind = stat::link_at(node.path(&path))?.map(|found| found.kind);
        if kind != Some(FileKind::Dir) || has_contents(node, &path)? {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use etcdha_host::Host;

    use super::*;

    #[test]
    fn a_volume_is_copied_unless_the_new_master_has_its_own() {
        let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [source, new] = roots.each_ref().map(|root| Node {
            name: "m1".parse().unwrap(),
            host: Host::at(root.path()),
        });
        let write = |node: &Node, name: &str| {
            files::ensure_dir(node.path("/etc/hooks/inner"), 0o755).unwrap();
            files::write_atomic(node.path("/etc/hooks").join(name), b"", 0o644).unwrap();
        };
        let shared = SharedFiles {
            volumes: vec![HostVolume {
                name: "hooks".to_owned(),
                path: "/etc/hooks".into(),
                mount_path: "/hooks".into(),
                is_read_only: true,
                path_type: String::new(),
            }],
            ..SharedFiles::default()
        };
        // With no file to copy, an empty directory, which may be read-only, is left alone.
        for node in [&source, &new] {
            files::ensure_dir(node.path("/etc/hooks"), 0o755).unwrap();
        }
        std::os::unix::fs::symlink("gone", roots[0].path().join("etc/hooks/link")).unwrap();
        let lacking = || missing(&shared, &source, &new).unwrap().unwrap();
        assert!(lacking().directories.is_empty());

        let copied = || lacking().files.len();
        write(&source, "a");
        write(&source, "inner/b");
        assert_eq!(copied(), 2);

        // A rollback leaves the directories.
        files::ensure_dir(new.path("/etc/hooks/inner"), 0o755).unwrap();
        assert_eq!(copied(), 2);

        write(&new, "a");
        assert_eq!(copied(), 0);
        write(&new, CopyFromMaster::UNFINISHED);
        assert_eq!(copied(), 2);
    }
}
