//! Removes a member from the cluster.

use std::fmt;

use etcdha_model::MemberId;
use etcdha_model::request::Request;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The member to remove.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RemoveMember {
    pub id: MemberId,
    pub name: String,
    /// The fault tolerance afterwards, as shown to the operator.
    pub spare: usize,
    /// True if the entry has no process. Its removal then costs no tolerance.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_leftover: bool,
}

impl fmt::Display for RemoveMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_leftover {
            return write!(f, "remove the entry {}", self.id);
        }
        write!(f, "remove member {} ({})", self.name, self.id)
    }
}

impl Description for RemoveMember {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible(Request::add(Vec::new()).to_string())
    }
}
