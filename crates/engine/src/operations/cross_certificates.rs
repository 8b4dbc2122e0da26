//! Makes the leaves that kubeadm has just written acceptable under a rotated CA and under its successor.
//!
//! Pods from before a rotation accept an apiserver only with the cross certificates. While a rotation
//! waits, kubeadm still signs with the old CA, but the kubelets already trust only the new one.

use std::path::Path;

use etcdha_host::node::Node;
use etcdha_host::pairs::certificate_mode;
use etcdha_host::{files, stat};
use etcdha_model::request::Key;
use etcdha_pki::inspect::{CertificateFacts, certificates, first_certificate, signed_by};
use etcdha_pki::reissue;
use etcdha_steps::certificate_file::{Chain, append_cross, pem};
use etcdha_steps::key_rotation::{AUTHORITIES, RotationRecord, cross_file};

use super::issuing::pki;
use super::record_rotation::{read_record, recorded_authority};
use crate::error::StepError;

/// Does nothing on a master whose CAs were never rotated.
pub(super) fn append(node: &Node, directory: &Path) -> Result<(), StepError> {
    for (ca, leaf) in AUTHORITIES {
        let Some(cross) = node.read(&cross_file(directory, ca))? else {
            continue;
        };
        let path = node.path(directory.join(leaf));
        let Some(found) = files::read_optional(&path)? else {
            continue;
        };
        let found = certificates(&found).map_err(pki)?;
        let mut chain = from_new_ca(node, directory, ca, &found)?.unwrap_or_else(|| found.clone());
        append_cross(&mut chain, &certificates(&cross).map_err(pki)?);
        if chain != found {
            files::write_atomic(&path, pem(&chain).as_bytes(), certificate_mode(&path)?)?;
        }
    }
    Ok(())
}

/// Signs a leaf again, if a rotation is under way that replaces its CA.
fn from_new_ca(
    node: &Node,
    directory: &Path,
    ca: Key,
    chain: &[CertificateFacts],
) -> Result<Option<Chain>, StepError> {
    let path = node.path(directory.join(RotationRecord::FILE_NAME));
    if !stat::exists(&path)? {
        return Ok(None);
    }
    let record = read_record(node, directory)?;
    let Some((ca, leaf)) = record.authorities.get(&ca).zip(chain.first()) else {
        return Ok(None);
    };
    if signed_by(leaf, &first_certificate(ca.old.as_bytes()).map_err(pki)?).is_err() {
        return Ok(None);
    }
    let authority = recorded_authority(&path, ca).map_err(StepError::Message)?;
    let validity = leaf.not_before..=leaf.not_after.min(authority.not_after());
    let signed = reissue(&leaf.der, &authority, validity).map_err(pki)?;
    Ok(Some(vec![
        CertificateFacts::from_der(&signed).map_err(pki)?,
    ]))
}
