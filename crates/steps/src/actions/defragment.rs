//! Rewrites a member's database without its free pages.
//!
//! Invariant: the member has just answered a linearizable read, so it is not receiving a snapshot.
//! That would corrupt it before 3.4.38, 3.5.23 and 3.6.5.

use std::fmt;

use etcdha_model::MemberId;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Defragment {
    pub id: MemberId,
    /// How many voters must be healthy, as shown to the operator.
    pub healthy: usize,
}

impl fmt::Display for Defragment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("defragment")
    }
}

impl Description for Defragment {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the file stays small")
    }
}
