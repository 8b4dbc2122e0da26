//! Replaces a kube-apiserver's manifest.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiserverTarget, EtcdUse, Reversibility, WriteFile};

/// A new manifest for a kube-apiserver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Repoint {
    /// The manifest. The expected current file is the one that a rollback restores.
    pub file: WriteFile,
    /// The apiserver.
    pub target: ApiserverTarget,
    /// The etcd it is to use.
    pub etcd: EtcdUse,
    /// The etcd it uses with the old manifest; `None` if an earlier run has already written the new
    /// one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<EtcdUse>,
    /// True if it was ready before, so that it must be ready again after a rollback.
    pub was_ready: bool,
    /// Longest wait for that, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for Repoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "write {}", self.file.what)
    }
}

impl Description for Repoint {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
