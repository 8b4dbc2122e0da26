//! The facts that a recovery is planned from.

mod disk;

use std::collections::BTreeSet;
use std::path::PathBuf;

pub use disk::{Database, Disk, apply_change, v2_keys_on};
use etcdha_formats::datadir::wal::LogEnd;
use etcdha_model::{ClusterId, MemberId, NodeName, Refusal};

use crate::supervisor::MemberFiles;

/// The observed state of the members' hosts.
#[derive(Clone, Debug, Default)]
pub struct RecoveryObservation {
    /// The hosts that have data.
    pub survivors: Vec<Survivor>,
    /// What starts etcd on each host that can be reached, with or without data.
    pub hosts: Vec<(NodeName, MemberFiles)>,
    /// Nodes without readable data, each with the reason.
    pub lost: Vec<(NodeName, String)>,
    /// The lost nodes that are unreachable.
    pub unreachable: Vec<NodeName>,
    /// The lost nodes that also lack the files to start etcd with.
    pub without_etcd_files: Vec<NodeName>,
    /// True if there is a quorum after all.
    pub has_quorum: bool,
    /// A node whose log is growing although its etcd can't be queried, and the error.
    pub unresponsive: Option<(NodeName, String)>,
    /// The refusal for a member that runs, but does not serve this client.
    pub rejected: Option<Refusal>,
}

/// A host that has some of a member's data, however damaged.
#[derive(Clone, Debug)]
pub struct Survivor {
    pub node: NodeName,
    /// Its member ID and cluster ID, if its log still has them.
    pub identity: Option<(MemberId, ClusterId)>,
    /// The last entry of its log before any damage in the newest segment.
    pub end: LogEnd,
    /// The members that its database lists; empty if that can't be read.
    pub members: BTreeSet<u64>,
    /// True if an etcd is using the data now.
    pub is_running: bool,
    /// The directory of its database.
    pub snap_dir: PathBuf,
    /// The directory of its log.
    pub log_dir: PathBuf,
}

impl Survivor {
    /// Describes where its log ends, for a plan's list of checks. Later runs search the receipt for
    /// this exact text.
    pub fn log_position(&self) -> String {
        let LogEnd { term, index } = self.end;
        format!("log of {} to term {term}, index {index}", self.node)
    }
}
