//! What has been read or measured on a host.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{ClusterId, MemberId};

/// The numeric IDs of an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    /// The user.
    pub uid: u32,
    /// Its login group.
    pub gid: u32,
}

/// A host's state directory. Runs on the host keep their receipts there, and runs over ssh put
/// copies there.
pub const HOST_STATE: &str = "/var/lib/etcdha";

/// What a data directory holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataDirState {
    /// The directory is missing or empty. `lost+found` and data that etcdha has set aside don't
    /// count.
    Empty,
    /// A member's data, with the ids its WAL states.
    Member {
        member_id: MemberId,
        cluster_id: ClusterId,
    },
    /// Something else; the names that were found.
    Occupied(Vec<String>),
}

impl DataDirState {
    /// True if a member has begun to create its directory, but has written no log entry yet.
    pub fn is_member_without_log(&self) -> bool {
        matches!(self, Self::Occupied(names) if *names == ["member"])
    }
}

/// What a program logged about its failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Reason {
    /// The message, in one line.
    pub text: String,
    /// True if the program exited with it.
    pub is_fatal: bool,
}

/// How long a small write takes to become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncLatency {
    /// The median.
    pub p50: Duration,
    /// The 99th percentile.
    pub p99: Duration,
}

/// The result of a connection attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TcpProbeResult {
    /// The connection was accepted.
    Open,
    /// The host refused the connection.
    Refused,
    /// No response, or none from the host itself, with the reason.
    NoResponse(String),
}
