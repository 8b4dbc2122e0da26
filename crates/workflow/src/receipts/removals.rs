//! Reads from receipts which members are being removed. Receipts only show where to look: a change
//! is planned from what is found there.

use std::path::Path;

use etcdha_inventory::PendingRemovals;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName};
use etcdha_planner::commands::replace;
use etcdha_steps::{Action, ClusterRecord, Receipt, RestoredCluster};

use super::owner::is_for_other_cluster;
use super::store::read_all;

/// Reads the cluster's receipts, ignoring unreadable ones.
pub fn read_removals(spec: &ClusterSpec, receipts: &Path) -> PendingRemovals {
    let (cluster, mut found) = (ClusterRecord::of(spec), PendingRemovals::default());
    for known in read_all(receipts).unwrap_or_default().receipts {
        if !is_for_other_cluster(&known.receipt, Some(&cluster)) {
            add_receipt(&mut found, spec, &known.receipt);
            found
                .undeclared
                .extend(known.receipt.cluster.into_iter().flat_map(|it| it.members));
        }
    }
    let known = std::mem::take(&mut found.undeclared);
    for name in found
        .uncleaned
        .extract_if(.., |name| spec.member(name).is_none())
    {
        found
            .undeclared
            .extend(known.iter().rfind(|it| it.name == name).cloned());
    }
    found
}

fn add_receipt(found: &mut PendingRemovals, spec: &ClusterSpec, receipt: &Receipt) {
    found.replaced = None;
    // A host that runs a second cluster is stopped before its member is removed.
    let mut retired = None;
    let last = receipt.steps.iter().rposition(|it| it.state.has_begun());
    let begun = receipt.phase_of(last.unwrap_or(0)).end;
    for (step, record) in receipt.plan.steps.iter().zip(&receipt.steps).take(begun) {
        match &step.action {
            Action::RemoveMember(remove) => {
                found.leaving.retain(|id| *id != remove.id);
                found
                    .leaving
                    .extend(receipt.is_unfinished().then_some(remove.id));
                if record.state.has_begun() && !receipt.is_by_doctor {
                    found.on_purpose.extend(remove.name.parse::<NodeName>());
                }
                if record.state.has_begun() && retired != Some(remove.name.as_str()) {
                    mark_clean(found, &remove.name);
                    found.uncleaned.extend(remove.name.parse::<NodeName>());
                }
            }
            Action::RetireMember(_) if record.state.is_done() => {
                mark_clean(found, step.on.name());
                retired = Some(step.on.name());
            }
            Action::ProveRestored(verify) if record.state.is_done() => {
                record_restore(found, spec, &verify.cluster, receipt);
            }
            Action::Promote(promote) if record.state.has_begun() => {
                mark_clean(found, step.on.name());
                record_promotion(found, spec, &promote.member.name, receipt);
            }
            _ => {}
        }
    }
}

fn record_promotion(
    found: &mut PendingRemovals,
    spec: &ClusterSpec,
    joined: &NodeName,
    receipt: &Receipt,
) {
    // In 0.1.0, only the command line shows that an addition was part of a replacement.
    let (is_replacement, names) = match &receipt.request {
        Some(request) => (request.command == replace::COMMAND, &request.targets),
        None => (
            receipt.arguments.iter().any(|it| it == "replace"),
            &receipt.arguments,
        ),
    };
    found.replaced = is_replacement.then(|| joined.clone());
    if is_replacement {
        let nodes = spec.members.iter().map(|member| member.name.clone());
        found
            .superseded
            .extend(nodes.filter(|node| names.contains(&node.to_string())));
    }
    found.superseded.retain(|name| name != joined);
    found.on_purpose.retain(|name| name != joined);
}

/// Records a restore. Members that were in the cluster file then, but are not in the restored
/// cluster, were left out.
fn record_restore(
    found: &mut PendingRemovals,
    spec: &ClusterSpec,
    cluster: &RestoredCluster,
    receipt: &Receipt,
) {
    found.restored = Some(cluster.cluster_id);
    found
        .on_purpose
        .retain(|name| cluster.members.iter().all(|it| it.on != *name));
    for known in receipt.cluster.iter().flat_map(|it| &it.members) {
        mark_clean(found, known.name.as_str());
        let is_same = |it: &MemberSpec| {
            it.name == known.name && it.addresses().any(|own| own == known.address)
        };
        let is_restored = cluster.members.iter().any(|it| it.on == known.name);
        if !is_restored && spec.etcd_members().any(is_same) {
            found.uncleaned.push(known.name.clone());
        }
    }
}

fn mark_clean(found: &mut PendingRemovals, host: &str) {
    found.uncleaned.retain(|name| name.as_str() != host);
}
