//! Reads from receipts which members are being removed. Receipts only show where to look: a change
//! is planned from what is found there.

use std::path::Path;

use etcdha_model::{ClusterId, ClusterSpec, MemberId, MemberSpec, NodeName};
use etcdha_plan::MemberRecord;
use etcdha_plan::{Action, ClusterRecord, Receipt, RestoredCluster};

use crate::receipts::owner::is_for_other_cluster;
use crate::receipts::store::read_all;

/// Removals that were started and not finished.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PendingRemovals {
    /// Members that an unfinished run is about to remove.
    pub leaving: Vec<MemberId>,
    /// Hosts that may still have the files of a removed or left-out member.
    pub uncleaned: Vec<NodeName>,
    /// Such hosts that are no longer in the cluster file, as a receipt knows them.
    pub undeclared: Vec<MemberRecord>,
    /// The host whose member the latest run has promoted as a replacement.
    pub replaced: Option<NodeName>,
    /// Nodes that `member replace --with` has replaced with another one.
    pub superseded: Vec<NodeName>,
    /// The cluster that the latest restore created.
    pub restored: Option<ClusterId>,
}

impl PendingRemovals {
    /// Reads the cluster's receipts, ignoring unreadable ones.
    pub fn read(spec: &ClusterSpec, receipts: &Path) -> Self {
        let (cluster, mut found) = (ClusterRecord::of(spec), Self::default());
        for known in read_all(receipts).unwrap_or_default().receipts {
            if !is_for_other_cluster(&known.receipt, Some(&cluster)) {
                found.add_receipt(spec, &known.receipt);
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

    fn add_receipt(&mut self, spec: &ClusterSpec, receipt: &Receipt) {
        self.replaced = None;
        // A host that runs a second cluster is stopped before its member is removed.
        let mut retired = None;
        let last = receipt.steps.iter().rposition(|it| it.state.has_begun());
        let begun = receipt.phase_of(last.unwrap_or(0)).end;
        for (step, record) in receipt.plan.steps.iter().zip(&receipt.steps).take(begun) {
            match &step.action {
                Action::RemoveMember(remove) => {
                    self.leaving.retain(|id| *id != remove.id);
                    self.leaving
                        .extend(receipt.is_unfinished().then_some(remove.id));
                    if record.state.has_begun() && retired != Some(remove.name.as_str()) {
                        self.mark_clean(&remove.name);
                        self.uncleaned.extend(remove.name.parse::<NodeName>());
                    }
                }
                Action::RetireMember(_) if record.state.is_done() => {
                    self.mark_clean(step.on.name());
                    retired = Some(step.on.name());
                }
                Action::ProveRestored(verify) if record.state.is_done() => {
                    self.record_restore(spec, &verify.cluster, receipt);
                }
                Action::Promote(promote) if record.state.has_begun() => {
                    self.mark_clean(step.on.name());
                    self.record_promotion(spec, &promote.member.name, receipt);
                }
                _ => {}
            }
        }
    }

    fn record_promotion(&mut self, spec: &ClusterSpec, joined: &NodeName, receipt: &Receipt) {
        // In 0.1.0, only the command line shows that an addition was part of a replacement.
        let (is_replacement, names) = match &receipt.request {
            Some(request) => (request.command == super::replace::COMMAND, &request.targets),
            None => (
                receipt.arguments.iter().any(|it| it == "replace"),
                &receipt.arguments,
            ),
        };
        self.replaced = is_replacement.then(|| joined.clone());
        if is_replacement {
            let nodes = spec.members.iter().map(|member| member.name.clone());
            self.superseded
                .extend(nodes.filter(|node| names.contains(&node.to_string())));
        }
        self.superseded.retain(|name| name != joined);
    }

    /// Records a restore. Members that were in the cluster file then, but are not in the restored
    /// cluster, were left out.
    fn record_restore(&mut self, spec: &ClusterSpec, cluster: &RestoredCluster, receipt: &Receipt) {
        self.restored = Some(cluster.cluster_id);
        for known in receipt.cluster.iter().flat_map(|it| &it.members) {
            self.mark_clean(known.name.as_str());
            let is_same = |it: &MemberSpec| {
                it.name == known.name && it.addresses().any(|own| own == known.address)
            };
            let is_restored = cluster.members.iter().any(|it| it.on == known.name);
            if !is_restored && spec.etcd_members().any(is_same) {
                self.uncleaned.push(known.name.clone());
            }
        }
    }

    fn mark_clean(&mut self, host: &str) {
        self.uncleaned.retain(|name| name.as_str() != host);
    }
}
