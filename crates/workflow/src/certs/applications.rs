//! Finds the applications in `pki/clients`, and the certificates that they had before.

use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_inventory::certificate_files::{Application, CertificateFile, CertificateFiles};
use etcdha_model::PkiSpec;
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_planner::commands::cert_lifetime::applications::replaced_directory;
use jiff::Timestamp;

use super::client::ClientFiles;
use super::sign::absolute;
use crate::hosts::files::if_readable;

/// Returns the applications with their files. One whose certificate is revoked is meant to end, so it is
/// left out: a renewal would let it in again. Without any CA among the `known` files, nothing can be said
/// of the others either.
pub(super) fn find(
    pki: &PkiSpec,
    known: &CertificateFiles,
) -> Result<Vec<(Application, ClientFiles)>, FileError> {
    let of_etcd = known.files.iter().filter(|file| file.is_for_etcd);
    let held = of_etcd.flat_map(CertificateFile::certificates);
    let authorities = Vec::from_iter(held.filter(|held| held.is_ca()).cloned());
    let mut found = Vec::new();
    if authorities.is_empty() {
        return Ok(found);
    }
    // The paths on a node are absolute, also on the operator's.
    let pki = &PkiSpec {
        dir: absolute(&pki.dir),
        ..pki.clone()
    };
    for name in if_readable(files::list(ClientFiles::parent(pki)))?.unwrap_or_default() {
        let client = ClientFiles::of(pki, &name);
        let Some(bytes) = if_readable(files::read_optional(&client.cert))?.flatten() else {
            continue;
        };
        let chain = inspect::certificates(&bytes).unwrap_or_default();
        let problem = match chain.split_first() {
            None => Some("it is not a certificate"),
            Some((leaf, _)) if known.lists.is_revoked(leaf) => continue,
            Some((leaf, rest)) => (!leaf.is_trusted_by(&authorities, rest))
                .then_some("it is not from the CA that the members trust"),
        };
        let application = Application {
            name,
            cert: client.cert.clone(),
            problem: problem.map(str::to_owned),
        };
        found.push((application, client));
    }
    Ok(found)
}

/// Returns the unexpired certificates that the file `cert` of an application has had before, each with
/// its path.
pub(super) fn predecessors(
    cert: &Path,
    now: Timestamp,
) -> Result<Vec<(PathBuf, CertificateFacts)>, FileError> {
    let mut found = Vec::new();
    if !cert.ends_with(ClientFiles::CERT) {
        return Ok(found);
    }
    let directory = replaced_directory(cert);
    for name in files::list(&directory)? {
        let path = directory.join(name);
        let old = inspect::first_certificate(&files::read(&path)?).ok();
        found.extend(old.filter(|old| old.not_after > now).map(|old| (path, old)));
    }
    Ok(found)
}
