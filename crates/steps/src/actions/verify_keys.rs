//! Proves that the servers of a node accept new credentials, and refuse the old ones.
//!
//! A server of Kubernetes completes the handshake with any certificate, and then answers 401.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::NodeName;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::key_rotation::MovedFiles;
use crate::{ApiClient, Reversibility};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyKeys {
    /// The master whose record and new credentials are used.
    pub master: NodeName,
    /// Its directory of certificates.
    pub directory: PathBuf,
    #[serde(default, skip_serializing_if = "MovedFiles::is_empty")]
    pub moved: MovedFiles,
    /// Its apiserver. If it is the step's own node, that and its other components are verified too.
    pub api: ApiClient,
    /// The name of the step's Node, if its kubelet is verified.
    pub kubelet: Option<String>,
    /// Longest wait for each server, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for VerifyKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("verify that only the new keys are accepted")
    }
}

impl Description for VerifyKeys {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
