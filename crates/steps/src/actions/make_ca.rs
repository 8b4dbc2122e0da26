//! Creates a certificate authority. Its key is generated only when the step runs.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::KeyAlgorithm;
use etcdha_pki::CaRequest;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{Reversibility, Transient};

/// The CA to create, and its paths.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CaIssue {
    /// Where the certificate goes, mode 0644.
    pub cert_path: PathBuf,
    /// Where the private key goes, mode 0600.
    pub key_path: PathBuf,
    /// The subject, RFC 4514.
    pub subject: String,
    /// Its lifetime, such as `87600h`.
    pub lifetime: String,
    pub key_algorithm: KeyAlgorithm,
    /// Runtime-only parameters for issuing.
    #[serde(skip)]
    pub order: Transient<CaRequest>,
}

impl fmt::Display for CaIssue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "make the CA {}", self.cert_path.display())
    }
}

impl Description for CaIssue {
    fn reversibility(&self) -> Reversibility {
        // A CA that has signed must not be lost, whatever comes after.
        Reversibility::Leaves("the new CA is kept")
    }
}
