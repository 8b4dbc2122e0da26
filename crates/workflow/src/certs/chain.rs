//! Keeps a root from signing the successor of an intermediate CA's certificate. Clients may trust
//! only that intermediate CA. Pure.

use std::path::Path;

use etcdha_model::{NodeName, RefusalId};
use etcdha_pki::inspect::{self, CertificateFacts};

use crate::Refusal;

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

/// Returns the refusal for a certificate whose successor would bypass `issuer`.
pub(crate) fn chain_would_drop(node: &NodeName, certificate: &Path, issuer: &str) -> Refusal {
    let what = format!(
        "{node}: {} was issued by the intermediate CA {issuer}, and pki.ca names a root, so a \
         renewal would drop its chain",
        certificate.display()
    );
    let fix = "name that CA and its key under pki.ca, or have its owner renew the certificate";
    Refusal::new(RefusalId::ForeignCa, what, fix)
}
