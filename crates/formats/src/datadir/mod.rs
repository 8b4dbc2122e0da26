//! etcd's files on disk: its database, its write-ahead log, its raft snapshots.
//!
//! It has its own errors and uses no other module. The caller
//! opens the files.

pub mod bolt;
mod bootstrap;
mod crc;
mod go_json;
pub(crate) mod protobuf;
pub mod schema;
mod snap;
mod v2_keys;
mod v2store;
pub mod wal;

pub use bootstrap::{BootstrapCluster, BootstrapMember, SameId, TERM, member_id};
pub use crc::Checksum;
pub use snap::{SnapError, SnapFile, V2Accounts, bootstrap_snap, read_snap, snap_index, snap_name};
pub use v2_keys::V2Keys;
pub use wal::{WalError, WalIdentity};

/// The database, relative to its data directory.
pub const DATABASE: &str = "member/snap/db";
