//! Replaces the certificates in files, and their keys if there are new ones.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use etcdha_pki::PrivateKey;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::counted;
use crate::certificate_file::Chain;
use crate::{Reversibility, Transient};

/// The files of one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplaceCertificates {
    /// What that achieves, for display.
    pub what: String,
    /// The files.
    pub paths: Vec<PathBuf>,
    /// For each, what it must hold now and what it gets.
    #[serde(skip)]
    pub edits: Transient<Vec<[Vec<Chain>; 2]>>,
    /// The new keys, by the paths of their certificates.
    #[serde(skip)]
    pub keys: Transient<BTreeMap<PathBuf, NewKey>>,
}

/// A key that so far exists only in the memory of its host.
#[derive(Clone, Debug)]
pub struct NewKey {
    /// Its file, which may be that of its certificate.
    pub path: PathBuf,
    pub key: Arc<PrivateKey>,
}

impl fmt::Display for ReplaceCertificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.what, counted(self.paths.len(), "file"))
    }
}

impl Description for ReplaceCertificates {
    fn reversibility(&self) -> Reversibility {
        // The old ones may have expired, or no longer suit a process that has restarted since.
        Reversibility::Irreversible("go on instead".into())
    }
}
