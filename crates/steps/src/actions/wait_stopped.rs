//! Waits until apiservers or members have really stopped.
//!
//! A running member holds its database locked (flock, as bbolt does) and its peer port open. Either
//! alone can mislead: data may be deleted under a running member, and a starting one opens its
//! database before its port. An apiserver has stopped when its port is closed and no process of it
//! is visible.

use std::fmt;

use etcdha_model::NodeName;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::{ApiserverTarget, DataSwap, Reversibility};

/// The programs that have to stop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitStopped {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apiservers: Vec<ApiserverTarget>,
    /// Members, each with the node it is on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<(NodeName, DataSwap)>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitStopped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.members.is_empty() {
            "apiserver"
        } else {
            "etcd"
        };
        let longest = duration(self.deadline_seconds);
        write!(f, "wait until no {what} runs (≤ {longest})")
    }
}

impl Description for WaitStopped {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
