//! Removes the oldest segments of a timeline. There are thousands, so they share one step.

use std::fmt;

use etcdha_formats::snapshot::segments::SegmentName;
use etcdha_model::{SnapshotLocation, counted};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The segments to remove.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RemoveSegments {
    /// The timeline's directory or prefix.
    pub path: SnapshotLocation,
    /// The folders in it that have such segments.
    pub hours: Vec<String>,
    /// A segment with a later revision stays.
    pub up_to: i64,
    /// How many there were when the step was planned.
    pub count: usize,
}

impl fmt::Display for RemoveSegments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let segments = counted(self.count, "segment");
        let timeline = self.path.name();
        write!(
            f,
            "remove {segments} of {timeline}, up to revision {}",
            self.up_to
        )
    }
}

impl Description for RemoveSegments {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("they are gone".into())
    }
}

impl RemoveSegments {
    pub fn includes(&self, name: &str) -> bool {
        SegmentName::parse(name).is_some_and(|name| name.last <= self.up_to)
    }
}
