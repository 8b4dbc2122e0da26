//! Restores a member's data directory from a snapshot.
//!
//! Invariant: nothing appears at the final path until everything has been written, read back,
//! compared and made durable.

use std::fmt;
use std::path::PathBuf;

use etcdha_formats::datadir::{BootstrapCluster, SameId};
use etcdha_model::PeerUrl;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The data directory to restore. The snapshot is on the machine that etcdha runs on; the
/// directories are those on the node, below its root, links followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreDataDir {
    /// The snapshot file.
    pub snapshot: PathBuf,
    /// Checksum of its contents when it was verified (etcdutl's hash).
    pub content: u32,
    pub image_bytes: u64,
    /// Name of the member that the directory is for.
    pub member: String,
    /// All members of the new cluster.
    pub members: Vec<InitialPeer>,
    /// The cluster token: with the peer URLs it decides all ids.
    pub token: String,
    /// The first revision, with all earlier ones compacted; `None` keeps the snapshot's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_revision: Option<i64>,
    /// The data directory.
    pub data_dir: TargetDir,
    /// A separate directory for the write-ahead log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_dir: Option<TargetDir>,
    /// The files' owner; `None` for the user that etcdha runs as.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<OwnerIds>,
}

/// A member of the initial cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InitialPeer {
    pub name: String,
    /// Where the others reach it.
    pub peer_urls: Vec<PeerUrl>,
}

/// A directory to restore into.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TargetDir {
    pub path: PathBuf,
    /// Its current mode and owner; `None` if it does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<EmptyDir>,
}

/// Mode and owner of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EmptyDir {
    /// Permission bits.
    pub mode: u32,
    /// Owner.
    pub uid: u32,
    /// Group.
    pub gid: u32,
}

/// A UID and a GID on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OwnerIds {
    /// The user.
    pub uid: u32,
    /// The group.
    pub gid: u32,
}

impl fmt::Display for RestoreDataDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.data_dir.path.display();
        write!(f, "restore {path} as member {}", self.member)
    }
}

impl Description for RestoreDataDir {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    fn restored_data_dir(&self) -> Option<&RestoreDataDir> {
        Some(self)
    }
}

impl RestoreDataDir {
    /// Returns the new cluster, with the IDs that its members get.
    ///
    /// # Errors
    /// Two members can't be distinguished.
    pub fn founding(&self) -> Result<BootstrapCluster, SameId> {
        let members = self.members.iter().map(|member| {
            let urls = member.peer_urls.iter().map(ToString::to_string);
            (member.name.clone(), urls.collect())
        });
        BootstrapCluster::new(members, &self.token)
    }
}
