//! Waits until the front end's process runs on a node, and keeps running.
//!
//! Its health port proves nothing while a pod and a unit run side by side, because the older one
//! holds it. They are told apart by their programs.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::Reversibility;

/// The process that is waited for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitFrontend {
    /// Its program: on the host for a unit, in the image for a pod.
    pub program: PathBuf,
    /// Its unit; none for a pod.
    pub unit: Option<String>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitFrontend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let form = if self.unit.is_some() { "unit" } else { "pod" };
        let longest = duration(self.deadline_seconds);
        write!(f, "wait until the {form} runs (≤ {longest})")
    }
}

impl Description for WaitFrontend {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
