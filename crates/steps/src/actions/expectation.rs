//! Preconditions on the files that a step changes.

use etcdha_model::{RemoteKey, Sha256, recorded_sha256};
use serde::{Deserialize, Serialize};

/// What a step expects to find at a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum FileExpectation {
    /// No file.
    Absent,
    /// A file with this content.
    Sha256 {
        /// Lower-case hex.
        hash: String,
    },
}

impl FileExpectation {
    /// Expects exactly these contents.
    pub fn of(contents: &[u8]) -> Self {
        Self::Sha256 {
            hash: sha256(contents),
        }
    }

    /// Expects the bytes of a [`etcdha_model::FileText`], or of a string that is a whole file.
    pub fn of_text(text: impl AsRef<[u8]>) -> Self {
        Self::of(text.as_ref())
    }

    /// Tells whether this is the text that a step has recorded, in full or as a digest.
    pub fn is_recorded_as(&self, recorded: impl AsRef<[u8]>) -> bool {
        matches!(self, Self::Sha256 { hash } if *hash == recorded_sha256(recorded))
    }
}

/// SHA-256 in lower-case hex.
pub fn sha256(bytes: &[u8]) -> String {
    if let Some(known) = RemoteKey::digest_of_file(bytes) {
        return known;
    }
    Sha256::digest(bytes)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}
