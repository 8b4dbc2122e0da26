//! Continuous backup: the follower that writes segments, and opening a moment as a snapshot.
//!
//! Invariant: the revisions of a timeline are consecutive and of one history. Where a follower
//! can't prove that, it begins another timeline.
//!
//! A follower watches all keys. Each event is one row of etcd's `key` bucket, so a snapshot and the
//! events after it are the database at any later revision.
//!
//! ```text
//! watch -> open segment -> queue in memory -> LOCATION/segments/TIMELINE/HOUR/
//!                                                            |
//! snapshot -> all rows up to the moment <--------------------+
//!                  +-> compared with a recorded HashKV
//!                  +-> live rows and their leases -> an ordinary snapshot
//! ```
//!
//! - After each new connection, a follower watches from the last revision that it has, and must get
//!   the same rows again. So followers share nothing and elect nobody. More than a minute out of
//!   touch also begins a new timeline, because a timeline vouches for all of its time.
//! - The watch begins before the snapshot is saved, so any snapshot that was taken during a timeline
//!   is a base for it, also a schedule's.
//! - A watch is decoded while its bytes arrive, since one message can have a thousand revisions.
//! - No digest of a value is stored in the clear, because it would confirm a guessed password. A
//!   follower keeps the digests of its last revision and of its host's files in its own state
//!   directory.
//! - No segment is kept on disk, because that may be etcd's. While the queue is full the watch is
//!   closed, and etcd's own history is the buffer.
//! - Each location has a follower of its own, so one that fails delays no other.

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
