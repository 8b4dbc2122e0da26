//! Runs the step [`KubeadmJoin`].

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcdha_clients::apiserver::{ApiAccess, BootstrapToken, Credentials, accepts_credentials};
use etcdha_host::node::Node;
use etcdha_host::{files, stat};
use etcdha_model::ApiserverUrl;
use etcdha_steps::{JoinPart, KUBELET_CONF, KubeadmJoin, Outcome};
use serde_json::json;
use zeroize::Zeroizing;

use super::set_server::KUBELET_TIMEOUT;
use super::tool::{self, KUBEADM_CONFIG, KUBEADM_TIMEOUT};
use super::wait_apiserver::INTERVAL;
use super::{Operation, kubeadm_files, static_pod};
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for KubeadmJoin {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        // The kubelet that a killed run has started completes the join by itself.
        if self.part == JoinPart::Node && stat::exists(node.path(KUBELET_CONF))? {
            return Ok(Outcome::Unchanged);
        }
        let access = api_access(&self.api, context)?;
        let token = BootstrapToken::create(&access).await?;
        let result = call(self, node, &access, &token, progress).await;
        let deleted = token.delete(&access).await;
        result?;
        deleted?;
        if self.part == JoinPart::Node {
            await_node(&access, &self.node, progress).await?;
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        let node = context.node(on)?;
        match self.part {
            JoinPart::Node if !stat::exists(node.path(KUBELET_CONF))? => Ok(()),
            JoinPart::Node | JoinPart::Mark => Err(StepError::Message(format!(
                "{on} is a node of the cluster by now"
            ))),
            JoinPart::ControlPlane => {
                for path in Self::MANIFESTS.map(Path::new) {
                    if let Some(text) = node.read(path)? {
                        static_pod::stop(&context.hosts, node, path, &text, &drop).await?;
                    }
                }
                Ok(())
            }
        }
    }
}

async fn call(
    step: &KubeadmJoin,
    node: &Node,
    access: &ApiAccess,
    token: &BootstrapToken,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    await_token(access, token).await;
    let phase: &[&str] = match step.part {
        JoinPart::Node => &[],
        JoinPart::ControlPlane => &["phase", "control-plane-prepare", "all"],
        JoinPart::Mark => &["phase", "control-plane-join", "mark-control-plane"],
    };
    let ignored = format!(
        "--ignore-preflight-errors={}",
        step.ignored_checks.join(",")
    );
    let mut args = [&["kubeadm", "join"], phase, &["--config", KUBEADM_CONFIG]].concat();
    args.extend((!step.ignored_checks.is_empty()).then_some(ignored.as_str()));
    let discovery = discovery(&step.server, &access.credentials.ca, &token.text);
    let patches = patch_files(step, node)?;
    let mut files = vec![
        (KUBEADM_CONFIG, step.config.as_bytes()),
        (KubeadmJoin::DISCOVERY, discovery.as_bytes()),
    ];
    files.extend(patches.iter().map(|(path, text)| (&**path, &**text)));
    let call = || tool::run(node, &args, KUBEADM_TIMEOUT, Some(&token.text), progress);
    let call = || tool::with_files(node, &files, call);
    match step.part {
        JoinPart::ControlPlane => kubeadm_files::repeatable(node, &step.certificates_dir, call),
        JoinPart::Node | JoinPart::Mark => call(),
    }
}

/// Returns the paths and the contents of all patches.
fn patch_files(step: &KubeadmJoin, node: &Node) -> Result<Vec<(String, Vec<u8>)>, StepError> {
    let path_of = |name: &str| format!("{}/{name}", KubeadmJoin::PATCHES);
    let mut patches = Vec::new();
    for (name, text) in step.patches.get().into_iter().flatten() {
        patches.push((path_of(name), text.clone().into_bytes()));
    }
    if let Some(directory) = &step.more_patches {
        for name in files::list(node.path(directory))? {
            let path = node.path(directory).join(&name);
            if stat::is_file(&path)? {
                patches.push((path_of(&name), files::read(&path)?));
            }
        }
    }
    Ok(patches)
}

/// With a file, kubeadm need not wait until the controller manager has signed `cluster-info`.
pub(super) fn discovery(server: &ApiserverUrl, ca: &[u8], token: &str) -> Zeroizing<String> {
    let cluster = json!({
        "server": server.to_string(),
        "certificate-authority-data": STANDARD.encode(ca),
    });
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "join",
        "contexts": [{"name": "join", "context": {"cluster": "kubernetes", "user": "join"}}],
        "clusters": [{"name": "kubernetes", "cluster": cluster}],
        "users": [{"name": "join", "user": {"token": token}}],
    });
    Zeroizing::new(config.to_string())
}

/// kubeadm ends when the kubelet has its certificate, which may be seconds before it registers.
async fn await_node(
    access: &ApiAccess,
    name: &str,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let path = format!("/api/v1/nodes/{name}");
    let check = async || {
        Ok(match access.object(&path).await {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err("its kubelet has not registered it; see journalctl -u kubelet".into()),
            Err(error) => Err(error_chain(&error)),
        })
    };
    let poll = Poll::for_seconds(KUBELET_TIMEOUT, INTERVAL).reporting(progress);
    poll.until(format!("the Node {name}"), check).await
}

/// An apiserver learns of a token through a watch, and kubeadm would try again only after 5 s. If
/// the token never works, kubeadm reports that.
async fn await_token(access: &ApiAccess, token: &BootstrapToken) {
    let credentials = Credentials {
        ca: access.credentials.ca.clone(),
        identity: None,
        token: Some(token.text.clone()),
    };
    let with_token = ApiAccess {
        credentials,
        ..access.clone()
    };
    let is_known = async || accepts_credentials(&with_token).await;
    Poll::for_seconds(5, INTERVAL / 6).holds(is_known).await;
}
