//! Reads from receipts how far earlier runs of a recovery got, and what happened to the cluster
//! that an old disk can't know about.
//!
//! Invariant: a file is never restored just because of its name. It may be from last year's
//! disaster, or the members may have regained their quorum for a while.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use etcdha_inventory::recovering::{RecoveryObservation, Survivor};
use etcdha_model::{ClusterId, ClusterSpec, MemberId, NodeName};
use etcdha_steps::{Action, Receipt, RestoredCluster};
use jiff::Timestamp;

use super::completeness::COMPLETE_PREFIX;

/// A restored member's log has a few entries per start and election. More than this means that
/// clients have written.
const MAX_IDLE_LOG_INDEX: u64 = 100;

/// The restore of the cluster's latest recovery.
#[derive(Clone, Debug)]
pub struct EarlierRecovery {
    /// Its snapshot.
    pub file: PathBuf,
    /// False if that file is known to be gone.
    pub has_file: bool,
    /// The cluster that it bootstraps.
    pub cluster: RestoredCluster,
    /// True if it ran to completion.
    pub is_done: bool,
    /// True if every acknowledged write is certain to be in its snapshot.
    pub is_complete: bool,
    /// The note that says so, or says why not.
    pub verdict: String,
    pub(super) has_swapped: bool,
    pub(super) is_verified: bool,
    /// The checks that its plans list, including each disk's [`Survivor::log_position`].
    pub(super) checked: Vec<String>,
}

impl EarlierRecovery {
    /// Finds it in the cluster's receipts, of which the oldest comes first.
    pub fn of(receipts: &[Receipt]) -> Option<Self> {
        receipts.iter().fold(None, Self::fold_receipt)
    }

    fn fold_receipt(known: Option<Self>, receipt: &Receipt) -> Option<Self> {
        if receipt.plan.command != super::COMMAND {
            return known.filter(|it| !it.is_done);
        }
        let actions = || receipt.plan.steps.iter().map(|step| &step.action);
        let Some(cluster) = actions().find_map(|action| match action {
            Action::WaitRestored(wait) => Some(&wait.cluster),
            _ => None,
        }) else {
            return known;
        };
        let mut earlier =
            match known.filter(|it| it.cluster.snapshot_sha256 == cluster.snapshot_sha256) {
                Some(known) => Self {
                    cluster: cluster.clone(),
                    ..known
                },
                None => Self {
                    file: actions().find_map(|action| match action {
                        Action::StageData(stage) => Some(stage.order.snapshot.clone()),
                        _ => None,
                    })?,
                    cluster: cluster.clone(),
                    has_file: true,
                    is_done: false,
                    is_complete: receipt
                        .plan
                        .notes
                        .iter()
                        .any(|it| it.starts_with(COMPLETE_PREFIX)),
                    verdict: receipt.plan.notes.first().cloned().unwrap_or_default(),
                    has_swapped: false,
                    is_verified: false,
                    checked: receipt.plan.checked.clone(),
                },
            };
        earlier.is_done = receipt.steps.iter().all(|record| record.state.is_done());
        for (action, record) in actions().zip(&receipt.steps) {
            earlier.has_swapped |=
                matches!(action, Action::SwapData(_)) && record.state.has_begun();
            earlier.is_verified |=
                matches!(action, Action::ProveRestored(_)) && record.state.is_done();
        }
        Some(earlier)
    }

    /// True if old data has already been swapped out, so the disks no longer show which log was the
    /// most advanced.
    pub fn is_under_way(&self, observation: &RecoveryObservation) -> bool {
        let new = self.cluster.cluster_id;
        let is_new = |disk: &Survivor| disk.identity.is_some_and(|(_, cluster)| cluster == new);
        let mut disks = observation
            .survivors
            .iter()
            .filter(|disk| disk.end.index > 0);
        if observation.has_quorum {
            return disks.any(is_new);
        }
        self.has_swapped
            && !self.is_verified
            && disks.all(|disk| {
                if is_new(disk) {
                    disk.end.index <= MAX_IDLE_LOG_INDEX
                } else {
                    self.covers(disk)
                }
            })
    }

    /// True if the disk has nothing that this recovery's snapshot lacks.
    pub fn covers(&self, disk: &Survivor) -> bool {
        !self.is_verified && self.checked.contains(&disk.log_position())
    }

    /// True if `name` is a member of the restored cluster.
    pub fn restores(&self, name: &NodeName) -> bool {
        self.cluster.members.iter().any(|member| member.on == *name)
    }
}

/// Events that prove a disk to be outdated.
#[derive(Clone, Debug, Default)]
pub struct PastEvents {
    /// The members that were removed since the last restore, with their names and the time.
    pub(super) removed: BTreeMap<MemberId, (String, Timestamp)>,
    /// The cluster that the last restore bootstrapped, and when.
    pub(super) restored: Option<(ClusterId, Timestamp)>,
    /// The hosts that may be members: all except those without a trace of etcd, corrected by what
    /// the receipts show.
    pub(super) members: BTreeSet<String>,
}

impl PastEvents {
    /// Finds them in the cluster's receipts, of which the oldest comes first.
    pub fn of(spec: &ClusterSpec, receipts: &[Receipt], observation: &RecoveryObservation) -> Self {
        let names = spec.etcd_members().map(|member| &member.name);
        let with_traces = names.filter(|name| !observation.without_etcd_files.contains(name));
        let mut past = Self {
            members: with_traces.map(ToString::to_string).collect(),
            ..Self::default()
        };
        for receipt in receipts {
            let (at, mut bootstrapped) = (receipt.started_at, None);
            for (step, record) in receipt.plan.steps.iter().zip(&receipt.steps) {
                match &step.action {
                    _ if !record.state.is_done() => {}
                    Action::Promote(it) => drop(past.members.insert(it.member.name.to_string())),
                    Action::RemoveMember(it) => {
                        past.members.remove(&it.name);
                        past.removed.insert(it.id, (it.name.clone(), at));
                    }
                    Action::WaitRestored(wait) => bootstrapped = Some(&wait.cluster),
                    // A host-by-host restore bootstraps a cluster whose ID is not in the receipt.
                    Action::ProveRestored(_) | Action::RestoreDataDir(_) => {
                        past.removed.clear();
                        past.restored = bootstrapped.map(|cluster| (cluster.cluster_id, at));
                        if let Some(cluster) = bootstrapped {
                            let members = cluster.members.iter();
                            past.members = members.map(|it| it.on.to_string()).collect();
                        }
                    }
                    _ => {}
                }
            }
        }
        past
    }
}
