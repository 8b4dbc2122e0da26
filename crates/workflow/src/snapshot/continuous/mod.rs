//! Continuous backup: the follower that writes segments, and opening a moment as a snapshot.
//!
//! Invariant: the revisions of a timeline are consecutive and of one history. Where a follower
//! can't prove that, it begins another timeline.

mod base;
mod deletions;
mod file_limit;
mod follower;
mod followers;
mod hashes;
mod moment;
mod reader;
mod settings;
mod state;
#[cfg(test)]
mod tests;
mod upload;
mod watch;

use std::error::Error;

pub use deletions::find_deletions;
pub use followers::{FollowEvents, FollowJob, FollowOptions, Followers};
pub use moment::{Built, MomentError, build};
pub use reader::SegmentFault;

/// Returns an error with its causes, in one line.
fn described(error: impl Error) -> String {
    super::save::error_chain(&error)
}
