//! Deletes the Node object of a host that was reinstalled or reset, or is gone.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// The Node, which has no kubelet any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteNode {
    /// The apiserver to use.
    pub api: ApiClient,
    pub name: String,
    /// True if the host joins again, so that the labels are saved for [`super::RestoreLabels`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub saves_labels: bool,
}

impl fmt::Display for DeleteNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "delete the Node {}", self.name)
    }
}

impl DeleteNode {
    pub fn path(&self) -> String {
        format!("/api/v1/nodes/{}", self.name)
    }
}

impl Description for DeleteNode {
    fn reversibility(&self) -> Reversibility {
        let lost = if self.saves_labels {
            "its taints and annotations are lost"
        } else {
            "its labels are lost"
        };
        Reversibility::Irreversible(lost.into())
    }
}
