//! Changes the server of a kubeconfig on a node, and restarts the kubelet if the file is its own.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_host::node::Node;
use etcdha_host::{files, stat, systemd};
use etcdha_manifest::kubeadm::{server_of, with_server};
use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::Operation;
use super::display::file_name;
use super::wait_lease::WaitLease;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The file that a kubelet has once it has joined.
pub const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";

/// Longest wait for a kubelet that has just started, in seconds. It renews its lease every 10 s.
pub(super) const KUBELET_TIMEOUT: u64 = 120;

/// The file and its servers. No copy is kept, because the file may hold a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetServer {
    /// The kubeconfig.
    pub path: PathBuf,
    /// Its server now.
    pub from: ApiserverUrl,
    /// Its server afterwards. It is the same if only the restart is needed.
    pub to: ApiserverUrl,
    /// The kubelet that uses the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubelet: Option<Kubelet>,
}

/// How to see that a kubelet reaches the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kubelet {
    /// The name of its Node.
    pub node: String,
    /// The apiserver to ask for its lease.
    pub api: ApiClient,
}

impl fmt::Display for SetServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = file_name(&self.path);
        match self.kubelet {
            Some(_) if self.from == self.to => write!(f, "restart the kubelet"),
            Some(_) => write!(f, "restart the kubelet with {}", self.to.endpoint().host),
            None => write!(f, "put the endpoint into {file}"),
        }
    }
}

impl Operation for SetServer {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        if !self.swap(node, &self.from, &self.to)? {
            return Err(StepError::PreconditionFailed {
                what: node.path(&self.path).to_string(),
                expected: format!("the server {}", self.from),
                found: "another".into(),
            });
        }
        if let Some(kubelet) = &self.kubelet {
            kubelet.wait(context, progress).await?;
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        self.swap(context.node(on)?, &self.to, &self.from).map(drop)
    }
}

impl SetServer {
    /// Exists while the kubelet may still use the previous server, so that the next run restarts
    /// it if this one is killed. A reboot removes it, and restarts the kubelet too.
    pub const RESTART_DUE: &str = "/run/etcdha-restart-kubelet";

    /// Returns false, and changes nothing, if the file has neither server.
    fn swap(&self, node: &Node, old: &ApiserverUrl, new: &ApiserverUrl) -> Result<bool, StepError> {
        let path = node.path(&self.path);
        let bytes = Zeroizing::new(files::read(&path)?);
        let edited = std::str::from_utf8(&bytes).ok();
        let edited = edited.and_then(|text| swapped(text, old, new));
        let Some(edited) = edited.map(Zeroizing::new) else {
            return Ok(false);
        };
        let marker = node.path(Path::new(Self::RESTART_DUE));
        if self.kubelet.is_some() {
            files::write_atomic(&marker, b"", 0o600)?;
        }
        if edited.as_bytes() != bytes.as_slice() {
            files::write_atomic(&path, edited.as_bytes(), stat::require(&path)?.mode)?;
        }
        if self.kubelet.is_some() {
            // A run may have been killed between an edit of the unit and its reload.
            if systemd::property(&node.host, "kubelet", "NeedDaemonReload")? == ["yes"] {
                systemd::systemctl(&node.host, &["daemon-reload"])?;
            }
            systemd::systemctl(&node.host, &["restart", "kubelet"])?;
            files::remove(&marker)?;
        }
        Ok(true)
    }
}

/// Returns a kubeconfig with the server `new`, if it has that or `old`.
pub(super) fn swapped(text: &str, old: &ApiserverUrl, new: &ApiserverUrl) -> Option<String> {
    let (found, new) = (server_of(text.as_bytes()).ok()?, new.endpoint());
    if found == new {
        return Some(text.to_owned());
    }
    with_server(text, &new)
        .ok()
        .filter(|_| found == old.endpoint())
}

impl Kubelet {
    /// Waits for the next renewal of its lease, which only the new process can make.
    async fn wait(&self, context: &Context, progress: &dyn Fn(Progress)) -> Result<(), StepError> {
        let lease = WaitLease {
            api: self.api.clone(),
            program: "kubelet".to_owned(),
            node: Some(self.node.clone()),
            deadline_seconds: KUBELET_TIMEOUT,
        };
        lease.wait(context, progress).await
    }
}
