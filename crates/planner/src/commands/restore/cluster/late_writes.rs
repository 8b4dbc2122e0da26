//! Selects the logs that a restore checks for new writes once every member has stopped, and the
//! baseline to compare them with.
//!
//! Invariant: without `--replace-running`, data is replaced only if no client has written to it
//! since the observation that the operator confirmed.

use std::collections::BTreeMap;

use etcdha_inventory::restoring::Restoring;
use etcdha_model::NodeName;
use etcdha_steps::{StageData, VerifyNoWrites};

use super::ClusterRestore;

/// Term and index of the last client write of every member whose log can be read.
pub type LastWrites = BTreeMap<NodeName, Option<(u64, u64)>>;

/// The check for a restore of a snapshot at this revision.
pub(super) fn check(
    request: &ClusterRestore,
    observed: &Restoring,
    stages: &[StageData],
    revision: i64,
) -> VerifyNoWrites {
    let now = observed.members.iter().filter_map(|member| {
        let data = member.data.as_ref().filter(|data| data.is_log_readable)?;
        Some((member.name.clone(), data.last_write))
    });
    let before = request.last_writes.clone().unwrap_or_else(|| now.collect());
    // A cluster that was bootstrapped on empty disks is behind the snapshot and takes writes all
    // the time. The plan says that it is replaced. In a recovery, only a lone member can be such a
    // cluster.
    let running = observed.running.iter();
    let mut behind: Vec<_> = running
        .filter(|member| member.has_quorum && member.revision.0 < revision)
        .collect();
    if behind.len() > 1 && request.is_recovery() {
        behind.clear();
    }
    let mut logs = Vec::new();
    for (member, stage) in observed.members.iter().zip(stages) {
        let identity = member.data.as_ref().and_then(|data| data.identity);
        let cluster = identity.map(|(_, cluster)| cluster);
        // kubeadm's first member bootstraps its new cluster with the ID of the old one.
        let is_replaced = match behind[..] {
            [alone] => alone.name == member.name,
            _ => behind.iter().any(|it| Some(it.cluster_id) == cluster),
        };
        let is_restored = cluster == Some(stage.swap.cluster_id);
        if before.contains_key(&member.name) && !is_replaced && !is_restored {
            logs.push((member.name.clone(), stage.swap.log_dir()));
        }
    }
    VerifyNoWrites {
        logs,
        known: before.into_values().flatten().collect(),
    }
}
