//! The segments of a continuous backup: their contents and names, the periods that they make
//! restorable, and building a snapshot from them.
//!
//! Invariant: segments are untrusted input. Reading one never panics, and its memory is bounded.
//!
//! `list` and `prune` have no key, so they rely on names. The builder relies on contents: it takes
//! segments from any timeline of a period, and each must agree with what it has about the revision
//! where they meet. It never returns less than it was asked for, but fails and names the revision
//! that works.

mod build;
mod checkpoint;
mod choose;
mod deletion;
mod format;
mod name;
#[cfg(test)]
mod period_tests;
mod periods;
#[cfg(test)]
mod tests;
mod typed_time;

pub use build::{Appended, BuildError, History};
pub use checkpoint::{Checkpoint, Settings};
pub use choose::{At, Choice, Stop, choose};
pub use deletion::{Deletion, DeletionSearch, Deletions, KeySelector};
pub use format::{
    Changes, MAX_SEGMENT_BYTES, Position, Segment, SegmentError, SegmentWriter, Window,
};
pub use name::{ListedSegment, ListedTimeline, SEGMENTS, SegmentName, TimelineName};
pub use periods::{Base, Gap, Moment, Period, Retained, gaps, periods, retain, retain_by_period};
pub use typed_time::FindZone;
