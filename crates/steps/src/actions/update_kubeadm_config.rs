//! Edits kubeadm's ClusterConfiguration, from which the next join or upgrade writes manifests.

use std::fmt;

use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{CredentialFiles, Reversibility};

/// The new configuration, and how to reach the ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UpdateKubeadmConfig {
    /// The apiserver to use.
    pub url: ApiserverUrl,
    /// The client's credentials.
    pub credentials: CredentialFiles,
    /// The ClusterConfiguration that must be there now.
    #[serde(serialize_with = "etcdha_model::serialize_recorded")]
    pub before: String,
    /// The new ClusterConfiguration.
    #[serde(serialize_with = "etcdha_model::serialize_recorded")]
    pub after: String,
    /// What changes, unless it is etcd's endpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub what: Option<String>,
}

impl fmt::Display for UpdateKubeadmConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = self.what.as_deref().unwrap_or("correct etcd's endpoints");
        write!(f, "{what} in kubeadm-config")
    }
}

impl Description for UpdateKubeadmConfig {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    fn nodes(&self) -> Vec<&str> {
        vec![self.credentials_node()]
    }
}

impl UpdateKubeadmConfig {
    /// The node that has the credentials.
    pub fn credentials_node(&self) -> &str {
        let (CredentialFiles::Kubeconfig { on, .. } | CredentialFiles::Files { on, .. }) =
            &self.credentials;
        on
    }
}
