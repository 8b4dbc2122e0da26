//! Relations between certificates, keys and CRLs: signatures, key matches and chains.
//!
//! Invariant: a certificate only counts as signed by a CA if name, key identifiers and signature
//! all match. Otherwise the error says which of them does not.

use super::HexBytes;
use super::authorities::Authorities;
use super::certificate::CertificateFacts;
use super::crl::CrlFacts;
use super::private_key::PrivateKeyFacts;
use super::signature::SignatureFault;

/// Why a certificate or CRL does not verify against a CA.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IssuerMismatch {
    /// The issuer's name is not the CA's.
    #[error("its issuer is {issuer:?}, the CA is {ca:?}")]
    OtherName {
        /// The issuer named in the certificate.
        issuer: String,
        /// The CA's subject.
        ca: String,
    },
    /// The CA has the right name but another key.
    #[error("the CA has the name of its issuer but another key: {detail}")]
    OtherKey {
        /// The evidence: differing key identifiers, or only the signature.
        detail: String,
    },
    /// The CA signed it, but the key identifiers differ; OpenSSL refuses that, Go does not.
    #[error("the CA signed it, but its authority key id is {authority}, the CA's key id {subject}")]
    OtherKeyId {
        /// The authority key identifier in the certificate.
        authority: HexBytes,
        /// The CA's subject key identifier.
        subject: HexBytes,
    },
    /// The signature cannot be checked here.
    #[error("{reason}")]
    Unverifiable {
        /// The combination of algorithms.
        reason: String,
    },
}

/// Checks that `ca` signed `leaf`. Does not check whether `ca` is allowed to sign.
pub fn signed_by(leaf: &CertificateFacts, ca: &CertificateFacts) -> Result<(), IssuerMismatch> {
    issued_by(
        (&leaf.issuer.der, &leaf.issuer.text),
        leaf.extensions.authority_key_id.as_ref(),
        || leaf.signature.verify(&ca.public_key),
        ca,
    )
}

/// Checks that `ca` signed `crl`.
pub fn crl_signed_by(crl: &CrlFacts, ca: &CertificateFacts) -> Result<(), IssuerMismatch> {
    issued_by(
        (&crl.issuer.der, &crl.issuer.text),
        crl.authority_key_id.as_ref(),
        || crl.signature.verify(&ca.public_key),
        ca,
    )
}

fn issued_by(
    (issuer_der, issuer): (&[u8], &str),
    authority: Option<&HexBytes>,
    signature: impl FnOnce() -> Result<(), SignatureFault>,
    ca: &CertificateFacts,
) -> Result<(), IssuerMismatch> {
    if issuer_der != ca.subject.der {
        return Err(IssuerMismatch::OtherName {
            issuer: issuer.to_owned(),
            ca: ca.subject.text.clone(),
        });
    }
    let differing = differing_ids(authority, ca);
    match (signature(), differing) {
        (Ok(()), None) => Ok(()),
        (Ok(()), Some((authority, subject))) => Err(other_id(authority, subject)),
        (Err(SignatureFault::Invalid), Some((authority, subject))) => {
            Err(IssuerMismatch::OtherKey {
                detail: format!("key id {authority} expected, found {subject}"),
            })
        }
        (Err(SignatureFault::Invalid), None) => Err(IssuerMismatch::OtherKey {
            detail: "the signature does not verify".to_owned(),
        }),
        (Err(fault @ SignatureFault::Unsupported { .. }), _) => Err(IssuerMismatch::Unverifiable {
            reason: fault.to_string(),
        }),
    }
}

/// Returns the mismatch if the CA's key identifier differs from the one that `leaf` names. Ignores
/// the signature.
pub fn other_key_id(leaf: &CertificateFacts, ca: &CertificateFacts) -> Option<IssuerMismatch> {
    differing_ids(leaf.extensions.authority_key_id.as_ref(), ca)
        .map(|(authority, subject)| other_id(authority, subject))
}

fn differing_ids<'a>(
    authority: Option<&'a HexBytes>,
    ca: &'a CertificateFacts,
) -> Option<(&'a HexBytes, &'a HexBytes)> {
    authority
        .zip(ca.extensions.subject_key_id.as_ref())
        .filter(|(authority, subject)| authority != subject)
}

fn other_id(authority: &HexBytes, subject: &HexBytes) -> IssuerMismatch {
    IssuerMismatch::OtherKeyId {
        authority: authority.clone(),
        subject: subject.clone(),
    }
}

/// Returns whether a private key belongs to a certificate, or `None` if the key is encrypted or of
/// an unknown kind.
pub fn key_matches(certificate: &CertificateFacts, key: &PrivateKeyFacts) -> Option<bool> {
    let public = key
        .public_key
        .as_ref()
        .filter(|public| !public.key.is_empty())?;
    Some(public.same_key(&certificate.public_key))
}

/// Longest chain that is followed; deeper ones do not occur and would only cost time.
const MAX_DEPTH: usize = 8;

/// Builds the chain from `leaf`'s issuer up to a trusted CA, which comes last. The chain is empty
/// if `leaf` itself is trusted. The error lists the mismatches of the closest trusted CAs.
pub fn chain_to<'a>(
    leaf: &CertificateFacts,
    intermediates: &'a [CertificateFacts],
    trusted: &Authorities<'a>,
) -> Result<Vec<&'a CertificateFacts>, Vec<IssuerMismatch>> {
    let mut chain: Vec<&CertificateFacts> = Vec::new();
    while chain.len() < MAX_DEPTH {
        let last = chain.last().copied().unwrap_or(leaf);
        if trusted.contains(last) {
            return Ok(chain);
        }
        let unused = |ca: &&CertificateFacts| !chain.iter().any(|used| used.der == ca.der);
        let next = trusted.candidates(last).find(|ca| signs(last, ca));
        let between = || intermediates.iter().filter(unused);
        let next = next.or_else(|| between().find(|ca| signs(last, ca)));
        let Some(next) = next else {
            return Err(trusted.reasons(last));
        };
        chain.push(next);
    }
    Err(trusted.reasons(leaf))
}

/// True if Go accepts the signature, which it does even if the key identifiers differ.
fn signs(leaf: &CertificateFacts, ca: &CertificateFacts) -> bool {
    matches!(
        signed_by(leaf, ca),
        Ok(()) | Err(IssuerMismatch::OtherKeyId { .. })
    )
}
