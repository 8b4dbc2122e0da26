//! Decides how a recovery goes on, from the disks and from what an earlier run has left.

use std::path::PathBuf;

use etcdha_inventory::recovering::{RecoveryObservation, Survivor};
use etcdha_model::{ClusterSpec, NodeName, Refusal, RefusalId, advice};

use super::earlier::EarlierRecovery;
use super::guards::{check, ensure_not_rejected, left_out, nothing_left};
use super::{Backup, COMMAND};
use crate::commands::restore::cluster::PlannedRestore;
use crate::request::WorkflowRequest;

/// A snapshot built from the data on the disks.
#[derive(Debug)]
pub struct Rescued {
    /// Where it is.
    pub file: PathBuf,
    /// Its digest, if an earlier run has recorded it.
    pub sha256: Option<String>,
    /// True if it is proven to hold every acknowledged write.
    pub is_complete: bool,
    /// Where the members' logs end.
    pub checked: Vec<String>,
    /// Whether it is complete, and what else the operator must know to decide.
    pub notes: Vec<String>,
}

/// What a recovery has to do.
#[derive(Debug)]
pub enum Course {
    /// An earlier run has finished it.
    Nothing,
    /// An earlier run began to restore. This one finishes that, without these members.
    Resume(Rescued, Vec<NodeName>),
    /// An earlier run has saved all that the disks hold. It is restored without these members.
    Restore(Rescued, Vec<NodeName>),
    /// A snapshot is built from the disks.
    Rescue {
        /// The members that the restore leaves out; `None` if nothing is to be restored.
        without: Option<Vec<NodeName>>,
    },
}

/// Decides the course. `lost` are the members that the operator has given up, or `None` if the
/// snapshot is only to be saved.
///
/// # Errors
/// The cluster needs no recovery, or can't have one.
pub fn course(
    spec: &ClusterSpec,
    observation: &RecoveryObservation,
    earlier: Option<EarlierRecovery>,
    lost: Option<&[NodeName]>,
    backup: Option<&Backup>,
) -> Result<Course, Refusal> {
    let earlier = earlier.zip(lost);
    if let Some((earlier, lost)) = &earlier
        && earlier.is_under_way(observation)
    {
        tracing::info!(
            is_done = earlier.is_done,
            "an earlier recovery has begun, so the disks are not read again"
        );
        if earlier.is_done {
            return Ok(Course::Nothing);
        }
        let names = spec.etcd_members().map(|member| &member.name);
        let others = names.filter(|name| !earlier.restores(name) && !lost.contains(name));
        let without = lost.iter().chain(others).cloned().collect();
        return Ok(Course::Resume(Rescued::by(earlier, Vec::new()), without));
    }
    // Saving a snapshot changes no host, so it needs no proof that the members can be asked.
    if lost.is_some() || observation.has_quorum {
        ensure_not_rejected(observation)?;
    }
    check(observation)?;
    if observation.survivors.is_empty() {
        return Err(nothing_left(&[], backup));
    }
    let without = lost.map(|lost| left_out(observation, lost)).transpose()?;
    let is_current = |it: &EarlierRecovery| {
        observation.survivors.iter().all(|disk| it.covers(disk)) && it.has_file
    };
    Ok(match (earlier, without) {
        (Some((earlier, _)), Some(without)) if is_current(&earlier) => {
            tracing::info!(file = %earlier.file.display(), "an earlier run has saved all that the disks hold");
            let mut rescued = Rescued::by(&earlier, vec![earlier.verdict.clone()]);
            rescued.checked = log_positions(observation);
            Course::Restore(rescued, without)
        }
        (_, without) => Course::Rescue { without },
    })
}

/// Describes where each log ends, for a plan's list of checks.
pub fn log_positions(observation: &RecoveryObservation) -> Vec<String> {
    let survivors = observation.survivors.iter();
    survivors.map(Survivor::log_position).collect()
}

impl Rescued {
    fn by(earlier: &EarlierRecovery, notes: Vec<String>) -> Self {
        Self {
            file: earlier.file.clone(),
            sha256: Some(earlier.cluster.snapshot_sha256.clone()),
            is_complete: earlier.is_complete,
            checked: Vec::new(),
            notes,
        }
    }

    /// Turns the plan that restores this snapshot into the plan of the recovery.
    ///
    /// # Errors
    /// The file is no longer the one that an earlier run saved.
    pub fn adopt(self, restore: &mut PlannedRestore) -> Result<(), Refusal> {
        let found = &restore.cluster.snapshot_sha256;
        if self.sha256.as_ref().is_some_and(|saved| saved != found) {
            let file = self.file.display();
            return Err(Refusal::new(
                RefusalId::ChangedMeanwhile,
                format!("{file} is not the file that the earlier run saved"),
                advice!(
                    "put that file back; or run {}, move this one away and recover again",
                    WorkflowRequest::Undo
                ),
            ));
        }
        restore.plan.command = COMMAND.into();
        restore.plan.checked.extend(self.checked);
        restore.plan.notes.splice(0..0, self.notes);
        Ok(())
    }
}
