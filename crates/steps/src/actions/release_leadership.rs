//! Ends the Leases by which the controller manager and the scheduler of a lost master lead.
//!
//! Their successors would otherwise wait 15 s for those Leases to end.
//!
//! A Lease with a new revision belongs to a successor already, and stays.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// It is planned only while the rebuilt cluster has a single master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReleaseLeadership {
    /// The apiserver to use.
    pub api: ApiClient,
    /// A Lease that was written after this revision belongs to the new master, and stays.
    pub first_revision: i64,
}

impl fmt::Display for ReleaseLeadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("end the Leases of the lost leaders")
    }
}

impl Description for ReleaseLeadership {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
