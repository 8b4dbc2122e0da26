//! Says whether a backup would survive the loss of all hosts, for `list`, `verify` and `drill`.
//!
//! Invariant: the verdict changes an exit code only if files that were saved are damaged. A cluster
//! file or a host that can't be read leaves something unchecked, and is no error.

use std::collections::BTreeMap;

use etcdha_backup::source::Source;
use etcdha_backup::store::{State, StoredSnapshot};
use etcdha_formats::snapshot::saved_files::RecordedFiles;
use etcdha_formats::snapshot::{RecordedCluster, SnapshotRecord};
use etcdha_inventory::backup_files::check_pairs;
use etcdha_model::{ClusterSpec, SnapshotLocation};
use etcdha_workflow::snapshot::files::{FileSources, Survival, survival, trust_in_use};

use super::backups::Backups;
use super::source::open_files;
use crate::cli::cluster_source;
use crate::cli::error::CliError;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Page, Style};
use crate::cli::session::Session;

/// The verdict on one backup.
pub(super) struct Verdict {
    survival: Survival,
    /// True if it has files for a rebuild, so that somebody relies on them.
    has_files: bool,
    /// True if those files are gone, were changed, or have a key that can't be used.
    pub(super) is_damaged: bool,
}

impl Verdict {
    /// Judges a snapshot by its record alone.
    pub(super) fn of_listed(stored: &StoredSnapshot, backups: &Backups, session: &Session) -> Self {
        let record = stored.record.as_ref();
        let files = record.and_then(|record| record.files.as_ref());
        let mut verdict = Self::new(&stored.location, record, files, backups, session);
        if matches!(stored.state, State::Damaged(_)) {
            verdict
                .survival
                .problems
                .insert(0, "it is damaged".to_owned());
        }
        verdict
    }

    /// Also decrypts the files beside the snapshot, and checks their keys.
    ///
    /// # Errors
    /// It was interrupted.
    pub(super) fn of_opened(
        source: &Source,
        backups: &Backups,
        session: &Session,
    ) -> Result<Self, CliError> {
        let record = source.record.as_deref();
        let mut files = record.and_then(|record| record.files.clone());
        // Without its record, an encrypted snapshot may still have files.
        let may_have_files = files.is_some() || (record.is_none() && !source.layers.is_empty());
        let mut checked = Survival::default();
        let open = || open_files(backups, source);
        match may_have_files.then(open).transpose().map(Option::flatten) {
            Ok(Some(opened)) => {
                checked = check_pairs(&opened);
                files.get_or_insert_with(|| opened.saved.recorded(&[]));
            }
            Ok(None) => {}
            Err(failed) if failed.error.exit_code() == ExitCode::Interrupted => {
                return Err(failed.error);
            }
            Err(failed) if failed.is_damage => checked.problems.push(failed.error.one_line()),
            Err(failed) => {
                let why = failed.error.one_line();
                checked.unchecked.push(format!("its files ({why})"));
            }
        }
        let mut verdict = Self::new(&source.location, record, files.as_ref(), backups, session);
        verdict.is_damaged = verdict.has_files && !checked.problems.is_empty();
        verdict.survival.problems.extend(checked.problems);
        verdict.survival.unchecked.extend(checked.unchecked);
        Ok(verdict)
    }

    fn new(
        location: &SnapshotLocation,
        record: Option<&SnapshotRecord>,
        files: Option<&RecordedFiles>,
        backups: &Backups,
        session: &Session,
    ) -> Self {
        let cluster = record.map(|record| &record.cluster);
        let is_elsewhere = cluster.and_then(|it| backups.is_elsewhere(location, it));
        let is_comparable = files.is_some_and(|files| !files.trust.is_empty());
        let trust = cluster
            .filter(|_| is_comparable)
            .and_then(|it| trust_of(it, session));
        Self {
            survival: survival(files, is_elsewhere, &trust.unwrap_or_default()),
            has_files: files.is_some(),
            is_damaged: false,
        }
    }

    pub(super) fn document(&self) -> v1::TotalLoss {
        v1::TotalLoss {
            survives: self.survival.problems.is_empty(),
            problems: self.survival.problems.clone(),
            unchecked: self.survival.unchecked.clone(),
        }
    }

    /// Prints the verdict. `subject` begins its sentence.
    pub(super) fn print(&self, page: &mut Page, subject: &str) {
        let Survival {
            problems,
            unchecked,
        } = &self.survival;
        if !problems.is_empty() {
            let label = if self.has_files {
                Style::Warn.paint("warning:")
            } else {
                "note:".to_owned()
            };
            let why = problems.join("; ");
            let text = format!("{subject} would not survive the loss of all hosts: {why}.");
            page.remark(&label, &text);
            return;
        }
        page.line(format!("{subject} would survive the loss of all hosts."));
        if !unchecked.is_empty() {
            let text = format!("Not checked: {}.", unchecked.join("; "));
            page.remark("note:", &text);
        }
    }
}

/// Reads the signers and revocation lists from the hosts of the cluster file, if that is the file
/// of this cluster.
fn trust_of(cluster: &RecordedCluster, session: &Session) -> Option<BTreeMap<String, String>> {
    let file = cluster_source::read(session).ok()??;
    let spec = Some(file.checked.spec).filter(|spec| declares(spec, cluster))?;
    Some(trust_in_use(&FileSources {
        cluster: Some((cluster_source::connect(spec, session), file.path)),
        carried: None,
    }))
}

fn declares(spec: &ClusterSpec, cluster: &RecordedCluster) -> bool {
    if let Some(name) = &cluster.name {
        return *name == spec.name;
    }
    let mut recorded = cluster.members.iter().flat_map(|member| &member.peer_urls);
    recorded.any(|url| {
        spec.etcd_members()
            .any(|it| spec.peer_url(it).to_string() == *url)
    })
}
