//! Finds what a former member has from before a renewal or a rotation of the cluster's CA.
//!
//! Invariant: files count only if the host's CA is proven to be this cluster's, or to have been. Those of
//! another cluster are left to the operator.

use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{program, stat};
use etcdha_inventory::CaCopy;
use etcdha_inventory::backup_files::is_usable_pair;
use etcdha_model::MemberSpec;
use etcdha_pki::inspect::{self, CertificateFacts, signed_by};
use etcdha_pki::{ca_paths_of, kinds_of};
use etcdha_planner::member_files::{ca_in, pair_in};
use etcdha_steps::certificate_file::pem;
use etcdha_steps::{RemoveFile, StoreCa};
use zeroize::Zeroizing;

use crate::Cluster;
use crate::certs::rotation_file::usual_rotation_file;
use crate::hosts::ca_location::ca_files;

/// Returns the steps that remove those files. `trusted` are the cluster's CAs, and the first one signs.
pub(super) fn find(
    spec: &Cluster,
    member: &MemberSpec,
    trusted: &[CertificateFacts],
) -> Result<Vec<RemoveFile>, FileError> {
    let (node, directory) = (spec.node(member), &spec.pki.host_dir);
    let certificates = |path: &Path| {
        let file = node.read(path)?.unwrap_or_default();
        Ok::<_, FileError>(inspect::certificates(&file).unwrap_or_default())
    };
    let ca_file = ca_in(directory, spec);
    let mut held = certificates(&ca_file)?;
    let Some(signer) = trusted
        .first()
        .filter(|_| is_outdated(spec, &held, trusted))
    else {
        return Ok(Vec::new());
    };
    held.retain(|ca| !ca.is_same_ca(signer));
    let mut paths = vec![usual_rotation_file(spec)];
    let key = directory.join(ca_paths_of(&spec.pki).key);
    let found = node.read(&key)?.map(Zeroizing::new).unwrap_or_default();
    let signer = pem(std::slice::from_ref(signer));
    paths.extend((!is_usable_pair(signer.as_bytes(), &found)).then_some(key));
    for kind in kinds_of(spec, member) {
        let pair = pair_in(directory, spec, member, kind);
        let leaf = certificates(&pair.cert)?.into_iter().next();
        let is_old = leaf.is_some_and(|leaf| held.iter().any(|ca| signed_by(&leaf, ca).is_ok()));
        // A certificate shows whose its key is, so it goes after that.
        if is_old && !paths.contains(&pair.cert) {
            paths.extend([pair.key, pair.cert]);
        }
    }
    // This leads a run that was killed here again, so it goes last.
    paths.push(ca_file);
    let steps = paths.into_iter().map(|path| removal(&node, path));
    steps.filter_map(Result::transpose).collect()
}

fn is_outdated(spec: &Cluster, held: &[CertificateFacts], trusted: &[CertificateFacts]) -> bool {
    match CaCopy::of(held, trusted) {
        // Then it trusts a CA that the others have retired since it left.
        CaCopy::Current => held.len() > trusted.len() && has_retired_ca(spec, held),
        CaCopy::Outdated | CaCopy::Incomplete => true,
        CaCopy::Foreign => has_retired_ca(spec, held),
    }
}

/// Compares with the keys that rotations have kept beside the CA's. One that can't be read proves nothing.
fn has_retired_ca(spec: &Cluster, held: &[CertificateFacts]) -> bool {
    let key = spec.hosts.resolve(&ca_files(&spec.pki).key);
    let names = key.parent().filter(|_| !held.is_empty()).map(files::list);
    let mut names = names.and_then(Result::ok).unwrap_or_default();
    names.retain(|name| name.contains(StoreCa::KEPT_MARKER));
    names.iter().any(|name| {
        let kept = files::read(key.with_file_name(name)).map(Zeroizing::new);
        let kept = inspect::read(&kept.unwrap_or_default());
        held.iter().any(|ca| {
            let mut keys = kept.private_keys();
            kept.certificates().any(|it| it.is_same_ca(ca))
                || keys.any(|key| inspect::key_matches(ca, key) == Some(true))
        })
    })
}

fn removal(node: &Node, path: PathBuf) -> Result<Option<RemoveFile>, FileError> {
    let Some(sha256) = program::digest(node.path(&path))? else {
        return Ok(None);
    };
    Ok(Some(RemoveFile {
        what: format!("the outdated {}", path.display()),
        mode: stat::require(node.path(&path))?.mode & 0o777,
        path,
        sha256,
    }))
}
