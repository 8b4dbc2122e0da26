//! How far earlier runs of a recovery came.
//!
//! Invariant: a file is never restored for its name. It may be from last year's disaster, or the members may have got their quorum
//! back for a while.

use std::path::{Path, PathBuf};

use crate::model::{ClusterSpec, NodeName};
use crate::ops::receipt_owner::is_of_another;
use crate::ops::receipts::list;
use crate::plan::{Action, ClusterRecord, Receipt, ReceiptError, RestoredCluster};
use crate::sys::look;

use super::plan::COMPLETE;
use super::{Looked, Survivor};

/// A restored member's log has a few entries for each start and election. With more, clients have written.
const UNUSED_LOG: u64 = 100;

/// The restore of the cluster's latest recovery.
#[derive(Clone, Debug)]
pub struct Earlier {
    /// Its snapshot.
    pub file: PathBuf,
    /// The cluster that it founds.
    pub cluster: RestoredCluster,
    /// True where it came to its end.
    pub is_done: bool,
    /// True where every acknowledged write is certain to be in its snapshot.
    pub is_complete: bool,
    pub(super) has_swapped: bool,
    pub(super) is_proven: bool,
    /// What its plans have checked, each disk's [`Survivor::reach`] among it.
    pub(super) checked: Vec<String>,
}

impl Earlier {
    /// Reads it from receipts.
    ///
    /// # Errors
    /// Their directory can't be read or trusted.
    pub fn read(spec: &ClusterSpec, receipts: &Path) -> Result<Option<Self>, ReceiptError> {
        let cluster = ClusterRecord::of(spec);
        let all = list(receipts)?.into_iter().map(|found| found.receipt);
        let own = all.filter(|receipt| !is_of_another(receipt, Some(&cluster)));
        Ok(own.fold(None, |known, receipt| Self::learn(known, &receipt)))
    }

    fn learn(known: Option<Self>, receipt: &Receipt) -> Option<Self> {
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
                    is_done: false,
                    is_complete: receipt.plan.notes.iter().any(|it| it.starts_with(COMPLETE)),
                    has_swapped: false,
                    is_proven: false,
                    checked: receipt.plan.checked.clone(),
                },
            };
        earlier.is_done = receipt.steps.iter().all(|record| record.state.is_done());
        for (action, record) in actions().zip(&receipt.steps) {
            earlier.has_swapped |=
                matches!(action, Action::SwapData(_)) && record.state.has_begun();
            earlier.is_proven |=
                matches!(action, Action::ProveRestored(_)) && record.state.is_done();
        }
        Some(earlier)
    }

    /// True where old data has made way already, so that the disks no longer tell which log reached furthest.
    pub fn is_under_way(&self, looked: &Looked) -> bool {
        let is_new = |disk: &Survivor| disk.cluster_id == self.cluster.cluster_id;
        let mut disks = looked.survivors.iter();
        if looked.has_quorum {
            return disks.any(is_new);
        }
        self.has_swapped
            && !self.is_proven
            && disks.all(|disk| match is_new(disk) {
                true => disk.end.index <= UNUSED_LOG,
                false => self.covers(disk),
            })
    }

    /// True where the disk has nothing that its snapshot lacks.
    pub fn covers(&self, disk: &Survivor) -> bool {
        !self.is_proven && self.checked.contains(&disk.reach())
    }

    /// True for a member of its cluster.
    pub fn restores(&self, name: &NodeName) -> bool {
        self.cluster.members.iter().any(|member| member.on == *name)
    }
}

/// `rescued.db`, or `rescued-2.db` where that file is there already.
pub fn unused_name(wished: &Path) -> PathBuf {
    let numbered = |number: usize| {
        let mut name = wished.file_stem().unwrap_or_default().to_owned();
        name.push(format!("-{number}"));
        wished
            .with_file_name(name)
            .with_added_extension(wished.extension().unwrap_or_default())
    };
    let mut names = std::iter::once(wished.to_owned()).chain((2..).map(numbered));
    names.find(|name| !look::is_file(name)).unwrap_or_default()
}
