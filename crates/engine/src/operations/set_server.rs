//! Runs the step [`SetServer`].

use std::path::Path;

use etcdha_host::node::Node;
use etcdha_host::{files, stat, systemd};
use etcdha_manifest::kubeadm::{server_of, with_server};
use etcdha_model::{ApiserverUrl, FileText};
use etcdha_steps::{Kubelet, Outcome, SetServer, WaitLease};
use zeroize::Zeroizing;

use super::Operation;
use super::wait_lease;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

/// Longest wait for a kubelet that has just started, in seconds. It renews its lease every 10 s.
pub(super) const KUBELET_TIMEOUT: u64 = 120;

impl Operation for SetServer {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        if !swap(self, node, &self.from, &self.to)? {
            return Err(StepError::PreconditionFailed {
                what: node.path(&self.path).to_string(),
                expected: format!("the server {}", self.from),
                found: "another".into(),
            });
        }
        if let Some(kubelet) = &self.kubelet {
            wait_for_kubelet(kubelet, context, progress).await?;
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        swap(self, context.node(on)?, &self.to, &self.from).map(drop)
    }
}

/// Returns false, and changes nothing, if the file has neither server.
fn swap(
    step: &SetServer,
    node: &Node,
    old: &ApiserverUrl,
    new: &ApiserverUrl,
) -> Result<bool, StepError> {
    let path = node.path(&step.path);
    let found = Zeroizing::new(FileText::from(files::read(&path)?));
    let Some(text) = swapped(&found, old, new).map(Zeroizing::new) else {
        return Ok(false);
    };
    let edited = Zeroizing::new(found.edited(&text));
    let marker = node.path(Path::new(SetServer::RESTART_DUE));
    if step.kubelet.is_some() {
        files::write_atomic(&marker, b"", 0o600)?;
    }
    if edited != found {
        files::write_atomic(&path, edited.as_bytes(), stat::require(&path)?.mode)?;
    }
    if step.kubelet.is_some() {
        // A run may have been killed between an edit of the unit and its reload.
        if systemd::property(&node.host, "kubelet", "NeedDaemonReload")? == ["yes"] {
            systemd::systemctl(&node.host, &["daemon-reload"])?;
        }
        systemd::systemctl(&node.host, &["restart", "kubelet"])?;
        files::remove(&marker)?;
    }
    Ok(true)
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

/// Waits for the next renewal of its lease, which only the new process can make.
async fn wait_for_kubelet(
    kubelet: &Kubelet,
    context: &Context,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let lease = WaitLease {
        api: kubelet.api.clone(),
        program: "kubelet".to_owned(),
        node: Some(kubelet.node.clone()),
        deadline_seconds: KUBELET_TIMEOUT,
    };
    wait_lease::wait(&lease, context, progress).await
}
