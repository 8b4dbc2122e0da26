//! Edits kubeadm's ClusterConfiguration, from which the next join or upgrade writes manifests.

use std::fmt;
use std::path::Path;

use etcdha_clients::apiserver::KubeadmConfigMap;
use etcdha_host::HostPath;
use etcdha_host::files;
use etcdha_model::{ApiserverUrl, is_recorded_as, is_withheld, recorded_sha256, recorded_text};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backup::backup_by_hash;
use crate::apiserver::{ApiClient, CredentialFiles};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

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

impl Operation for UpdateKubeadmConfig {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    fn nodes(&self) -> Vec<&str> {
        vec![self.credentials_node()]
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        if recorded_text(&self.before) != self.before {
            let backup = self.backup(context)?;
            if let Some(directory) = backup.parent() {
                files::ensure_dir(directory, 0o700)?;
            }
            files::write_atomic(&backup, self.before.as_bytes(), 0o600)?;
        }
        if self.swap(context, &self.before, &self.after).await? {
            Ok(Outcome::Plain)
        } else {
            Err(StepError::PreconditionFailed {
                what: "the ConfigMap kubeadm-config".into(),
                expected: "the text that was read".into(),
                found: "another".into(),
            })
        }
    }

    async fn undo(
        &self,
        context: &Context,
        _on: &str,
        _outcome: &Outcome,
    ) -> Result<(), StepError> {
        self.swap(context, &self.after, &self.before)
            .await
            .map(drop)
    }
}

impl UpdateKubeadmConfig {
    /// The node that has the credentials.
    fn credentials_node(&self) -> &str {
        let (CredentialFiles::Kubeconfig { on, .. } | CredentialFiles::Files { on, .. }) =
            &self.credentials;
        on
    }

    /// Returns the backup path for old text that may hold a secret, of which a receipt has only the
    /// digest.
    fn backup(&self, context: &Context) -> Result<HostPath, StepError> {
        let (node, hash) = (
            context.node(self.credentials_node())?,
            recorded_sha256(&self.before),
        );
        let name = Path::new("kubeadm-config.yaml");
        Ok(node.path(backup_by_hash(context, node, name, &hash)))
    }

    /// Replaces `old` with `new`. Returns false, and changes nothing, if the ConfigMap holds
    /// neither.
    async fn swap(&self, context: &Context, old: &str, new: &str) -> Result<bool, StepError> {
        let client = ApiClient {
            url: self.url.clone(),
            credentials: self.credentials.clone(),
        };
        let access = client.access(context)?;
        match KubeadmConfigMap::read(&access).await? {
            Some(found) if is_recorded_as(found.text().as_bytes(), old) => {
                // Only a rollback works from a receipt.
                let text = if is_withheld(new.as_bytes()) {
                    String::from_utf8_lossy(&files::read(&self.backup(context)?)?).into_owned()
                } else {
                    new.to_owned()
                };
                Ok(found.replace(&access, &text).await.map(|()| true)?)
            }
            found => Ok(found.is_some_and(|found| is_recorded_as(found.text().as_bytes(), new))),
        }
    }
}
