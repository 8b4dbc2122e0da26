//! Replaces a node's former address in the ConfigMaps that kubeadm has written.

use std::fmt;
use std::net::IpAddr;

use etcdha_clients::apiserver::{ApiAccess, config_map_path};
use etcdha_model::replace_word;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Operation;
use super::set_config_map_server::restart_kube_proxy;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// Namespace, name and key. kube-proxy comes last, because its pods must restart.
const PLACES: [[&str; 3]; 3] = [
    ["kube-system", "kubeadm-config", "ClusterConfiguration"],
    ["kube-public", "cluster-info", "kubeconfig"],
    ["kube-system", "kube-proxy", "kubeconfig.conf"],
];

/// The addresses. The ConfigMaps can't be read when the plan is made, because the API is down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceAddress {
    /// The apiserver to use.
    pub api: ApiClient,
    /// The address that is gone.
    pub from: IpAddr,
    /// Its successor.
    pub to: IpAddr,
}

impl fmt::Display for ReplaceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "put {} into kubeadm's ConfigMaps", self.to)
    }
}

impl Operation for ReplaceAddress {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("the old address is gone".into())
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = self.api.access(context)?;
        // The controller manager signs `cluster-info` whenever a token comes or goes.
        let is_conflict =
            |error: &StepError| matches!(error, StepError::Api(it) if it.status() == Some(409));
        let mut names_it = false;
        for place in PLACES {
            let edit = async || self.edit(&access, place).await;
            names_it = Poll::for_seconds(10, INTERVAL)
                .retry(is_conflict, edit)
                .await?;
        }
        if names_it {
            restart_kube_proxy(&access, progress).await?;
        }
        Ok(Outcome::Plain)
    }
}

impl ReplaceAddress {
    /// Returns whether the text names the new address, also if a killed run has put it there.
    async fn edit(
        &self,
        access: &ApiAccess,
        [namespace, name, key]: [&str; 3],
    ) -> Result<bool, StepError> {
        let path = config_map_path(namespace, name);
        let found = access.object(&path).await?.unwrap_or_default();
        let (text, to) = (
            found["data"][key].as_str().unwrap_or_default(),
            self.to.to_string(),
        );
        let edited = replace_word(text, &self.from.to_string(), &to);
        if edited != text {
            let metadata = json!({"resourceVersion": found["metadata"]["resourceVersion"]});
            access
                .patch(&path, &json!({"metadata": metadata, "data": {key: edited}}))
                .await?;
        }
        Ok(replace_word(&edited, &to, "") != edited)
    }
}
