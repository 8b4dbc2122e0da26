//! What a follower keeps on its own host, to continue its timeline after a restart.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Position, TimelineName};

/// What a restore needs, but a watch does not report, such as the users. Each entry has a name for
/// messages, and a value that changes with it. What can't be found out has no entry.
pub type Settings = BTreeMap<String, String>;

/// The end of what a follower has stored. Its digest could confirm a guessed value, so the file is
/// as secret as etcd's own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub timeline: TimelineName,
    pub position: Position,
    /// No later revision was committed before this time.
    pub since: Timestamp,
    /// The settings when the follower last saved a snapshot.
    pub settings: Settings,
}

impl Checkpoint {
    /// Returns `None` for anything but a checkpoint. The follower then begins a new timeline.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let found: Self = serde_json::from_slice(bytes).ok()?;
        TimelineName::parse(&found.timeline.to_string()).map(|_| found)
    }

    pub fn to_json(&self) -> String {
        // Numbers and strings always serialize.
        serde_json::to_string(self).unwrap_or_default() + "\n"
    }
}
