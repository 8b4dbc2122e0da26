//! Records which flags and volumes the cluster file declares for a component.

use std::fmt;

use etcdha_manifest::kubeadm::component::{Component, DeclaredNames};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// Sets a component's entry in the ConfigMap [`Self::RECORD`]. Only by that entry can a later run tell
/// a setting that was deleted from the file from one that the file has never had.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordSettings {
    pub api: ApiClient,
    pub component: Component,
    pub before: DeclaredNames,
    pub after: DeclaredNames,
}

impl RecordSettings {
    /// The name of the ConfigMap in `kube-system`. Each program has a key whose value is JSON.
    pub const RECORD: &str = "etcdha-settings";
}

impl fmt::Display for RecordSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "record which settings of {} are declared",
            self.component.name()
        )
    }
}

impl Description for RecordSettings {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
