//! Changes a member's peer URL.

use std::fmt;

use etcdha_model::{MemberId, PeerUrl};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// A member's new peer URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UpdateMember {
    pub id: MemberId,
    pub name: String,
    /// The old peer URL.
    pub before: PeerUrl,
    /// The new peer URL.
    pub after: PeerUrl,
    /// The other members' nodes.
    pub others: Vec<String>,
    /// Set if the old URL is gone: the longest wait for the member and a quorum, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_seconds: Option<u64>,
}

impl fmt::Display for UpdateMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "tell the members that {} is at {}",
            self.name, self.after
        )
    }
}

impl Description for UpdateMember {
    fn reversibility(&self) -> Reversibility {
        match self.deadline_seconds {
            Some(_) => Reversibility::Irreversible("the old URL is gone".into()),
            None => Reversibility::Exact,
        }
    }
}
