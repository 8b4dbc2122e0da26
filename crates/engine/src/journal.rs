//! Maintains the receipt of a run in progress.
//!
//! Invariant: space for the receipt's largest possible size is reserved before the first step. So a
//! disk that fills up during the run never leaves a cluster between two states because the receipt
//! can't be written.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};

use etcdha_host::reserved::ReservedFile;
use etcdha_host::{HostPath, files, versions};
use etcdha_model::without_private_keys;
use etcdha_steps::{Receipt, RunResult, Step, StepRecord, StepState};
use jiff::Timestamp;

use super::receipt_file::{RECEIPT_MODE, ReceiptError};
use crate::receipt_file::encode;
use crate::store_receipt;

/// Most bytes by which a step's record grows: two timestamps, an outcome, and an error of
/// [`LONGEST_ERROR`].
const STEP_BYTES: usize = 2048;

/// Most bytes that the record of a file adds, besides its path and that of its backup.
const FILE_BYTES: usize = 512;

/// Errors are truncated to this length; the full text has been printed.
const LONGEST_ERROR: usize = 1000;

/// A receipt and its file.
pub struct Journal {
    /// The index of the first step of the next phase.
    next_phase: usize,
    pub(super) receipt: Receipt,
    pub(super) path: PathBuf,
    reserved: Option<ReservedFile>,
    /// Directories on hosts that get a copy, for operators who work from another machine.
    copies: Vec<HostPath>,
    /// The version that they got last.
    copied: Vec<u8>,
    /// Why the file is out of date, if it is.
    pub(super) write_error: Option<ReceiptError>,
}

impl Journal {
    /// Writes the first version, and reserves space for all later ones.
    ///
    /// # Errors
    /// The receipt can't be written.
    pub fn begin(
        receipt: Receipt,
        receipts: &Path,
        copies: Vec<HostPath>,
    ) -> Result<Self, ReceiptError> {
        files::ensure_dir(receipts, 0o700)?;
        let path = receipts.join(receipt.file_name());
        let text = encode(&receipt, &path)?;
        let size = text.len() + max_growth(&receipt.plan.steps, receipts);
        let reserved = ReservedFile::create(&path, &text, size, RECEIPT_MODE)?;
        Ok(Self {
            receipt,
            path,
            reserved: Some(reserved),
            copies,
            copied: Vec::new(),
            write_error: None,
            next_phase: 0,
        })
    }

    /// Continues the receipt of an earlier run.
    pub fn reopen(receipt: Receipt, path: PathBuf, copies: Vec<HostPath>) -> Self {
        Self {
            receipt,
            path,
            reserved: None,
            copies,
            copied: Vec::new(),
            write_error: None,
            next_phase: 0,
        }
    }

    /// Where the receipt is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Replaces the steps that have not been reached with those of the next phase and of later
    /// ones. Returns the indices of the next phase's.
    pub(super) fn begin_phase(&mut self, steps: Vec<Step>, later: Vec<Step>) -> Range<usize> {
        let phase = self.next_phase..self.next_phase + steps.len();
        let receipt = &mut self.receipt;
        receipt
            .plan
            .steps
            .splice(phase.start.., steps.into_iter().chain(later));
        receipt
            .steps
            .resize(receipt.plan.steps.len(), StepRecord::default());
        receipt.phases.extend([phase.start, phase.end]);
        receipt
            .phases
            .retain(|start| (1..receipt.steps.len()).contains(start));
        receipt.phases.dedup();
        self.next_phase = phase.end;
        phase
    }

    /// Records a step's state.
    pub(super) fn mark(&mut self, index: usize, state: StepState) -> Result<(), ReceiptError> {
        self.mark_all(&[index], state)
    }

    /// Records the state of steps that run in parallel.
    pub(super) fn mark_all(
        &mut self,
        indices: &[usize],
        state: StepState,
    ) -> Result<(), ReceiptError> {
        let now = Timestamp::now();
        for &index in indices {
            let record = &mut self.receipt.steps[index];
            record.state = state;
            match state {
                StepState::Started => record.started_at = Some(now),
                _ => record.finished_at = Some(now),
            }
        }
        // Skip the copy for `Done`: the next update carries that state, too.
        if state != StepState::Done {
            self.copy_to_hosts();
        }
        self.store()
    }

    /// Records a step's state during a rollback, which a write error must never stop.
    pub(super) fn mark_best_effort(&mut self, index: usize, state: StepState) {
        self.write_error = self.mark(index, state).err();
    }

    /// Records that a step could not be undone, or that it is unknown whether it took effect.
    pub(super) fn mark_undo_failed(&mut self, index: usize, state: StepState, why: &str) {
        self.set_error(index, format!("undo: {why}"));
        self.receipt.steps[index].state = state;
        self.copy_to_hosts();
        self.write_error = self.store().err();
    }

    /// Stores why a step failed, or why it could not be undone.
    pub(super) fn set_error(&mut self, index: usize, text: impl AsRef<str>) {
        let mut text = without_private_keys(text.as_ref()).into_owned();
        if text.len() > LONGEST_ERROR {
            let end = (0..=LONGEST_ERROR)
                .rev()
                .find(|&end| text.is_char_boundary(end));
            text.truncate(end.unwrap_or(0));
            text.push('…');
        }
        self.receipt.steps[index].error = Some(text);
    }

    /// Records the run's result. Returns why the file does not say so, if it doesn't.
    pub fn end(&mut self, result: RunResult) -> Option<&ReceiptError> {
        self.receipt.result = Some(result);
        self.copy_to_hosts();
        self.write_error = self.store().err();
        if let Some(reserved) = self.reserved.take() {
            reserved.release();
            if self.write_error.is_none() {
                // Rewrite it without the padding. If that fails, the padded file says the same.
                let _ = store_receipt(&self.receipt, &self.path);
            }
        }
        self.write_error.as_ref()
    }

    /// Copies the version that is about to be written here to the hosts. A host that fails is
    /// skipped from then on: the run does not depend on it.
    fn copy_to_hosts(&mut self) {
        self.receipt.revision += 1;
        if self.copies.is_empty() {
            return;
        }
        let (name, text) = (self.receipt.file_name(), encode(&self.receipt, &self.path));
        let Ok(text) = text else { return };
        let places = std::mem::take(&mut self.copies);
        let paths = Vec::from_iter(places.iter().map(|place| place.join(&name)));
        let results = versions::replace_all(&paths, &self.copied, &text);
        self.copied = text;
        for (place, written) in places.into_iter().zip(results) {
            match written {
                Ok(()) => self.copies.push(place),
                // An unreachable host was reported when the run began, or will be by the step that
                // needs it.
                Err(error) if error.source.kind() == ErrorKind::NotConnected => {}
                Err(error) => tracing::warn!("no copy of the receipt: {error}: {}", error.source),
            }
        }
    }

    fn store(&mut self) -> Result<(), ReceiptError> {
        let text = encode(&self.receipt, &self.path)?;
        if let Some(mut reserved) = self.reserved.take() {
            if reserved.write(&text).is_ok() {
                self.reserved = Some(reserved);
                return Ok(());
            }
            // The file system can't exchange names: fall back to ordinary atomic writes.
            reserved.release();
        }
        Ok(files::write_atomic(&self.path, &text, RECEIPT_MODE)?)
    }
}

/// Bytes by which the receipt of these steps can grow.
fn max_growth(steps: &[Step], receipts: &Path) -> usize {
    let copy = receipts.as_os_str().len();
    let file = |path: &Path| FILE_BYTES + 2 * path.as_os_str().len() + copy;
    let files = |step: &Step| -> usize {
        let written = step.action.written().into_iter();
        written.map(file).sum()
    };
    steps.iter().map(|step| STEP_BYTES + files(step)).sum()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    use etcdha_steps::{
        Action, CreatedFile, FileBackup, LeafIssue, MakeLeaves, Outcome, Plan, ReplacedFile,
        Transient,
    };

    use super::*;
    use crate::load_receipt;

    const LEAVES: usize = 30;

    fn leaf(number: usize) -> LeafIssue {
        let place = format!("/etc/kubernetes/pki/a-directory-of-a-long-name/{number}");
        LeafIssue {
            on: "a-node-of-a-long-name.example.com".into(),
            node: "m1".into(),
            kind: "server".into(),
            cert_path: format!("{place}.crt").into(),
            key_path: format!("{place}.key").into(),
            replace: true,
            keeps_key: false,
            expect: None,
            subject: String::new(),
            names: vec![],
            profile: String::new(),
            key_algorithm: etcdha_model::KeyAlgorithm::EcdsaP256,
            order: Transient::default(),
        }
    }

    /// A plan with the step whose record grows most.
    fn receipt() -> Receipt {
        let steps = vec![Step::new(
            etcdha_steps::Target::Cluster,
            Action::MakeLeaves(MakeLeaves {
                leaves: (0..LEAVES).map(leaf).collect(),
            }),
        )];
        let plan = Plan {
            command: "certs renew".into(),
            headline: String::new(),
            steps,
            checked: vec![],
            notes: vec![],
            ..Plan::default()
        };
        Receipt::new(plan, vec![], "/".into(), Timestamp::UNIX_EPOCH)
    }

    /// Every pair was replaced, keys as well.
    fn outcome(backups: &Path) -> Outcome {
        let copy = |path: &Path| {
            let name = path.file_name().unwrap().display().to_string();
            backups.join(format!("{name}.{}", "0".repeat(16)))
        };
        let replaced = (0..LEAVES).map(leaf).flat_map(|leaf| {
            [leaf.cert_path, leaf.key_path].map(|path| ReplacedFile {
                on: leaf.on.clone(),
                before: FileBackup {
                    backup: copy(&path),
                    mode: 0o640,
                    uid: u32::MAX,
                    gid: u32::MAX,
                },
                path,
                sha256: "0".repeat(64),
            })
        });
        Outcome::Files {
            created: vec![CreatedFile {
                on: "m1".into(),
                path: "/x".into(),
                sha256: "0".repeat(64),
            }],
            replaced: replaced.collect(),
            notes: vec![],
        }
    }

    #[test]
    fn the_largest_receipt_fits_the_reserved_space_and_is_private() {
        let dir = tempfile::tempdir().unwrap();
        let receipts = dir.path().join("receipts");
        let mut journal = Journal::begin(receipt(), &receipts, Vec::new()).unwrap();
        let reserved = || fs::metadata(receipts.join(receipt().file_name())).unwrap();
        let size = reserved().len();
        journal.mark(0, StepState::Started).unwrap();
        assert_eq!(reserved().mode() & 0o777, 0o600);
        journal.receipt.steps[0].outcome = outcome(&dir.path().join("backups"));
        journal.set_error(0, format!("x{}", "é".repeat(10_000)));
        journal.mark(0, StepState::Failed).unwrap();
        // An ordinary atomic write would need new space.
        assert!(journal.reserved.is_some());
        assert_eq!((reserved().len(), reserved().mode() & 0o777), (size, 0o600));
        let found = load_receipt(&journal.path).unwrap();
        assert_eq!(found, journal.receipt);
        assert!(found.steps[0].error.as_ref().unwrap().ends_with("é…"));
        journal.end(RunResult::FailedUndone);
        assert!(reserved().len() < size && journal.write_error.is_none());
    }

    #[test]
    fn a_receipt_that_outgrows_its_reserved_space_is_still_written() {
        let dir = tempfile::tempdir().unwrap();
        let mut journal = Journal::begin(receipt(), dir.path(), Vec::new()).unwrap();
        journal.receipt.arguments = vec!["x".repeat(1 << 20)];
        journal.mark(0, StepState::Done).unwrap();
        assert_eq!(load_receipt(&journal.path).unwrap(), journal.receipt);
    }
}
