//! Saves a snapshot of the best history that etcd can start from, and says how complete it is.

use std::path::PathBuf;
use std::time::Duration;

use etcdha_backup::save::{SaveRequest, Saved};
use etcdha_clients::etcd::ClusterAccess;
use etcdha_inventory::recovering::RecoveryObservation;
use etcdha_model::request::SnapshotRequest;
use etcdha_model::shell_word;
use etcdha_planner::commands::recover::guards::nothing_left;
use etcdha_planner::commands::recover::history::{History, histories};
use etcdha_planner::commands::recover::{Backup, PastEvents, Rescued, log_positions, verdict};
use etcdha_planner::commands::restore::choice::is_backup_ahead;
use jiff::Timestamp;

use super::backups::BackupPlaces;
use super::boot::{BootError, boot};
use super::disk::DiskCopies;
use super::program::choose_program;
use crate::snapshot::drill::EtcdProgram;
use crate::snapshot::files::FileSources;
use crate::{Cluster, Refusal};

/// What a snapshot is built from, and how.
pub struct Rescue<'a> {
    /// The cluster file.
    pub spec: &'a Cluster,
    /// The members' hosts.
    pub observation: &'a RecoveryObservation,
    /// The copies of their data.
    pub copies: &'a DiskCopies,
    /// What the receipts know.
    pub past: PastEvents,
    /// The newest backup.
    pub backup: Option<&'a Backup>,
    /// Where backups were searched for.
    pub backups: &'a BackupPlaces,
    /// The etcd that the operator has named.
    pub program: Option<&'a EtcdProgram>,
    /// Where the snapshot goes.
    pub file: PathBuf,
    /// How long a replay may take.
    pub wait: Duration,
}

/// The parts of a rescue that report to the operator.
pub trait RescueEvents {
    /// The caller's error.
    type Error: From<Refusal> + From<BootError>;

    /// Says something.
    fn note(&self, text: &str);
    /// Warns of something.
    fn warn(&self, text: &str);
    /// A replay begins. The result is called if it succeeds.
    fn replaying(&self) -> impl FnOnce();
    /// Formats the time since the last write.
    fn format_age(&self, age: Duration) -> String;
    /// Saves a snapshot.
    fn save(
        &self,
        request: &SaveRequest,
        access: &ClusterAccess,
    ) -> impl Future<Output = Result<Saved, Self::Error>>;
}

impl Rescue<'_> {
    /// Tries the histories from the best to the worst.
    ///
    /// # Errors
    /// There is no suitable etcd, it starts from no history, or the snapshot can't be saved.
    pub async fn run<E: RescueEvents>(&self, events: &E) -> Result<(Rescued, Saved), E::Error> {
        let histories = histories(&self.copies.disks);
        if histories.is_empty() {
            return Err(nothing_left(&[], self.backup).into());
        }
        let path = std::env::var_os("PATH");
        let (program, host) = choose_program(
            self.program,
            path.as_deref(),
            self.spec,
            self.observation,
            self.copies,
        )?;
        let origin = host.map_or_else(|| shell_word(&program.path), |host| host.to_string());
        events.note(&format!("Using etcd {} from {origin}.", program.version));
        let mut failures = Vec::new();
        for history in &histories {
            let (replayed, described) = (events.replaying(), history.describe());
            let copy = match boot(history, self.copies, &program, self.wait).await {
                Ok(copy) => copy,
                Err(error) if error.may_be_caused_by_data() => {
                    drop(replayed);
                    let cause = std::error::Error::source(&error);
                    let why = cause.map_or(error.to_string(), ToString::to_string);
                    events.warn(&format!("etcd does not start from {described}: {why}"));
                    failures.push(format!("{described}: {why}"));
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            replayed();
            let request = SaveRequest {
                endpoint: Some(copy.endpoint().clone()),
                ..SaveRequest::plain(
                    self.file.clone(),
                    &self.spec.name,
                    FileSources::default().reader(),
                )
            };
            let saved = events.save(&request, copy.access()).await?;
            events.note(&format!("The snapshot is made of {described}."));
            return Ok((self.assess(history, &saved, events), saved));
        }
        Err(nothing_left(&failures, self.backup).into())
    }

    fn assess(&self, history: &History<'_>, saved: &Saved, events: &impl RescueEvents) -> Rescued {
        let revision = saved.record.revision;
        let mut verdict = verdict(history, &self.copies.disks, &self.past);
        if is_backup_ahead(revision, self.backup) {
            verdict.doubt("a backup has later ones");
        }
        let mut notes = vec![verdict.sentence(revision)];
        if verdict.is_complete() {
            events.note(&notes[0]);
        } else if verdict.has_all_v3_writes() {
            events.warn(&notes[0]);
        } else {
            notes.extend(history.modified().map(|modified| {
                let age = Timestamp::now().duration_since(modified);
                let age = events.format_age(age.try_into().unwrap_or_default());
                format!("Its last write is from {modified:.0} ({age} ago) or earlier.")
            }));
            notes.push(self.compare_with_backup(revision));
            notes.iter().for_each(|note| events.warn(note));
        }
        Rescued {
            // If the target is a directory, the snapshot got a generated name.
            file: saved.location.path().unwrap_or(&self.file).to_owned(),
            sha256: None,
            is_complete: verdict.is_complete(),
            checked: log_positions(self.observation),
            notes,
        }
    }

    fn compare_with_backup(&self, revision: i64) -> String {
        match self.backup {
            Some(backup) if backup.revision > revision => format!(
                "The backup {} is newer than revision {revision}. To restore it instead: {}",
                backup.describe(),
                backup.advice()
            ),
            Some(backup) => format!(
                "The newest backup, {}, has nothing more.",
                backup.describe()
            ),
            None => format!(
                "No backup was found in {}. One with a revision above {revision} is better: {} \
                 shows revisions.",
                self.backups.describe(),
                SnapshotRequest::List(None)
            ),
        }
    }
}
