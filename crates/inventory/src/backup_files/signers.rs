//! Identifies the keys with which a cluster signs, without their private halves.

use std::path::Path;

use etcdha_model::{Sha256, hex};
use etcdha_pki::inspect::{self, CertificateFacts, first_certificate};

/// The name of Kubernetes' CA among a host's signers.
pub const KUBERNETES_SIGNER: &str = "Kubernetes CA";

/// The keys that all masters share, below kubeadm's directory for certificates: the name of each,
/// its public file and its private file.
pub const SIGNERS: [(&str, &str, &str); 3] = [
    (KUBERNETES_SIGNER, "ca.crt", "ca.key"),
    ("front proxy CA", "front-proxy-ca.crt", "front-proxy-ca.key"),
    ("service account key", "sa.pub", "sa.key"),
];

/// Returns true for either half of a key that all masters share.
pub fn is_signers_file(path: &Path) -> bool {
    let mut names = SIGNERS
        .iter()
        .flat_map(|(_, public, private)| [public, private]);
    names.any(|name| path.ends_with(name))
}

/// Identifies a CA by its public key, so that it stays the same when its certificate is renewed.
pub fn signer_in(certificate: Option<&[u8]>) -> Option<String> {
    Some(signer_of(&first_certificate(certificate?).ok()?))
}

/// Like [`signer_in`], for every certificate of a bundle.
pub fn signers_in(bundle: &[u8]) -> Vec<String> {
    inspect::read(bundle)
        .certificates()
        .map(signer_of)
        .collect()
}

fn signer_of(certificate: &CertificateFacts) -> String {
    hex(&Sha256::digest(&certificate.public_key.key))
}
