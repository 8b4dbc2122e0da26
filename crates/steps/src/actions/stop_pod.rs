//! Stops a static pod by moving its manifest out of the kubelet's directory.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::EtcdVersion;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::file_name;
use crate::Reversibility;

/// The static pod to stop. Its manifest is moved to etcdha's state directory on the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StopPod {
    /// The manifest.
    pub path: PathBuf,
    /// Its permission bits.
    pub mode: u32,
    /// Its text.
    #[serde(serialize_with = "etcdha_model::serialize_recorded")]
    pub contents: String,
    /// Where the member's old data is kept: a rollback restarts the pod only after that data is
    /// back. `None` for an apiserver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_data: Option<PathBuf>,
    /// The release of etcd that it was seen to run, which decides how soon it may be killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<EtcdVersion>,
}

impl fmt::Display for StopPod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "set {} aside", file_name(&self.path))
    }
}

impl Description for StopPod {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
