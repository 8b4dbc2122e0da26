//! The last check before data is replaced, made when every member has stopped.
//!
//! A quorum can return while the operator reads the plan. Every write that it acknowledges is in
//! the logs of a majority, so the last write of some log is then one that the plan has not seen.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::NodeName;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// Logs that must not have gained a client write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyNoWrites {
    /// The log directories, by node.
    pub logs: Vec<(NodeName, PathBuf)>,
    /// Term and index of each log's last write when the plan was made. A member may have received
    /// another's since.
    pub known: Vec<(u64, u64)>,
}

impl fmt::Display for VerifyNoWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("verify that no client has written since")
    }
}

impl Description for VerifyNoWrites {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
