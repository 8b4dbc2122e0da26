//! Writes or copies the file that holds the next CA during a rotation, installs its key, or removes it.
//!
//! Invariant: a key is replaced only when an identical copy lies beside it. The old CA may have
//! issued certificates for more than etcd.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::SecretBytes;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::{counted, file_name};
use crate::{Reversibility, Transient};

/// The file and what is done with it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreCa {
    /// Its path on the step's node.
    pub path: PathBuf,
    /// What is done.
    pub part: StorePart,
    /// The file's text, or for [`StorePart::Install`] the CA's certificate.
    #[serde(skip)]
    pub text: Transient<SecretBytes>,
    /// The passphrase of the new key, if it has one anywhere.
    #[serde(skip)]
    pub passphrase: Transient<SecretBytes>,
}

/// A part of a rotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StorePart {
    /// Writes the file.
    Begin,
    /// Copies the file to the other hosts that get the new key.
    Share {
        /// The nodes and paths of the copies.
        copies: Vec<(String, PathBuf)>,
    },
    /// Replaces the old key with the file's, and keeps the old key and certificate beside them.
    Install {
        /// The CA's certificate on the step's node, which is written if it is missing.
        cert: PathBuf,
        /// Its key there.
        key: PathBuf,
        /// The nodes and paths of the key's copies.
        copies: Vec<(String, PathBuf)>,
        /// The nodes and paths at which the key is encrypted with the passphrase.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        protected: Vec<(String, PathBuf)>,
    },
    /// Removes the file.
    End,
}

impl StoreCa {
    /// Marks the name of a replaced CA's file.
    pub const KEPT_MARKER: &str = ".etcdha-before-";
}

impl fmt::Display for StoreCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.part {
            StorePart::Begin => write!(f, "store the new CA in {}", file_name(&self.path)),
            StorePart::Share { copies } => {
                let hosts = counted(copies.len(), "more host");
                write!(f, "copy {} to {hosts}", file_name(&self.path))
            }
            StorePart::Install { key, copies, .. } => {
                write!(f, "put the new CA's key at {}", key.display())?;
                if !copies.is_empty() {
                    write!(f, ", and in {}", counted(copies.len(), "more place"))?;
                }
                Ok(())
            }
            StorePart::End => write!(f, "remove {}", file_name(&self.path)),
        }
    }
}

impl Description for StoreCa {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("go on instead".into())
    }
}
