//! Finds the files that all masters share: keys, and what the control plane's flags name.
//!
//! They are compared by digests that each host computes, so their contents stay there.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::program::digest;
use etcdha_host::stat::{self, FileKind};
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_model::node_path;

use crate::certs::issuing::ca_files;
use crate::{Cluster, ObserveError, Refusal};

/// The files by path. One with a digest must be the same on all masters; the others are only in the
/// same volume, and are copied if they are missing.
pub(super) type SharedFiles = BTreeMap<PathBuf, Option<String>>;

/// Lists the files of a master.
pub(super) fn list(
    spec: &Cluster,
    source: &Node,
    config: &ClusterConfiguration,
) -> Result<SharedFiles, ObserveError> {
    let mut found = SharedFiles::new();
    let mut keys = config.shared_keys();
    if let Some(key) = config.etcd_ca_key() {
        let declared = ca_files(&spec.pki).key;
        let is_operators = node_path(&declared).is_none() && stat::is_file(&declared)?;
        keys.extend((!is_operators || stat::exists(source.path(&key))?).then_some(key));
    }
    for path in keys {
        let Some(digest) = digest(source.path(&path))? else {
            let what = format!("{} has no {}", source.name, path.display());
            let fix = "masters can't join or leave without it: copy it there from another master";
            return Err(Refusal::new("shared-file-missing", what, fix).into());
        };
        found.insert(path, Some(digest));
    }
    for file in config.named_files() {
        if stat::is_file(source.path(&file.path))? {
            if let Some(volume) = &file.volume {
                add_directory(source, volume, &mut found)?;
            }
            let digest = digest(source.path(&file.path))?;
            found.insert(file.path, digest);
        }
    }
    Ok(found)
}

fn add_directory(source: &Node, path: &Path, found: &mut SharedFiles) -> Result<(), FileError> {
    if !stat::is_dir(source.path(path))? {
        return Ok(());
    }
    for name in files::list(source.path(path))? {
        let path = path.join(name);
        match stat::link_at(source.path(&path))?.map(|it| it.kind) {
            Some(FileKind::Dir) => add_directory(source, &path, found)?,
            Some(FileKind::File) => drop(found.entry(path).or_default()),
            _ => {}
        }
    }
    Ok(())
}

/// Returns the files that a new master lacks, and refuses one that differs.
pub(super) fn missing(shared: &SharedFiles, node: &Node) -> Result<Vec<PathBuf>, ObserveError> {
    let mut missing = Vec::new();
    for (path, expected) in shared {
        let found = digest(node.path(path))?;
        if found.is_none() {
            missing.push(path.clone());
        } else if expected.is_some() && found != *expected {
            let (name, path) = (&node.name, path.display());
            let what = format!("{name} has another {path} than the running masters");
            let fix = format!("move it away on {name}: etcdha copies the right one");
            return Err(Refusal::new("shared-file-differs", what, fix).into());
        }
    }
    Ok(missing)
}
