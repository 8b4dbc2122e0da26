//! Writes the CA's next revocation list.

use std::fmt;
use std::path::PathBuf;

use etcdha_pki::{Revocation, RevocationList};
use serde::{Deserialize, Serialize};

use super::display::counted;
use super::{CaTarget, Description};
use crate::{FileExpectation, Reversibility, Transient};

/// The revocation list to write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CrlWrite {
    /// The list, DER, mode 0644.
    pub path: PathBuf,
    /// What must be there now.
    pub expect: FileExpectation,
    /// The new list's number, decimal.
    pub number: String,
    /// Serial numbers that it adds, hex.
    pub serials: Vec<String>,
    /// The revocation reason, if given.
    pub reason: Option<String>,
    /// How long the list is valid, such as `8760h`.
    pub lifetime: String,
    /// The files of members that get the same bytes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<CaTarget>,
    /// Runtime-only parameters for creating it.
    #[serde(skip)]
    pub order: Transient<CrlParams>,
}

/// The previous list, and what is added to it.
#[derive(Debug)]
pub struct CrlParams {
    /// The previous list, if any.
    pub before: Option<RevocationList>,
    /// What is added.
    pub revoked: Vec<Revocation>,
    /// How long the new list is valid.
    pub lifetime: jiff::SignedDuration,
}

impl fmt::Display for CrlWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, number) = (self.path.display(), &self.number);
        match self.serials.as_slice() {
            [] => write!(f, "make list {number} in {path}"),
            [one] => write!(f, "revoke {one} with list {number} in {path}"),
            many => {
                let count = counted(many.len(), "certificate");
                write!(f, "revoke {count} with list {number} in {path}")
            }
        }?;
        let mut nodes = Vec::from_iter(self.copies.iter().map(|copy| copy.on.as_str()));
        nodes.dedup();
        if !nodes.is_empty() {
            write!(f, ", and give it to {}", nodes.join(", "))?;
        }
        Ok(())
    }
}

impl Description for CrlWrite {
    fn reversibility(&self) -> Reversibility {
        // A revocation must never be forgotten.
        Reversibility::Irreversible("issue a new certificate instead".into())
    }
}
