//! A snapshot that was read, and the directories into which one member's data is restored.

use std::path::PathBuf;

use etcdha_formats::snapshot::restore::SnapshotSummary;
use etcdha_model::MemberId;
use etcdha_steps::{EmptyDir, OwnerIds};

/// The facts from which the data directory of one member is planned.
#[derive(Clone, Debug)]
pub struct MemberTarget {
    /// The snapshot, or what is wrong with it.
    pub snapshot: Result<ObservedSnapshot, String>,
    /// The data directory.
    pub data_dir: ObservedDir,
    /// The separate WAL directory, if there is one.
    pub wal_dir: Option<ObservedDir>,
    /// The owner of the restored files, or the user or group that does not exist.
    pub owner: Result<OwnerIds, String>,
    /// The user who writes the files on that host.
    pub writer: OwnerIds,
}

/// A snapshot that was read completely.
#[derive(Clone, Debug)]
pub struct ObservedSnapshot {
    /// What it holds.
    pub summary: SnapshotSummary,
    /// The result of checking its digest.
    pub digest: Digest,
    /// SHA-256 of its image, in hex.
    pub sha256: String,
}

/// The result of checking a snapshot's digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Digest {
    /// The contents are those that the server sent.
    Valid,
    /// The contents don't match the digest.
    Mismatch {
        /// The digest in the file, in hex.
        stated: String,
    },
    /// The file ends with its last page, or with preallocated ones, as a copy of a database does.
    Missing,
    /// Something else follows the pages.
    Unknown {
        /// How many bytes.
        bytes: u64,
    },
}

/// A target directory of the restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedDir {
    /// Its path on the node, with links resolved.
    pub path: PathBuf,
    /// What is in it.
    pub occupancy: Occupancy,
    /// Its mode and owner, if it exists.
    pub found: Option<EmptyDir>,
    /// Free bytes on its file system.
    pub free_bytes: u64,
    /// The device ID of the file system that it is, or will be, on.
    pub device: u64,
}

/// What is in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Occupancy {
    /// Nothing, apart from `lost+found` and leftovers of an interrupted restore.
    Empty,
    /// A member's data.
    Member(MemberId),
    /// Other entries, by name.
    Others(Vec<String>),
}
