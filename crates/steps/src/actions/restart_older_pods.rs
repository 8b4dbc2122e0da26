//! Restarts the pods that have run since before a rotation of Kubernetes' CA.
//!
//! They accept the apiservers only by a cross certificate, which kubeadm drops when it renews
//! certificates. They are evicted, so their disruption budgets hold.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// The step finds the pods itself. It succeeds also if some stay, because an unfinished run would block
/// all other changes for the sake of one workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestartOlderPods {
    /// The apiserver to use.
    pub api: ApiClient,
    /// It gives up when nothing has advanced for this many seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for RestartOlderPods {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("restart the pods that have the old CA")
    }
}

impl Description for RestartOlderPods {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the new pods stay")
    }
}
