//! Generates the keys that a rotation gives to leaves, each in the memory of its own host.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_engine::{generate_key, parse_key};
use etcdha_host::client_key::KeyFile;
use etcdha_host::node::Node;
use etcdha_host::parallel_map;
use etcdha_inventory::certificate_files::{CertificateFile, CertificateUse};
use etcdha_model::{KeyAlgorithm, NodeName, replace_private_keys};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_pki::{PrivateKey, PublicKey};
use etcdha_planner::commands::cert_lifetime::draft::{cannot_sign, is_leaf_of};
use etcdha_steps::NewKey;

use crate::certs::inventory::node_of;
use crate::{Cluster, ObserveError};

/// Adds a new key for every leaf of the CA `old` that has exactly one key now.
pub(super) fn add(
    spec: &Cluster,
    found: &mut CertificateUse,
    old: &CertificateFacts,
) -> Result<(), ObserveError> {
    let mut by_key: BTreeMap<(&NodeName, &PathBuf), Vec<&CertificateFile>> = BTreeMap::new();
    for file in &found.stored.files {
        if let Some(key) = &file.key {
            by_key.entry((&file.node, key)).or_default().push(file);
        }
    }
    by_key.retain(|_, files| {
        files
            .iter()
            .any(|file| file.certificates().any(|held| is_leaf_of(held, old)))
    });
    let made = parallel_map(&by_key, |((_, path), files)| {
        successor(&node_of(spec, files[0]), path, files, old)
    });
    for (((node, path), files), key) in by_key.iter().zip(made) {
        let Some(key) = key?.map(Arc::new) else {
            continue;
        };
        for file in files {
            let new = NewKey {
                path: (*path).clone(),
                key: key.clone(),
            };
            found
                .new_keys
                .insert(((*node).clone(), file.path.clone()), new);
        }
    }
    Ok(())
}

/// Returns the new key for the certificates in `files`, which share the key at `path`.
fn successor(
    node: &Node,
    path: &Path,
    files: &[&CertificateFile],
    old: &CertificateFacts,
) -> Result<Option<PrivateKey>, ObserveError> {
    let path = node.path(path);
    let Some(present) = KeyFile::read_optional(&path)? else {
        return Ok(None);
    };
    let mut count = 0;
    let Ok(_) = replace_private_keys(&present.pem, &mut |_, _| {
        count += 1;
        Ok::<_, std::convert::Infallible>(None)
    });
    if count != 1 {
        return Ok(None);
    }
    let leaves = files
        .iter()
        .flat_map(|file| file.certificates())
        .filter(|held| !held.is_ca());
    let (outdated, replaced): (Vec<_>, Vec<_>) = leaves.partition(|leaf| is_leaf_of(leaf, old));
    // A killed run has replaced the key with another of these certificates, which needs it.
    if !replaced.is_empty() {
        return Ok(parse_key(&present, None).ok().filter(|key| {
            outdated
                .iter()
                .all(|leaf| leaf.public_key.spki_der.as_deref() != Some(key.public_key_der()))
        }));
    }
    let algorithm = outdated
        .first()
        .map_or_else(KeyAlgorithm::default, |leaf| algorithm_of(leaf));
    Ok(Some(
        generate_key(&path, algorithm).map_err(|error| cannot_sign(&error))?,
    ))
}

/// Returns the algorithm for the successor of a certificate's key.
pub(super) fn algorithm_of(certificate: &CertificateFacts) -> KeyAlgorithm {
    let key = certificate
        .public_key
        .spki_der
        .as_deref()
        .and_then(|der| PublicKey::from_der(der).ok());
    key.map_or_else(KeyAlgorithm::default, |key| key.kind().successor())
}
