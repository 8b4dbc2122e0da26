//! The names of segments, which say all that is known without the key:
//! `segments/CLUSTER-REVISION-TIME/HOUR/AFTER-LAST-TIME.seg.zst.age`.
//!
//! Times are milliseconds since 1970. A folder for each hour keeps directories and listings short.

use std::fmt;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The folder of a location that has the timelines.
pub const SEGMENTS: &str = "segments";

const EXTENSION: &str = ".seg.zst";
const ENCRYPTED: &str = ".age";

/// The name of what one follower has seen without a break.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineName {
    /// The cluster's id in hex.
    pub cluster: String,
    /// The cluster's revision when the follower began.
    pub origin: i64,
    pub begun: Timestamp,
}

impl TimelineName {
    /// Returns `None` for any text that is not exactly such a name.
    pub fn parse(text: &str) -> Option<Self> {
        let (cluster, numbers) = text.split_once('-')?;
        let (origin, begun) = numbers.split_once('-')?;
        let name = Self {
            cluster: cluster.to_owned(),
            origin: origin.parse().ok()?,
            begun: time(begun)?,
        };
        let is_hex = cluster.bytes().all(|byte| byte.is_ascii_hexdigit());
        (is_hex && name.to_string() == text).then_some(name)
    }

    /// Returns its folder, relative to the location.
    pub fn path(&self) -> String {
        format!("{SEGMENTS}/{self}")
    }
}

impl fmt::Display for TimelineName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let begun = self.begun.as_millisecond();
        write!(f, "{}-{}-{begun}", self.cluster, self.origin)
    }
}

/// The name of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    /// The revision before its first one.
    pub after: i64,
    pub last: i64,
    /// When its last revision arrived.
    pub until: Timestamp,
    pub is_encrypted: bool,
}

impl SegmentName {
    /// Returns `None` for any text that is not exactly such a name.
    pub fn parse(text: &str) -> Option<Self> {
        let (numbers, _) = text.split_once(EXTENSION)?;
        let (after, numbers) = numbers.split_once('-')?;
        let (last, until) = numbers.split_once('-')?;
        let name = Self {
            after: after.parse().ok()?,
            last: last.parse().ok()?,
            until: time(until)?,
            is_encrypted: text.ends_with(ENCRYPTED),
        };
        (name.after < name.last && name.to_string() == text).then_some(name)
    }

    /// Returns the name of its folder in the timeline.
    pub fn hour(&self) -> String {
        self.until.strftime("%Y-%m-%dT%H").to_string()
    }

    /// Returns its path, relative to the location.
    pub fn path(&self, timeline: &TimelineName) -> String {
        format!("{}/{}/{self}", timeline.path(), self.hour())
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (after, last, until) = (self.after, self.last, self.until.as_millisecond());
        let encrypted = if self.is_encrypted { ENCRYPTED } else { "" };
        write!(f, "{after}-{last}-{until}{EXTENSION}{encrypted}")
    }
}

fn time(milliseconds: &str) -> Option<Timestamp> {
    Timestamp::from_millisecond(milliseconds.parse().ok()?).ok()
}

/// A segment that a location has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedSegment {
    pub name: SegmentName,
    /// Its stored size in bytes.
    pub size: u64,
}

/// A timeline that a location has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedTimeline {
    pub name: TimelineName,
    /// Its segments, in ascending order.
    pub segments: Vec<ListedSegment>,
}
