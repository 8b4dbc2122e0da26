//! Verifies that keepalived has given the proxies' address to exactly one host.

use std::fmt;
use std::net::IpAddr;

use etcdha_model::NodeName;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The address, and the hosts that may have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyOneOwner {
    /// The address for clients outside the cluster.
    pub address: IpAddr,
    /// The hosts with keepalived that can be reached.
    pub nodes: Vec<NodeName>,
    /// True if there are more, so that none of `nodes` needs to have the address.
    pub has_other_candidates: bool,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for VerifyOneOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "verify: only one host has {}", self.address)
    }
}

impl Description for VerifyOneOwner {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

    fn nodes(&self) -> Vec<&str> {
        self.nodes.iter().map(NodeName::as_str).collect()
    }
}
