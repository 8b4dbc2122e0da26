//! Gets a kubelet new credentials in the way that it got its first ones: with a short-lived token, it
//! asks the cluster to sign a key of its own. Its pods keep running.
//!
//! Invariant: the old credentials are backed up before they are removed.

use std::fmt;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcdha_clients::apiserver::BootstrapToken;
use etcdha_host::node::Node;
use etcdha_host::systemd::{launch, systemctl};
use etcdha_host::{files, stat};
use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::backup::back_up;
use super::wait_apiserver::INTERVAL;
use super::{KUBELET_CONF, Operation};
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapKubelet {
    /// The apiserver that makes the token.
    pub api: ApiClient,
    /// The server that the kubelet is going to use.
    pub server: ApiserverUrl,
    /// The cluster's CA on the node.
    pub ca: PathBuf,
    /// Longest wait for the certificate, in seconds.
    pub deadline_seconds: u64,
}

impl BootstrapKubelet {
    /// kubeadm's unit names this file, and the kubelet reads it if it has no valid credentials.
    pub const KUBECONFIG: &str = "/etc/kubernetes/bootstrap-kubelet.conf";
    /// The kubelet keeps its certificate and its key here, and renews them by itself.
    pub const CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet-client-current.pem";

    fn kubeconfig(&self, node: &Node, token: &str) -> Result<Zeroizing<String>, StepError> {
        let ca = STANDARD.encode(files::read(node.path(&self.ca))?);
        let server = &self.server;
        Ok(Zeroizing::new(format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: bootstrap\n\
             clusters:\n- name: cluster\n  cluster:\n    server: {server}\n    \
             certificate-authority-data: {ca}\n\
             contexts:\n- name: bootstrap\n  context: {{cluster: cluster, user: bootstrap}}\n\
             users:\n- name: bootstrap\n  user: {{token: {token}}}\n"
        )))
    }

    async fn bootstrap(
        &self,
        context: &Context,
        on: &str,
        token: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let kubeconfig = self.kubeconfig(node, token)?;
        files::write_atomic(node.path(Self::KUBECONFIG), kubeconfig.as_bytes(), 0o600)?;
        systemctl(&node.host, &["stop", "kubelet"])?;
        let removed = [KUBELET_CONF, Self::CERTIFICATE]
            .into_iter()
            .try_for_each(|path| {
                back_up(context, on, Path::new(path))?;
                Ok::<_, StepError>(files::remove(node.path(path))?)
            });
        launch(&node.host, "start", "kubelet")?;
        removed?;
        let check = async || {
            let is_done = stat::has_content(node.path(Self::CERTIFICATE))?
                && stat::has_content(node.path(KUBELET_CONF))?;
            let waiting = || "no controller manager has signed its request yet".to_owned();
            Ok(is_done.then_some(Outcome::Plain).ok_or_else(waiting))
        };
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        poll.until(format!("the certificate of the kubelet on {on}"), check)
            .await?;
        files::remove(node.path(Self::KUBECONFIG))?;
        Ok(Outcome::Plain)
    }
}

impl fmt::Display for BootstrapKubelet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("get the kubelet a new certificate and kubeconfig")
    }
}

impl Operation for BootstrapKubelet {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the new credentials are kept")
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = self.api.access(context)?;
        let token = BootstrapToken::create(&access).await?;
        let result = self.bootstrap(context, on, &token.text, progress).await;
        let deleted = token.delete(&access).await;
        let outcome = result?;
        deleted?;
        Ok(outcome)
    }
}
