//! Evicts the pods of a Node with a master's kubectl, which honours their disruption budgets.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::Reversibility;

/// The Node. A pod without a controller makes the step fail, because nothing would start it again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DrainNode {
    pub name: String,
    /// The apiserver to use.
    pub url: ApiserverUrl,
    /// A kubeconfig on the step's host.
    pub kubeconfig: PathBuf,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for DrainNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "drain {} (≤ {longest})", self.name)
    }
}

impl Description for DrainNode {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("it stays cordoned")
    }
}
