//! Cordons a Node and evicts its pods within their disruption budgets, and opens it again.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::{ApiClient, CredentialFiles, Reversibility};

/// The Node. Nothing would start a pod without a controller again, so that is never evicted. It makes
/// the step fail if the node is leaving.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DrainNode {
    pub name: String,
    /// The apiserver to use.
    pub url: ApiserverUrl,
    pub kubeconfig: PathBuf,
    /// The host that has the kubeconfig, if that is not the step's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubeconfig_on: Option<String>,
    /// Longest wait, in seconds. In an upgrade, 0 only cordons the Node.
    pub deadline_seconds: u64,
    /// True if [`UncordonNode`] follows. The pods of Jobs then stay, and so keep their work.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_for_upgrade: bool,
}

impl DrainNode {
    /// Returns the API of a step that runs `on` this host.
    pub fn api(&self, on: &str) -> ApiClient {
        ApiClient {
            url: self.url.clone(),
            credentials: CredentialFiles::Kubeconfig {
                on: self.kubeconfig_on.as_deref().unwrap_or(on).to_owned(),
                path: self.kubeconfig.clone(),
            },
        }
    }

    pub fn evicts(&self) -> bool {
        self.deadline_seconds > 0 || !self.is_for_upgrade
    }
}

impl fmt::Display for DrainNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.evicts() {
            return write!(f, "cordon {}", self.name);
        }
        let longest = duration(self.deadline_seconds);
        write!(f, "drain {} (≤ {longest})", self.name)
    }
}

impl Description for DrainNode {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves(if self.is_for_upgrade {
            "evicted pods stay on their new nodes"
        } else {
            "it stays cordoned"
        })
    }
}

/// Uncordons a Node, unless it was cordoned before its drain, and waits until the evicted pods run again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UncordonNode {
    pub api: ApiClient,
    pub name: String,
    pub deadline_seconds: u64,
}

impl fmt::Display for UncordonNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "uncordon {}, wait for the evicted pods", self.name)
    }
}

impl Description for UncordonNode {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
