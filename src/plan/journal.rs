//! The receipt of a run while it grows.
//!
//! Invariant: its room is made sure of before the first step, for the longest text it can become: a disk
//! that fills meanwhile never leaves a cluster between two states for want of a record.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};

use jiff::Timestamp;

use super::receipt::{RECEIPT_MODE, Receipt, ReceiptError, StepState};
use super::step::Step;
use crate::sys::reserved::ReservedFile;
use crate::sys::{at_once, far, files};

/// What the record of a step can grow by: two times, an outcome, and an error of [`LONGEST_ERROR`].
const STEP_BYTES: usize = 2048;

/// What the record of a file can grow by, besides its path and that of a copy.
const FILE_BYTES: usize = 512;

/// Longest error that is kept; what stood behind it was shown.
const LONGEST_ERROR: usize = 1000;

/// A receipt and its file.
pub(super) struct Journal {
    pub(super) receipt: Receipt,
    pub(super) path: PathBuf,
    room: Option<ReservedFile>,
    /// Directories of hosts that have a copy, for whoever works from another machine.
    copies: Vec<PathBuf>,
    /// Why the file does not say what has happened.
    pub(super) unwritten: Option<ReceiptError>,
}

impl Journal {
    /// Writes the first version, with room for all that follow.
    pub(super) fn begin(
        receipt: Receipt,
        receipts: &Path,
        copies: Vec<PathBuf>,
    ) -> Result<Self, ReceiptError> {
        files::ensure_dir(receipts, 0o700)?;
        let path = receipts.join(receipt.file_name());
        let text = receipt.encode(&path)?;
        let size = text.len() + growth(&receipt.plan.steps, receipts);
        let room = ReservedFile::create(&path, &text, size, RECEIPT_MODE)?;
        Ok(Self {
            receipt,
            path,
            room: Some(room),
            copies,
            unwritten: None,
        })
    }

    /// Goes on with the receipt of an earlier run.
    pub(super) fn reopen(receipt: Receipt, path: PathBuf, copies: Vec<PathBuf>) -> Self {
        Self {
            receipt,
            path,
            room: None,
            copies,
            unwritten: None,
        }
    }

    /// Writes down where a step stands.
    pub(super) fn mark(&mut self, index: usize, state: StepState) -> Result<(), ReceiptError> {
        self.mark_all(index..index + 1, state)
    }

    /// The same for steps that run at once.
    pub(super) fn mark_all(
        &mut self,
        indices: Range<usize>,
        state: StepState,
    ) -> Result<(), ReceiptError> {
        let now = Timestamp::now();
        for record in &mut self.receipt.steps[indices] {
            record.state = state;
            match state {
                StepState::Started => record.started_at = Some(now),
                _ => record.finished_at = Some(now),
            }
        }
        // What follows one that is done says so, too.
        if state != StepState::Done {
            self.copy();
        }
        self.store()
    }

    /// The same on the way back, which a record that can't be written never stops.
    pub(super) fn note(&mut self, index: usize, state: StepState) {
        self.unwritten = self.mark(index, state).err();
    }

    /// Writes down that a step could not be taken back, or that nobody knows whether it has to be.
    pub(super) fn stays(&mut self, index: usize, state: StepState, why: &str) {
        self.set_error(index, format!("undo: {why}"));
        self.receipt.steps[index].state = state;
        self.copy();
        self.unwritten = self.store().err();
    }

    /// Keeps why a step failed, or why it could not be taken back.
    pub(super) fn set_error(&mut self, index: usize, mut text: String) {
        if text.len() > LONGEST_ERROR {
            let end = (0..=LONGEST_ERROR)
                .rev()
                .find(|&end| text.is_char_boundary(end));
            text.truncate(end.unwrap_or(0));
            text.push('…');
        }
        self.receipt.steps[index].error = Some(text);
    }

    /// Writes down how it ended.
    pub(super) fn end(&mut self, result: &str) {
        self.receipt.result = Some(result.to_owned());
        self.copy();
        self.unwritten = self.store().err();
        let Some(room) = self.room.take() else { return };
        room.release();
        if self.unwritten.is_none() {
            // Without the blanks of its room; with them it says the same.
            let _ = self.receipt.store(&self.path);
        }
    }

    /// Gives the hosts the text that is about to be written here. One that can't take it is not asked again: the run does not
    /// depend on it.
    fn copy(&mut self) {
        self.receipt.revision += 1;
        let (name, text) = (self.receipt.file_name(), self.receipt.encode(&self.path));
        let Ok(text) = text else { return };
        let write = |place: &PathBuf| {
            files::ensure_dir(place, 0o700)?;
            files::write_atomic(&place.join(&name), &text, RECEIPT_MODE)
        };
        let copies = std::mem::take(&mut self.copies);
        for written in at_once(copies, |place| write(&place).map(|()| place)) {
            match written {
                Ok(place) => self.copies.push(place),
                // That a host is out of reach was said when the run began, or is said by the step that needs it.
                Err(error) if error.source.kind() == ErrorKind::NotConnected => {}
                Err(error) => {
                    let host = far::host_of(&error.path).map(|(host, _)| host.name().to_string());
                    let host = host.unwrap_or_default();
                    tracing::warn!("{host} has no copy of the receipt: {}", error.source);
                }
            }
        }
    }

    fn store(&mut self) -> Result<(), ReceiptError> {
        let text = self.receipt.encode(&self.path)?;
        if let Some(mut room) = self.room.take() {
            if room.write(&text).is_ok() {
                self.room = Some(room);
                return Ok(());
            }
            // A file system that can't exchange names: the text is written as any other from now on.
            room.release();
        }
        Ok(files::write_atomic(&self.path, &text, RECEIPT_MODE)?)
    }
}

/// Bytes by which the receipt of these steps can grow.
fn growth(steps: &[Step], receipts: &Path) -> usize {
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

    use super::*;
    use crate::plan::order::Order;
    use crate::plan::step::{CreatedFile, KeptFile, Outcome, Plan, ReplacedFile};
    use crate::plan::steps::{Action, LeafIssue, MakeLeaves};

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
            key_algorithm: crate::model::KeyAlgorithm::EcdsaP256,
            order: Order::default(),
        }
    }

    /// A plan with the step whose record grows most.
    fn receipt() -> Receipt {
        let steps = vec![Step {
            on: "all".into(),
            action: Action::MakeLeaves(MakeLeaves {
                leaves: (0..LEAVES).map(leaf).collect(),
            }),
            voters: None,
        }];
        let plan = Plan {
            command: "certs renew".into(),
            hosts_at_once: false,
            headline: String::new(),
            steps,
            checked: vec![],
            notes: vec![],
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
                before: KeptFile {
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
    fn there_is_room_for_the_longest_record_and_nobody_else_reads_it() {
        let dir = tempfile::tempdir().unwrap();
        let receipts = dir.path().join("receipts");
        let mut journal = Journal::begin(receipt(), &receipts, Vec::new()).unwrap();
        let room = || fs::metadata(receipts.join(receipt().file_name())).unwrap();
        let size = room().len();
        journal.mark(0, StepState::Started).unwrap();
        assert_eq!(room().mode() & 0o777, 0o600);
        journal.receipt.steps[0].outcome = outcome(&dir.path().join("backups"));
        journal.set_error(0, format!("x{}", "é".repeat(10_000)));
        journal.mark(0, StepState::Failed).unwrap();
        // Were it written as any other file, it would need new room.
        assert!(journal.room.is_some());
        assert_eq!((room().len(), room().mode() & 0o777), (size, 0o600));
        let found = Receipt::load(&journal.path).unwrap();
        assert_eq!(found, journal.receipt);
        assert!(found.steps[0].error.as_ref().unwrap().ends_with("é…"));
        journal.end("failed, undone");
        assert!(room().len() < size && journal.unwritten.is_none());
    }

    #[test]
    fn a_record_that_outgrows_its_room_is_written_all_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let mut journal = Journal::begin(receipt(), dir.path(), Vec::new()).unwrap();
        journal.receipt.arguments = vec!["x".repeat(1 << 20)];
        journal.mark(0, StepState::Done).unwrap();
        assert_eq!(Receipt::load(&journal.path).unwrap(), journal.receipt);
    }
}
