//! Puts `initial-cluster-state=existing` into `etcd.local.extraArgs` of the ConfigMap
//! `kubeadm-config`. Without it, `kubeadm upgrade` writes a manifest that bootstraps a new cluster
//! on an empty disk.
//!
//! The text is read when the step runs, because a restore brings back the snapshot's ConfigMap.

use std::fmt;

use etcdha_clients::apiserver::KubeadmConfigMap;
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_model::ApiserverUrl;
use etcdha_model::request::Query;
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::apiserver::{ApiClient, CredentialFiles};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// How to reach the ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetKubeadmState {
    /// The apiserver to use.
    pub url: ApiserverUrl,
    /// The client's credentials.
    pub credentials: CredentialFiles,
}

impl fmt::Display for SetKubeadmState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "set etcd's state to existing in kubeadm-config")
    }
}

impl Operation for SetKubeadmState {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("the flag stays".into())
    }

    fn nodes(&self) -> Vec<&str> {
        let (CredentialFiles::Kubeconfig { on, .. } | CredentialFiles::Files { on, .. }) =
            &self.credentials;
        vec![on]
    }

    /// An unavailable API must not fail a repair of etcd. The outcome reports the failure, and
    /// `status` keeps reporting it.
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        Ok(self
            .set(context)
            .await
            .unwrap_or_else(|why| Outcome::Noted {
                text: format!(
                    "kubeadm-config was NOT changed ({why}); see {}",
                    Query::Status
                ),
            }))
    }
}

impl SetKubeadmState {
    async fn set(&self, context: &Context) -> Result<Outcome, String> {
        let client = ApiClient {
            url: self.url.clone(),
            credentials: self.credentials.clone(),
        };
        let access = client.access(context).map_err(|error| error.to_string())?;
        let found = KubeadmConfigMap::read(&access).await;
        let Some(found) = found.map_err(|error| error.to_string())? else {
            return Ok(Outcome::Unchanged);
        };
        let Some(edited) = ClusterConfiguration::with_existing_state(found.text())? else {
            return Ok(Outcome::Unchanged);
        };
        let replaced = found.replace(&access, &edited).await;
        replaced.map_err(|error| error.to_string())?;
        Ok(Outcome::Plain)
    }
}
