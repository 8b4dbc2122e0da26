//! Puts a node's renewed CA into the ConfigMap `cluster-info`, from which joining nodes take it.

use std::fmt;
use std::path::PathBuf;

use etcdha_clients::apiserver::config_map_path;
use etcdha_host::files;
use etcdha_pki::inspect::certificates;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Operation;
use super::issuing::pki;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::ApiClient;
use crate::certificate_file::{chains, with_chains};
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// Where the CA is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetClusterInfoCa {
    /// The apiserver to use.
    pub api: ApiClient,
    /// The CA's file on the step's node.
    pub ca: PathBuf,
}

impl fmt::Display for SetClusterInfoCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("put the renewed CA into cluster-info")
    }
}

impl Operation for SetClusterInfoCa {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("go on instead".into())
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let renewed = certificates(&files::read(context.path(on, &self.ca)?)?).map_err(pki)?;
        let (access, path) = (
            self.api.access(context)?,
            config_map_path("kube-public", "cluster-info"),
        );
        let edit = async || {
            let found = access.object(&path).await?.unwrap_or_default();
            let Some(text) = found["data"]["kubeconfig"].as_str() else {
                return Ok(Outcome::Unchanged);
            };
            let unreadable =
                || StepError::Missing("the kubeconfig in cluster-info can't be edited".to_owned());
            let mut all = chains(text.as_bytes()).map_err(|_| unreadable())?;
            for old in all.iter_mut().flatten() {
                if let Some(new) = renewed
                    .iter()
                    .find(|it| it.public_key.same_key(&old.public_key))
                {
                    old.clone_from(new);
                }
            }
            let text = with_chains(text.as_bytes(), &all).ok_or_else(unreadable)?;
            let metadata = json!({"resourceVersion": found["metadata"]["resourceVersion"]});
            access
                .patch(
                    &path,
                    &json!({"metadata": metadata, "data": {"kubeconfig": *text}}),
                )
                .await?;
            Ok(Outcome::Plain)
        };
        // The controller manager signs it whenever a token comes or goes.
        let is_conflict =
            |error: &StepError| matches!(error, StepError::Api(it) if it.status() == Some(409));
        Poll::for_seconds(10, INTERVAL)
            .retry(is_conflict, edit)
            .await
    }
}
