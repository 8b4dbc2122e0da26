//! Transfers leadership, so that the member that is stopped or removed next is not the leader.

use std::fmt;

use etcdha_model::MemberId;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The new leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MoveLeader {
    /// Its ID; `None` if it is looked up by name, because it may join in the same plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<MemberId>,
    pub name: String,
    /// The member that must not lead; any other leader is then acceptable. `None` if exactly the
    /// named member must lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub away_from: Option<MemberId>,
}

impl fmt::Display for MoveLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "move leadership to {}", self.name)
    }
}

impl Description for MoveLeader {
    fn reversibility(&self) -> Reversibility {
        // Any healthy member is as good a leader as another.
        Reversibility::NotNeeded
    }
}
