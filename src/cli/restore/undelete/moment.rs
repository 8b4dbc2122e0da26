//! Chooses the snapshot and the revision from which `restore --only` takes the keys.
//!
//! etcd's own history comes first, because it has every write. The backups are read if it no longer has
//! the deletion.

use std::fs::File;

use etcdha_backup::source::Source;
use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::snapshot::objects::StorageKeys;
use etcdha_formats::snapshot::segments::At;
use etcdha_formats::snapshot::undelete::{History, PastDeletion, Selected, Selection};
use etcdha_formats::snapshot::{SnapshotError, current_revision, ends_with_own_digest};
use etcdha_model::{RefusalId, counted};
use etcdha_planner::commands::restore::undelete::refusals;
use etcdha_workflow::undelete::Kubernetes;

use crate::cli::error::CliError;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::snapshot::backups::Backups;
use crate::cli::snapshot::rescue::{self, Histories};
use crate::cli::snapshot::selection::{self, Purpose};
use crate::cli::snapshot::source::{OpenError, SourceArgs};

pub(super) struct Chosen {
    pub(super) source: Source,
    pub(super) revision: i64,
    /// It is `None` for etcd's own history.
    pub(super) backups: Option<Backups>,
}

pub(super) struct Search<'a> {
    pub(super) args: &'a SourceArgs,
    pub(super) selection: &'a Selection,
    pub(super) kubernetes: Option<&'a Kubernetes>,
    pub(super) skips_hash_check: bool,
    pub(super) session: &'a Session,
    pub(super) output: &'a Output,
}

/// Only a continuous backup knows the time of a revision.
fn needs_no_times(args: &SourceArgs) -> bool {
    matches!(args.moment.at(), None | Some(At::Revision(_)))
}

pub(super) fn searches_history(args: &SourceArgs) -> bool {
    !args.has_location() && needs_no_times(args)
}

/// Reads from a snapshot.
pub(super) fn read<'a, T>(
    source: &'a Source,
    read: impl FnOnce(&Image<&'a File>) -> Result<T, SnapshotError>,
) -> Result<T, CliError> {
    let image = Image::open(&*source.file).map_err(SnapshotError::from);
    image.and_then(|image| read(&image)).map_err(|error| {
        let failed = CliError::failed(format!("{} can't be read", source.location)).cause(&error);
        if error.is_damage() {
            failed.as_invalid_input(RefusalId::SnapshotDamaged)
        } else {
            failed
        }
    })
}

impl Search<'_> {
    pub(super) fn choose(&self, histories: &Histories) -> Result<Chosen, CliError> {
        if !searches_history(self.args) {
            return self.in_backups();
        }
        let (mut present, mut rescued) = (None, None);
        for location in histories.present.iter().chain(&histories.earlier) {
            let source = rescue::open(location, self.args, self.session, self.output)?;
            let history = self.history(&source)?;
            let is_present = histories.present.as_ref() == Some(location);
            if let Some(revision) = self.revision_in(&history)? {
                let chosen = Chosen {
                    source,
                    revision,
                    backups: None,
                };
                if is_present || !self.args.moment.is_empty() {
                    return Ok(chosen);
                }
                rescued = Some(chosen);
                break;
            }
            present = present.or(is_present.then_some(history));
        }
        // The same keys may have been deleted once more since an earlier run.
        match (self.in_backups(), rescued) {
            (Ok(backup), Some(rescued)) if backup.revision <= rescued.revision => Ok(rescued),
            (Ok(backup), _) => Ok(backup),
            (Err(error), Some(rescued))
                if has_no_backup(&error) || error.is_refusal(RefusalId::DeletionNotFound) =>
            {
                tracing::info!("the backups are not used: {}", error.one_line());
                Ok(rescued)
            }
            (Err(error), _) => Err(match present {
                Some(history) => self.not_in_history(&history, error),
                None => error,
            }),
        }
    }

    fn storage_keys(&self) -> StorageKeys {
        self.kubernetes
            .map_or_else(StorageKeys::default, |it| it.keys.clone())
    }

    fn history(&self, source: &Source) -> Result<History, CliError> {
        let keys = self.storage_keys();
        read(source, |image| History::read(image, self.selection, &keys))
    }

    /// Returns the revision that the operator has named, or else the one before the deletion.
    fn revision_in(&self, history: &History) -> Result<Option<i64>, CliError> {
        if let Some(At::Revision(revision)) = self.args.moment.at() {
            return Ok((history.oldest..=history.newest)
                .contains(&revision)
                .then_some(revision));
        }
        let Some(loss) = history.loss().map_err(|all| self.ambiguous(&all))? else {
            return Ok(None);
        };
        let mut note = format!(
            "The last deletion of {} took {}.",
            self.selection,
            describe(&loss)
        );
        if let Some(other) = history
            .deletions
            .iter()
            .rev()
            .skip(1)
            .find(|it| it.missing > 0)
        {
            note += &format!(" An earlier one took {}.", describe(other));
        }
        self.output.note(sanitize(&note));
        Ok(Some(loss.before))
    }

    fn in_backups(&self) -> Result<Chosen, CliError> {
        let backups = self.args.find(self.session)?;
        let is_one_file = !backups.is_directory && needs_no_times(self.args);
        let mut moment = self.args.moment.clone();
        if is_one_file {
            moment = Default::default();
        } else if moment.is_empty() {
            let namespace_exists = match (&self.selection.selected, self.kubernetes) {
                (Selected::Namespace(name), Some(api)) => block_on(api.has_namespace(name))??,
                _ => false,
            };
            let selector = self.selection.key_selector(namespace_exists);
            moment.before_delete = Some(selector.decrypting(self.storage_keys()));
        }
        let source = selection::open(&backups, &moment, Purpose::Restore, self.output);
        let source = source.map_err(OpenError::into_cli_error)?;
        self.ensure_intact(&source)?;
        let revision = if is_one_file {
            self.revision_of_file(&source)?
        } else {
            read(&source, current_revision)?
        };
        Ok(Chosen {
            source,
            revision,
            backups: Some(backups),
        })
    }

    /// A snapshot that has the keys is taken as it is. It may have been saved after the deletion, too.
    fn revision_of_file(&self, source: &Source) -> Result<i64, CliError> {
        let history = self.history(source)?;
        if self.args.moment.is_empty() && history.remaining > 0 && !history.ends_in_deletion {
            if let Some(last) = history.deletions.last().filter(|it| it.missing > 0) {
                self.output.note(format!(
                    "The snapshot is from after a deletion of {}. To bring those back too: --at {}",
                    counted(last.keys, "key"),
                    last.before
                ));
            }
            return Ok(history.newest);
        }
        match self.revision_in(&history)? {
            Some(revision) => Ok(revision),
            None if self.args.moment.is_empty() => Ok(history.newest),
            None => {
                let what = format!("--at: {} lacks that revision", source.location);
                let range = format!("{} to {}", history.oldest, history.newest);
                Err(CliError::usage(what).expected(range))
            }
        }
    }

    fn ensure_intact(&self, source: &Source) -> Result<(), CliError> {
        // A moment is built only from parts that were checked.
        let is_intact = self.skips_hash_check
            || source.moment.is_some()
            || read(source, |image| Ok(ends_with_own_digest(image)?))?;
        if is_intact {
            return Ok(());
        }
        Err(CliError::refusal(refusals::wrong_digest(&source.location)))
    }

    fn ambiguous(&self, deletions: &[PastDeletion]) -> CliError {
        CliError::refusal(refusals::ambiguous(self.selection, deletions))
    }

    fn not_in_history(&self, history: &History, of_backups: CliError) -> CliError {
        let (selection, oldest) = (self.selection, history.oldest);
        let what = match self.args.moment.at() {
            Some(_) => format!("etcd has only the revisions {oldest} to {}", history.newest),
            None if history.is_last_cut_off => {
                format!("etcd has compacted the beginning of the deletion of {selection}")
            }
            None => {
                format!("etcd's history, from revision {oldest} on, has no deletion of {selection}")
            }
        };
        let mut error = if has_no_backup(&of_backups) {
            CliError::refusal(refusals::no_backup(what)).detail(of_backups.reason().to_owned())
        } else {
            of_backups.detail(what)
        };
        if history.is_last_cut_off {
            error = error.fix(format!("for what was left then: --at {oldest}"));
        } else if let Some(revision) = history.before_last_edit {
            error = error.fix(format!(
                "to take back the last edit: --at {revision} --replace"
            ));
        }
        error
    }
}

fn has_no_backup(error: &CliError) -> bool {
    error.exit_code() == ExitCode::Usage
}

fn describe(deletion: &PastDeletion) -> String {
    format!(
        "{} after revision {}",
        counted(deletion.keys, "key"),
        deletion.before
    )
}
