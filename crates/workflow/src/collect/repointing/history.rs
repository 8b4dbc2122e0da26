//! Reads from receipts what earlier runs did to a node's manifest.

use std::path::Path;

use etcdha_inventory::repointing::LastRepoint;
use etcdha_model::NodeName;
use etcdha_planner::request::ServerSelection;
use etcdha_steps::{Action, ClusterRecord, FileExpectation, Receipt, StepState};

use crate::Cluster;
use crate::hosts::identity;
use crate::receipts::owner::is_for_other_cluster;
use crate::receipts::store::{FoundReceipt, list};

/// Returns `names`, preceded by the node at which the latest run of `command` was interrupted: its
/// apiserver may still be restarting.
pub(crate) fn unverified_first(
    spec: &Cluster,
    receipts: &Path,
    commands: &[&str],
    mut names: Vec<NodeName>,
) -> Vec<NodeName> {
    let cluster = ClusterRecord::of(spec);
    let mut newest = list(receipts).unwrap_or_default().into_iter().rev();
    let latest = newest.find(|found| !is_for_other_cluster(&found.receipt, Some(&cluster)));
    if let Some(found) =
        latest.filter(|found| commands.contains(&found.receipt.plan.command.as_str()))
    {
        let masters = spec.control_planes();
        let interrupted = masters.filter(|master| {
            change_in(&found.receipt, &master.name).is_some_and(|last| !last.is_verified)
        });
        for node in identity::reachable(spec, interrupted) {
            names.retain(|name| *name != node.name);
            names.insert(0, node.name);
        }
    }
    names
}

/// Returns the node's last repoint or rollback that was started and not undone.
pub(super) fn last_change(found: &[FoundReceipt], node: &NodeName) -> Option<LastRepoint> {
    let mut newest = found.iter().rev();
    newest.find_map(|found| change_in(&found.receipt, node))
}

/// The last repoint of a node, whether or not it was rolled back since.
pub(super) fn last_repoint(found: &[FoundReceipt], node: &NodeName) -> Option<LastRepoint> {
    let is_repoint =
        |found: &&FoundReceipt| found.receipt.plan.command != ServerSelection::Previous.command();
    let mut newest = found.iter().rev().filter(is_repoint);
    newest.find_map(|found| change_in(&found.receipt, node))
}

fn change_in(receipt: &Receipt, node: &NodeName) -> Option<LastRepoint> {
    let steps = receipt.plan.steps.iter().zip(&receipt.steps);
    let of_node = || {
        steps
            .clone()
            .filter(|(step, _)| step.on.name() == node.as_str())
    };
    let change = of_node().find_map(|(step, record)| match &step.action {
        Action::RepointApiserver(repoint) if record.state.has_begun() => Some(repoint),
        _ => None,
    })?;
    let FileExpectation::Sha256 { hash } = &change.file.expect else {
        return None;
    };
    let is_verified = of_node().any(|(step, record)| {
        matches!(step.action, Action::ProveWriteThrough(_)) && record.state == StepState::Done
    });
    Some(LastRepoint {
        old_sha256: hash.clone(),
        new_text: change.file.contents.to_string(),
        is_verified,
    })
}
