//! Waits until the cluster and its databases are at a minor release.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::{EtcdVersion, NodeName};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitClusterVersion {
    /// Only its minor release counts.
    pub release: EtcdVersion,
    /// The databases from which the mark of a downgrade has to be gone. The leader removes it some
    /// seconds after the last restart, and 3.5 does not report it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases: Vec<(NodeName, PathBuf)>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (major, minor) = self.release.minor();
        if self.databases.is_empty() {
            write!(f, "wait for cluster version {major}.{minor}")
        } else {
            write!(f, "wait until etcd ends the downgrade to {major}.{minor}")
        }
    }
}

impl Description for WaitClusterVersion {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
