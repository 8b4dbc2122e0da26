//! The mark that decides whether a cluster restore can still be rolled back.
//!
//! Invariant: this depends on what is on the hosts, never on what an earlier step left in memory.
//! Nothing is rolled back once a node has the mark of a verified restore.

use std::path::Path;

use etcdha_host::HostPath;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_model::ClusterId;
use etcdha_steps::{MARK, RestoreMark, SET_ASIDE};

use crate::context::Context;
use crate::error::StepError;

/// Returns the path of a manifest that was set aside.
pub(super) fn set_aside(context: &Context, node: &Node, manifest: &Path) -> HostPath {
    let name = manifest.file_name().unwrap_or_default();
    let backups = node.backups(&context.backup_dir);
    node.path(backups.join(SET_ASIDE).join(name))
}

/// Returns a node's mark, if it has a valid one.
pub(super) fn mark_on(context: &Context, node: &Node) -> Result<Option<RestoreMark>, FileError> {
    let found = node.read(&node.backups(&context.backup_dir).join(MARK))?;
    Ok(found.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
}

/// Fails if this restore has been verified, because clients may have written to its cluster.
///
/// Only the node `on` has to be readable. Apiservers start when every member has the mark, so one
/// member without it shows that they have not, whatever an unreachable host holds.
pub(super) fn ensure_no_mark(
    context: &Context,
    on: &str,
    cluster_id: ClusterId,
) -> Result<(), StepError> {
    let own = mark_on(context, context.node(on)?)?;
    let others = context.nodes.iter().filter(|node| node.name.as_str() != on);
    let others = others.map(|node| mark_on(context, node).ok().flatten());
    for mark in std::iter::once(own).chain(others) {
        if let Some(mark) = mark.filter(|mark| mark.cluster_id == cluster_id) {
            return Err(StepError::PreconditionFailed {
                what: format!("cluster {cluster_id}"),
                expected: "a restore that nobody relies on yet".into(),
                found: format!(
                    "one that was verified at {}: clients write to it now. The old data is in {}",
                    mark.proven_at,
                    mark.old_data.display()
                ),
            });
        }
    }
    Ok(())
}
