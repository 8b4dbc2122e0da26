//! Applies a file of manifests with a master's kubectl.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, FileExpectation, Reversibility};

/// The file, which may hold Secrets and so is recorded by its digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ApplyAddon {
    /// Its key in the ConfigMap [`ApplyAddon::RECORD`].
    pub name: String,
    /// Its path on the operator's machine.
    pub from: PathBuf,
    /// What it must contain.
    pub expect: FileExpectation,
    /// The apiserver to use.
    pub api: ApiClient,
    /// A kubeconfig on the step's host.
    pub kubeconfig: PathBuf,
}

impl ApplyAddon {
    /// The ConfigMap in `kube-system` with the SHA-256 of each file as it was last applied.
    pub const RECORD: &str = "etcdha-addons";
}

impl fmt::Display for ApplyAddon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kubectl: apply {}", self.name)
    }
}

impl Description for ApplyAddon {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("its objects stay")
    }
}
