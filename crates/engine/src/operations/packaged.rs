//! What the steps that install from packages share.

use etcdha_host::node::Node;
use etcdha_host::{HostPath, bulk, stat};
use etcdha_model::bytes;
use etcdha_steps::KUBELET_CONF;

use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

/// Sends entries of the packages to a host, and reports the progress of all of them.
pub(super) struct Sender<'a> {
    context: &'a Context,
    progress: &'a dyn Fn(Progress),
    done: u64,
    total: u64,
}

impl<'a> Sender<'a> {
    pub(super) fn new(context: &'a Context, total: u64, progress: &'a dyn Fn(Progress)) -> Self {
        Self {
            context,
            progress,
            done: 0,
            total,
        }
    }

    pub(super) fn send(&mut self, sha256: &str, to: &HostPath, mode: u32) -> Result<(), StepError> {
        let contents = self.context.packages.open(sha256);
        let contents = contents.map_err(|error| to.error("write", error))?;
        Ok(bulk::upload(contents, to, (mode, sha256), &mut |length| {
            self.done += length;
            (self.progress)(Progress {
                done: self.done,
                total: self.total,
                message: format!("{} of {}", bytes(self.done), bytes(self.total)),
            });
        })?)
    }
}

/// True if the host has joined a cluster since the plan was made.
pub(super) fn has_joined_since(node: &Node, was_in_use: bool) -> Result<bool, StepError> {
    Ok(!was_in_use && stat::exists(node.path(KUBELET_CONF))?)
}

/// An undo must not take the kubelet or the runtime from a host that has joined in the meantime.
pub(super) fn ensure_not_joined_since(node: &Node, was_in_use: bool) -> Result<(), StepError> {
    if !has_joined_since(node, was_in_use)? {
        return Ok(());
    }
    Err(StepError::Message(format!(
        "{} has joined a cluster since, and needs its packages: run kubeadm reset there first",
        node.name
    )))
}
