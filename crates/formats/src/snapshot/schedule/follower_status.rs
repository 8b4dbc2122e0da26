//! The record that the follower of a continuous backup keeps rewriting, for `schedule install`,
//! `status` and `doctor`.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// How far a follower has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FollowerStatus {
    /// When it was written. A running follower does that at least every 10 s.
    pub updated_at: Timestamp,
    /// The last revision that is known to be in the store.
    pub saved_revision: Option<i64>,
    /// Since when writes may be missing from the store. `None` if it is up to date.
    pub unsaved_since: Option<Timestamp>,
    /// What keeps the follower from working.
    pub error: Option<String>,
}

impl FollowerStatus {
    /// Reads a record.
    ///
    /// # Errors
    /// The bytes are not such a record.
    pub fn parse(bytes: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(bytes)
    }

    /// Returns the record as it is stored.
    pub fn to_json(&self) -> String {
        // Numbers and strings always serialize.
        serde_json::to_string_pretty(self).unwrap_or_default() + "\n"
    }
}
