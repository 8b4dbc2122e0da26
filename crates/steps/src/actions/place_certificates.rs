//! Writes certificates and keys that were created elsewhere. The keys are transient and appear in
//! no receipt.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_model::{SecretBytes, counted};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{FileExpectation, Reversibility, Transient};

/// The files to write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlaceCertificates {
    /// Path and contents of the CA certificate, if the node has none.
    pub ca: Option<(PathBuf, String)>,
    /// The node's own certificates and keys.
    pub pairs: Vec<ReadyPair>,
}

/// A certificate with its key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReadyPair {
    /// Where the certificate goes.
    pub cert_path: PathBuf,
    /// Where the key goes.
    pub key_path: PathBuf,
    /// The certificate that must be there now.
    pub expect: FileExpectation,
    /// Certificate and key, PEM.
    #[serde(skip)]
    pub contents: Transient<(Vec<u8>, SecretBytes)>,
}

impl fmt::Display for PlaceCertificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.pairs.len() + usize::from(self.ca.is_some());
        write!(f, "write {}", counted(count, "certificate"))
    }
}

impl Description for PlaceCertificates {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    fn written(&self) -> Vec<&Path> {
        let pairs = self
            .pairs
            .iter()
            .flat_map(|pair| [&*pair.cert_path, &*pair.key_path]);
        pairs
            .chain(self.ca.iter().map(|(path, _)| &**path))
            .collect()
    }
}
