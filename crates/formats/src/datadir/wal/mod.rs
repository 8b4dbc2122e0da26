//! etcd's write-ahead log: frames and records, the segment a restored member begins with, a
//! reader that checks a segment whole, and one that salvages what is intact in a damaged log.
//!
//! Format: etcd's `server/storage/wal/{encoder,decoder,wal}.go` and `wal/walpb/record.proto`; the
//! same in 3.4, 3.5 and 3.6.

mod identity;
mod reader;
mod record;
mod replay;
mod salvage;
mod segment;
mod writes;

pub use identity::{WalError, WalIdentity};
pub use reader::{LogEnd, Segment, SegmentError, SnapshotMark, log_end, read_segment};
pub use replay::Replay;
pub use salvage::{Damage, Effect, Fragment, Log, LoggedEntry, Salvage, used_bytes};
pub use segment::{SEGMENT_BYTES, SEGMENT_NAME, bootstrap_segment, empty_segment};
pub use writes::{ClientWrites, apply_v2_requests, client_writes};
