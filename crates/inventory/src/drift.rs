//! Whether the cluster differs from its file, which is what `apply` would do about it.
//!
//! The planning of `apply` reads texts and keys that are never saved. So its answer is recorded as a
//! fact, without the steps, and a saved inventory gives the same findings as the cluster did.

use etcdha_model::Refusal;
use serde::{Deserialize, Serialize};

/// The answer of `apply`. With all fields empty, it has nothing to do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Drift {
    /// The phases that have work.
    pub phases: Vec<DuePhase>,
    /// The plan's sentences on what would be different afterwards.
    pub effects: Vec<String>,
    /// The refusal of a field that differs, and that `apply` can't change.
    pub refusal: Option<Refusal>,
    /// Why there may be more differences than these.
    pub unknown: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DuePhase {
    /// What it does, in a few words.
    pub title: String,
    /// The nodes that it changes. A phase that only changes objects of Kubernetes has none.
    pub nodes: Vec<String>,
}

impl Drift {
    /// Returns the answer for a cluster that could not be compared with its file.
    pub fn unknown(why: impl Into<String>) -> Self {
        Self {
            unknown: Some(why.into()),
            ..Self::default()
        }
    }

    /// Returns true if a difference was found.
    pub fn differs(&self) -> bool {
        !self.phases.is_empty() || self.refusal.is_some()
    }
}
