//! Chooses what `restore` does.
//!
//! Invariant: it goes back to the backup only if nothing keeps more, or if the operator has asked for a
//! certain snapshot or moment.
//!
//! Only a replay shows what the disks hold. So `restore` recovers first, and compares the result with
//! the backup before it changes a host.
//!
//! A test tries every state of three hosts, and follows each advice until the cluster is back.

use etcdha_inventory::Inventory;
use etcdha_inventory::remains::StartFiles;
use etcdha_model::{ClusterSpec, NodeName, Refusal, RefusalId, advice};

use super::{cluster, rebuild};
use crate::commands::recover;
use crate::guards::health::ensure_user_is_accepted;
use crate::loss::diagnosis::{Repair, least_loss, listed, moved_data};
use crate::loss::hosts::{Hosts, Member};
use crate::loss::lost_files::{self, Losses, RepairScope};
use crate::request::WorkflowRequest;

/// What the operator's arguments say.
#[derive(Clone, Debug, Default)]
pub struct Intent {
    pub goal: Goal,
    /// The hosts that are lost for good.
    pub without: Vec<NodeName>,
    pub replace_running: bool,
    /// What an earlier run was doing that has not ended.
    pub unfinished: Option<Procedure>,
}

impl Intent {
    /// Returns false if the choice is the same whatever the members answer. Asking those that are down
    /// costs a timeout.
    pub fn needs_quorum_state(&self) -> bool {
        !self.replace_running && self.goal != Goal::Files && self.unfinished.is_none()
    }
}

/// Which state the operator wants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Goal {
    /// The latest one that can be had. The command names a directory of backups, or nothing.
    #[default]
    Latest,
    /// That of a certain snapshot, unless masters have only lost files.
    Snapshot,
    /// That of the backup in any case. A flag names a moment, or accepts the loss.
    Backup,
    /// The present data, with the files that were lost.
    Files,
}

/// The ways in which `restore` changes a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Procedure {
    PutFilesBack,
    Recover,
    ReplaceData,
    Rebuild,
}

impl Procedure {
    /// Returns the one whose plans have this `command`.
    pub fn of_plan(command: &str) -> Option<Self> {
        match command {
            lost_files::COMMAND => Some(Self::PutFilesBack),
            recover::COMMAND => Some(Self::Recover),
            cluster::COMMAND => Some(Self::ReplaceData),
            rebuild::COMMAND => Some(Self::Rebuild),
            _ => None,
        }
    }
}

/// Where the data of the repaired cluster comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// It stays where it is.
    PutFilesBack,
    /// It comes from the disks, unless the backup turns out to have more. These members are left out.
    Recover { without: Vec<NodeName> },
    /// It comes from the backup. `rebuild::target` says how. The plan has to repeat the warning.
    UseBackup { warning: Option<String> },
}

/// # Errors
/// The backup would lose writes that can be kept, and only the operator can do what keeps them.
pub fn choose(inventory: &Inventory, intent: &Intent) -> Result<Choice, Refusal> {
    tracing::info!(goal = ?intent.goal, unfinished = ?intent.unfinished, "choosing how to restore");
    let use_backup = || {
        let moved = Hosts::of(inventory)
            .ok()
            .and_then(|hosts| moved_data(&hosts));
        tracing::info!(
            has_data_elsewhere = moved.is_some(),
            "the data comes from the backup"
        );
        let what = moved.as_ref().and_then(describe);
        let warning = what.map(|what| format!("{what}. That data is left alone."));
        Ok(Choice::UseBackup { warning })
    };
    match (intent.goal, intent.unfinished) {
        // Once the files are back, only the receipt keeps a repeated command from replacing the data.
        (Goal::Files, _) | (Goal::Latest | Goal::Snapshot, Some(Procedure::PutFilesBack)) => {
            return Ok(Choice::PutFilesBack);
        }
        (Goal::Latest, Some(Procedure::Recover)) => {
            let without = intent.without.clone();
            return Ok(Choice::Recover { without });
        }
        (Goal::Backup, _) | (_, Some(_)) => return use_backup(),
        (Goal::Snapshot, None) => {
            let has_lost_files = intent.without.is_empty()
                && Losses::of(inventory, RepairScope::default()).is_ok_and(|it| it.are_certain());
            return if has_lost_files {
                Ok(Choice::PutFilesBack)
            } else {
                use_backup()
            };
        }
        (Goal::Latest, None) => {}
    }
    let (hosts, repair) = (Hosts::of(inventory)?, least_loss(inventory)?);
    let is_rejected = inventory.etcd_rejection().is_some();
    // Members that keep this user out look as if they had no quorum.
    if let (Repair::Start(_), Some(view)) = (&repair, hosts.view) {
        ensure_user_is_accepted(view)?;
    }
    let id = match &repair {
        Repair::PutFilesBack => return Ok(Choice::PutFilesBack),
        Repair::Recover { without } => {
            let without = [&intent.without[..], without].concat();
            return Ok(Choice::Recover { without });
        }
        // The restore of the data refuses a cluster that serves, rejects etcdha, or can't be reached.
        Repair::Nothing | Repair::ReachHosts(_) | Repair::UseBackup => return use_backup(),
        Repair::Start(_) if is_rejected => return use_backup(),
        Repair::Replace(_) => RefusalId::ClusterLives,
        Repair::Start(_) | Repair::UseMovedData { .. } => RefusalId::NewerDataLeft,
        Repair::SetEmptyStartAside(_) => RefusalId::TwoClusters,
        Repair::RebuildFromDisks { .. } => RefusalId::DataDirOccupied,
    };
    Err(refusal(id, &repair, &hosts))
}

fn refusal(id: RefusalId, repair: &Repair, hosts: &Hosts<'_>) -> Refusal {
    let what = describe(repair).unwrap_or_default();
    let mut fix = advice(repair, hosts.spec);
    match repair {
        Repair::Replace(names) if hosts.has_separate_masters() && !hosts.is_any_master_set_up() => {
            fix = format!(
                "to rebuild the masters and keep etcd's data, add --without {}",
                listed(names, ",")
            );
        }
        Repair::RebuildFromDisks { .. } => {}
        _ => fix += "; to go back to the backup instead, add --replace-running",
    }
    Refusal::new(id, what, fix)
}

fn advice(repair: &Repair, spec: &ClusterSpec) -> String {
    repair
        .advice(spec)
        .map(|fix| fix.to_string())
        .unwrap_or_default()
}

/// Says what is left that the backup may lack, for the repairs that etcdha can't do by itself.
fn describe(repair: &Repair) -> Option<String> {
    Some(match repair {
        Repair::Replace(names) => format!("etcd has a quorum and all its writes, and has only lost the copy on {}", listed(names, ", ")),
        Repair::Start(_) => {
            "no quorum has answered, but a majority of the members have their data, which may be newer than the backup".to_owned()
        }
        Repair::UseMovedData { node, expected, found, .. } => format!(
            "{node} has data outside {}, in {found}, and that may be newer than the backup",
            expected.display()
        ),
        Repair::SetEmptyStartAside(name) => format!(
            "{name} holds a cluster of one member, and other hosts hold a larger one that may be newer than the backup"
        ),
        Repair::RebuildFromDisks { node, directory } => format!(
            "no host has the files to run a member, but {} on {node} has data that may be newer than the backup",
            directory.display()
        ),
        Repair::Nothing | Repair::PutFilesBack | Repair::Recover { .. } | Repair::ReachHosts(_) | Repair::UseBackup => return None,
    })
}

/// Checks for `recover` that no other repair keeps more than it would. A damaged disk may not be
/// readable here, and is no reason to refuse a recovery.
///
/// # Errors
/// A member's data is in a directory that the recovery would not read, or members that have lost only
/// files could not start.
pub fn ensure_recovery_loses_least(inventory: &Inventory) -> Result<(), Refusal> {
    let (Ok(hosts), Ok(repair)) = (Hosts::of(inventory), least_loss(inventory)) else {
        return Ok(());
    };
    let lacking = Vec::from_iter(hosts.holders().filter(|it| !it.can_be_restored()));
    let (id, what) = match (&repair, lacking.first()) {
        (Repair::PutFilesBack, Some(first)) => {
            let id = match first.left.start_files {
                StartFiles::Missing | StartFiles::Incomplete => RefusalId::EtcdManifestMissing,
                StartFiles::Present | StartFiles::SetAside => RefusalId::FileNotInPod,
            };
            let names = listed(&Vec::from_iter(lacking.iter().map(Member::name)), ", ");
            (
                id,
                format!(
                    "the data on {names} is there, but files are lost without which it can't be served"
                ),
            )
        }
        (Repair::UseMovedData { .. }, _) if hosts.holders().next().is_none() => (
            RefusalId::NothingLeft,
            describe(&repair).unwrap_or_default(),
        ),
        _ => return Ok(()),
    };
    Err(Refusal::new(id, what, advice(&repair, hosts.spec)))
}

/// Returns true if the backup has writes that a recovery up to this revision lacks.
pub fn is_backup_ahead(recovered: i64, backup: Option<&recover::Backup>) -> bool {
    backup.is_some_and(|backup| backup.revision > recovered)
}

/// Checks for `restore` that its recovery, which has reached this revision, keeps more than the backup.
///
/// # Errors
/// `nothing-left`, as if no disk had usable data.
pub fn ensure_disks_have_more(
    recovered: i64,
    backup: Option<&recover::Backup>,
) -> Result<(), Refusal> {
    match backup.filter(|_| is_backup_ahead(recovered, backup)) {
        None => Ok(()),
        Some(backup) => {
            let what = format!(
                "the disks end at revision {recovered}, and the backup at {}",
                backup.revision
            );
            Err(Refusal::new(RefusalId::NothingLeft, what, backup.advice()))
        }
    }
}

/// Refuses to continue an interrupted restore, which has `chosen` a moment, with another one.
///
/// # Errors
/// `unfinished-run`.
pub fn ensure_same_moment(chosen: Option<&str>, now_meant: Option<&str>) -> Result<(), Refusal> {
    let Some(chosen) = chosen.filter(|_| chosen != now_meant) else {
        return Ok(());
    };
    let what =
        format!("an interrupted restore has chosen {chosen}, and --at now means another moment");
    Err(Refusal::new(
        RefusalId::UnfinishedRun,
        what,
        advice!("finish it: {}", WorkflowRequest::Resume),
    ))
}
#[cfg(test)]
mod tests;
