//! Runs `kubeadm join`, or some of its phases, on a host.
//!
//! Invariant: a token is in no plan, receipt, argument list or error. Each call gets its own, in a
//! file that only root can read, and both are deleted when kubeadm has ended.

use std::fmt;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcdha_clients::apiserver::{ApiAccess, BootstrapToken, Credentials, accepts_credentials};
use etcdha_host::node::Node;
use etcdha_host::{files, stat};
use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};
use serde_json::json;
use zeroize::Zeroizing;

use super::Operation;
use super::set_server::{KUBELET_CONF, KUBELET_TIMEOUT};
use super::tool::{KUBEADM_CONFIG, KUBEADM_TIMEOUT};
use super::wait_apiserver::INTERVAL;
use super::{kubeadm_files, static_pod, tool};
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};
use crate::transient::Transient;

/// A call of `kubeadm join`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeadmJoin {
    /// What it does.
    pub part: JoinPart,
    /// The name of the host's Node.
    #[serde(default)]
    pub node: String,
    /// The apiserver that issues the token.
    pub api: ApiClient,
    /// The server that kubeadm asks, and that a new kubelet keeps using.
    pub server: ApiserverUrl,
    /// The JoinConfiguration. It names [`KubeadmJoin::DISCOVERY`].
    #[serde(serialize_with = "etcdha_model::serialize_recorded")]
    pub config: String,
    /// Preflight checks whose errors are only warnings.
    pub ignored_checks: Vec<String>,
    /// kubeadm's `certificatesDir`.
    #[serde(default)]
    pub certificates_dir: PathBuf,
    /// The files to put into [`KubeadmJoin::PATCHES`], by name. They may hold credentials.
    #[serde(skip)]
    pub patches: Transient<Vec<(String, String)>>,
    /// A directory on the host whose files go there, too: kubeadm reads only one directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub more_patches: Option<PathBuf>,
}

/// The parts in which a host becomes a master. A worker needs only [`JoinPart::Node`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JoinPart {
    /// Starts the kubelet, which registers the Node.
    Node,
    /// Writes the certificates, kubeconfigs and manifests of the control plane.
    ControlPlane,
    /// Labels and taints the Node. Only the receipts of releases before 0.3.0 have it.
    Mark,
}

impl fmt::Display for KubeadmJoin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.part {
            JoinPart::Node => "kubeadm: join the cluster",
            JoinPart::ControlPlane => "kubeadm: start the control plane",
            JoinPart::Mark => "kubeadm: mark it as a master",
        })
    }
}

impl Operation for KubeadmJoin {
    fn reversibility(&self) -> Reversibility {
        match self.part {
            JoinPart::ControlPlane => Reversibility::Leaves("certificates stay"),
            JoinPart::Node | JoinPart::Mark => Reversibility::Irreversible("kubeadm reset".into()),
        }
    }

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
        let access = self.api.access(context)?;
        let token = BootstrapToken::create(&access).await?;
        let result = self.call(node, &access, &token, progress).await;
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
            JoinPart::Node | JoinPart::Mark => Err(StepError::Missing(format!(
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

impl KubeadmJoin {
    /// The kubeconfig with the token, while kubeadm runs.
    pub const DISCOVERY: &str = "/run/etcdha-tool/discovery.conf";

    /// The directory with the patches, while kubeadm runs.
    pub const PATCHES: &str = "/run/etcdha-tool/patches";

    /// The manifests that [`JoinPart::ControlPlane`] writes, the apiserver's first.
    pub const MANIFESTS: [&str; 3] = [
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
        "/etc/kubernetes/manifests/kube-controller-manager.yaml",
        "/etc/kubernetes/manifests/kube-scheduler.yaml",
    ];

    async fn call(
        &self,
        node: &Node,
        access: &ApiAccess,
        token: &BootstrapToken,
        progress: &dyn Fn(Progress),
    ) -> Result<(), StepError> {
        await_token(access, token).await;
        let phase: &[&str] = match self.part {
            JoinPart::Node => &[],
            JoinPart::ControlPlane => &["phase", "control-plane-prepare", "all"],
            JoinPart::Mark => &["phase", "control-plane-join", "mark-control-plane"],
        };
        let ignored = format!(
            "--ignore-preflight-errors={}",
            self.ignored_checks.join(",")
        );
        let mut args = [&["kubeadm", "join"], phase, &["--config", KUBEADM_CONFIG]].concat();
        args.extend((!self.ignored_checks.is_empty()).then_some(ignored.as_str()));
        let discovery = self.discovery(access, token);
        let patches = self.patch_files(node)?;
        let mut files = vec![
            (KUBEADM_CONFIG, self.config.as_bytes()),
            (Self::DISCOVERY, discovery.as_bytes()),
        ];
        files.extend(patches.iter().map(|(path, text)| (&**path, &**text)));
        let call = || tool::run(node, &args, KUBEADM_TIMEOUT, Some(&token.text), progress);
        let call = || tool::with_files(node, &files, call);
        match self.part {
            JoinPart::ControlPlane => kubeadm_files::repeatable(node, &self.certificates_dir, call),
            JoinPart::Node | JoinPart::Mark => call(),
        }
    }

    /// Returns the paths and the contents of all patches.
    fn patch_files(&self, node: &Node) -> Result<Vec<(String, Vec<u8>)>, StepError> {
        let path_of = |name: &str| format!("{}/{name}", Self::PATCHES);
        let mut patches = Vec::new();
        for (name, text) in self.patches.get().into_iter().flatten() {
            patches.push((path_of(name), text.clone().into_bytes()));
        }
        if let Some(directory) = &self.more_patches {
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
    fn discovery(&self, access: &ApiAccess, token: &BootstrapToken) -> Zeroizing<String> {
        let cluster = json!({
            "server": self.server.to_string(),
            "certificate-authority-data": STANDARD.encode(&access.credentials.ca),
        });
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "join",
            "contexts": [{"name": "join", "context": {"cluster": "kubernetes", "user": "join"}}],
            "clusters": [{"name": "kubernetes", "cluster": cluster}],
            "users": [{"name": "join", "user": {"token": token.text.as_str()}}],
        });
        Zeroizing::new(config.to_string())
    }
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
