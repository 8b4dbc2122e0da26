//! Stops a removed member and sets its files aside, so that nothing starts it again. Nothing is
//! deleted.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::{ClusterId, MemberId, PeerUrl};
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::{FileExpectation, Reversibility};

/// Name prefix of the directory for a removed member's data; the member's ID follows. It marks the
/// host even when it is empty.
pub const REMOVED: &str = ".etcdha-removed-";

/// What starts a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Supervisor {
    /// A static pod's manifest.
    Manifest {
        path: PathBuf,
        /// Its expected contents.
        expect: FileExpectation,
    },
    /// A systemd unit that etcdha may stop.
    Unit { name: String },
    /// Nothing that etcdha may touch, or nothing at all.
    Nothing,
}

/// A member that was removed, and its files on its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RetireMember {
    pub id: MemberId,
    pub cluster_id: ClusterId,
    /// Where it listens for its peers.
    pub peer_url: PeerUrl,
    /// What starts it.
    pub starter: Supervisor,
    /// Its data directory, links followed.
    pub data_dir: PathBuf,
    /// The separate WAL directory, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_dir: Option<PathBuf>,
    /// Longest wait for it to stop, in seconds.
    pub deadline_seconds: u64,
}

impl RetireMember {
    /// Returns where its data is moved: inside the data directory, so that nothing has to be
    /// copied.
    pub fn aside(&self) -> PathBuf {
        self.data_dir.join(self.name_aside())
    }

    pub fn name_aside(&self) -> String {
        format!("{REMOVED}{}", self.id)
    }
}

impl fmt::Display for RetireMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "stop it (≤ {longest}), set its manifest and data aside")
    }
}

impl Description for RetireMember {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("its files are kept".into())
    }
}
