//! Keeps a root from signing the successor of an intermediate CA's certificate. Clients may trust
//! only that intermediate CA. Pure.

use etcdha_pki::inspect::{self, CertificateFacts};

/// Returns the name of the intermediate CA that a certificate file presents as its issuer, if one
/// of the `signers`, all of which are roots, is to sign its successor.
pub(crate) fn bypassed_issuer(file: &[u8], signers: &[CertificateFacts]) -> Option<String> {
    let contents = inspect::read(file);
    let mut certificates = contents.certificates();
    let leaf = certificates.next()?;
    let issuer = certificates.find(|ca| !ca.is_root() && inspect::signed_by(leaf, ca).is_ok())?;
    let is_other_root = |ca: &CertificateFacts| ca.is_root() && !ca.is_same_ca(issuer);
    (!signers.is_empty() && signers.iter().all(is_other_root)).then(|| issuer.subject.text.clone())
}
