//! Waits until a component renews its Lease, which shows that the API accepts its credentials.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// The Lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitLease {
    /// The apiserver to ask.
    pub api: ApiClient,
    /// `kubelet`, or a component that elects a leader.
    pub program: String,
    /// For a kubelet, the name of its Node.
    pub node: Option<String>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "wait for {}", self.program)
    }
}

impl Description for WaitLease {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
