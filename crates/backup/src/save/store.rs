//! Compresses and encrypts a verified snapshot, and writes it with its record to a directory or an
//! object store.
//!
//! Invariant: the record is written last, so a snapshot that has one is complete. A failed write
//! leaves nothing behind.

use std::error::Error;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use etcdha_clients::s3::{S3Access, S3Client};
use etcdha_formats::snapshot::packing::{PackSummary, pack};
use etcdha_formats::snapshot::saved_files::FILES_SUFFIX;
use etcdha_formats::snapshot::{Received, SnapshotRecord, record_path};
use etcdha_host::files::{self, FileError};
use etcdha_host::staged::{Spool, StagedFile};
use etcdha_model::{ObjectLocation, SnapshotLocation};

use super::fetch::{MODE, SpoolAt, Transfer};
use super::name::{free_key, free_path};
use super::reserve::Reserve;
use super::run::{SaveError, SaveEvents, run_blocking};
use super::target::SavePlan;

/// Permission bits of a record: it names members and addresses.
const RECORD_MODE: u32 = 0o600;

/// Permission bits of a directory that is made for snapshots.
const DIRECTORY_MODE: u32 = 0o700;

/// The size of the write buffer.
const BUFFER_SIZE: usize = 1 << 20;

/// The interval between progress events during compression and encryption.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// A snapshot file in the form in which it will be stored.
pub(super) struct EncodedFile {
    pub(super) spool: Spool,
    pub(super) bytes: u64,
    pub(super) sha256: [u8; 32],
}

/// Compresses and encrypts the snapshot as requested; otherwise returns it unchanged.
///
/// # Errors
/// The local disk fails.
pub(super) async fn encode(
    plan: &SavePlan,
    spool: Spool,
    received: &Received,
    events: &dyn SaveEvents,
) -> Result<EncodedFile, SaveError> {
    let size = received.image_bytes + received.digest.len() as u64;
    if plan.encoding.is_plain() {
        return Ok(EncodedFile {
            spool,
            bytes: size,
            sha256: received.file_digest,
        });
    }
    events.encoding();
    let at = match &plan.location {
        SnapshotLocation::Path(path) => SpoolAt::Beside(path.clone()),
        SnapshotLocation::Object(_) => plan.spool.clone(),
    };
    let to = at.begin()?;
    let (into, plain) = (to.handle()?, spool.handle()?);
    let encoding = plan.encoding.clone();
    let cancel_guard = CancelOnDrop::default();
    let (cancelled, done) = (cancel_guard.0.clone(), Arc::new(AtomicU64::new(0)));
    let position = done.clone();
    let working = run_blocking(move || {
        let from = PositionalReader {
            file: &plain,
            done: &done,
        };
        let into = BufWriter::with_capacity(BUFFER_SIZE, &into);
        let keep_going = || !cancelled.load(Ordering::Relaxed);
        pack(from, size, into, &encoding, keep_going)
    });
    tokio::pin!(working);
    let encoded: PackSummary = loop {
        tokio::select! {
            encoded = &mut working => break encoded.map_err(|source| FileError {
                action: "pack the snapshot into",
                path: at.path().to_owned(),
                source,
            })?,
            () = tokio::time::sleep(PROGRESS_INTERVAL) => events.transferred(Transfer {
                received: position.load(Ordering::Relaxed),
                total: size,
            }),
        }
    };
    to.sync()?;
    Ok(EncodedFile {
        spool: to,
        bytes: encoded.bytes,
        sha256: encoded.sha256,
    })
}

/// Signals a worker thread to stop when the future that waits for it is dropped.
#[derive(Default)]
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Reads a file from the start, without moving the position that its handles share.
struct PositionalReader<'a> {
    file: &'a File,
    done: &'a AtomicU64,
}

impl io::Read for PositionalReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let at = self.done.load(Ordering::Relaxed);
        let count = self.file.read_at(into, at)?;
        self.done.store(at + count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

/// Writes a finished snapshot and its record to their destinations.
pub(super) struct SnapshotWriter<'a> {
    pub(super) access: Option<&'a S3Access>,
    pub(super) record: &'a SnapshotRecord,
    pub(super) reserve: &'a Reserve,
    /// The archive of the files for a rebuild.
    pub(super) files: Option<&'a [u8]>,
    pub(super) sha256: [u8; 32],
    pub(super) events: &'a dyn SaveEvents,
}

impl SnapshotWriter<'_> {
    /// Stores it in its main destination, and returns the final location. If the name was generated
    /// and another run has taken it since, the next one is used.
    ///
    /// # Errors
    /// The disk or the store fails, or the destination exists by now.
    pub(super) async fn store_main(
        &self,
        spool: Spool,
        location: &SnapshotLocation,
        is_name_generated: bool,
    ) -> Result<SnapshotLocation, SaveError> {
        match (spool, location) {
            (Spool::Named(staged), SnapshotLocation::Path(path)) => {
                self.commit(staged, path, is_name_generated)
            }
            (spool, location) => self.copy(spool.file(), location, is_name_generated).await,
        }
    }

    /// Stores a copy in another destination.
    ///
    /// # Errors
    /// As [`SnapshotWriter::store_main`].
    pub(super) async fn copy(
        &self,
        file: &File,
        location: &SnapshotLocation,
        is_name_generated: bool,
    ) -> Result<SnapshotLocation, SaveError> {
        self.events.storing(location);
        match location {
            SnapshotLocation::Object(object) => self.upload(file, object, is_name_generated).await,
            SnapshotLocation::Path(path) => {
                make_directory_of(path)?;
                let (directory, needed) =
                    (path.parent().unwrap_or(path), self.record.stored_bytes());
                self.reserve.ensure_fits(directory, path, needed)?;
                let mut staged = StagedFile::begin(path, MODE)?;
                let done = AtomicU64::new(0);
                let mut from = PositionalReader { file, done: &done };
                let copied = io::copy(&mut from, &mut staged).and_then(|_| staged.flush());
                copied.map_err(|source| FileError {
                    action: "write",
                    path: path.clone(),
                    source,
                })?;
                staged.sync()?;
                self.commit(staged, path, is_name_generated)
            }
        }
    }

    fn commit(
        &self,
        staged: StagedFile,
        path: &Path,
        is_name_generated: bool,
    ) -> Result<SnapshotLocation, SaveError> {
        let path = if is_name_generated {
            free_path(path)
        } else {
            path.to_owned()
        };
        staged.with_path(&path).commit_new()?;
        if let Some(archive) = self.files {
            let mut name = path.clone().into_os_string();
            name.push(FILES_SUFFIX);
            if let Err(error) = files::write_atomic(Path::new(&name), archive, RECORD_MODE) {
                // Without a record, no pruning would ever remove the snapshot.
                let _ = files::remove(&path);
                return Err(error.into());
            }
        }
        let record_path = record_path(&path);
        let text = self.text(&record_path)?;
        files::write_atomic(&record_path, &text, RECORD_MODE)?;
        Ok(path.into())
    }

    async fn upload(
        &self,
        file: &File,
        object: &ObjectLocation,
        is_name_generated: bool,
    ) -> Result<SnapshotLocation, SaveError> {
        let Some(access) = self.access else {
            return Err(FileError {
                action: "reach",
                path: object.to_string().into(),
                source: io::Error::other("no access to its store is configured"),
            }
            .into());
        };
        let client = S3Client::new(access, &object.bucket)?;
        let object = if is_name_generated {
            free_key(&client, object).await?
        } else {
            object.clone()
        };
        let total = self.record.stored_bytes();
        let watch = |received| self.events.transferred(Transfer { received, total });
        client
            .upload(&object.key, file, total, &self.sha256, &watch)
            .await?;
        let record = SnapshotLocation::Object(object.clone()).with_suffix(".json");
        let text = self.text(Path::new(&record.to_string()))?;
        let files_key = format!("{}{FILES_SUFFIX}", object.key);
        let put = async {
            if let Some(archive) = self.files {
                client.put(&files_key, archive.to_vec()).await?;
            }
            client.put(&format!("{}.json", object.key), text).await
        };
        let put = put.await;
        if put.is_err() {
            if self.files.is_some() {
                let _ = client.remove(&files_key).await;
            }
            // Best effort: `snapshot list` shows an object that is left without a record.
            let _ = client.remove(&object.key).await;
        }
        put?;
        Ok(SnapshotLocation::Object(object))
    }

    fn text(&self, path: &Path) -> Result<Vec<u8>, FileError> {
        self.record.to_json().map_err(|error| FileError {
            action: "write",
            path: path.to_owned(),
            source: error.into(),
        })
    }
}

/// Creates the parent directory of a snapshot if it is missing.
///
/// # Errors
/// It can't be created.
pub(super) fn make_directory_of(path: &Path) -> Result<(), FileError> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => files::ensure_dir(parent, DIRECTORY_MODE),
        _ => Ok(()),
    }
}

/// An error with its causes, in one line.
pub(crate) fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let more = error.to_string();
        if !text.ends_with(&more) {
            text = format!("{text}: {more}");
        }
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use etcdha_formats::snapshot::example_record;
    use etcdha_host::space;

    use super::super::choose::Candidate;
    use super::super::reserve::RESERVED_BYTES;
    use super::*;
    use crate::save::run::FailedMember;

    struct Quiet;

    impl SaveEvents for Quiet {
        fn fetching(&self, _: &Candidate) {}
        fn transferred(&self, _: Transfer) {}
        fn failed(&self, _: &FailedMember) {}
        fn verifying(&self) {}
        fn comparing(&self) {}
        fn encoding(&self) {}
        fn storing(&self, _: &SnapshotLocation) {}
    }

    /// Copies a few bytes to `path`, with a record that claims `needed` bytes.
    fn copy(path: &Path, needed: u64) -> Result<SnapshotLocation, SaveError> {
        let mut record = example_record();
        record.stored = None;
        record.size_bytes = needed;
        let writer = SnapshotWriter {
            access: None,
            record: &record,
            reserve: &Reserve::default(),
            files: None,
            sha256: [0; 32],
            events: &Quiet,
        };
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"bytes").unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let location = path.to_owned().into();
        runtime
            .unwrap()
            .block_on(writer.copy(&file, &location, true))
    }

    #[test]
    fn a_copy_makes_its_directory_and_nobody_else_can_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backups/x.db");
        assert_eq!(copy(&path, 5).unwrap(), path.clone().into());
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        let modes = [path.parent().unwrap(), &path, &record_path(&path)].map(mode);
        assert_eq!(modes, [0o700, 0o600, 0o600]);
        assert_eq!(files::read(&path).unwrap(), b"bytes");
        // Another run's snapshot of the same second is not overwritten.
        let second = copy(&path, 5).unwrap();
        assert_eq!(second.name(), "x-2.db");
    }

    #[test]
    fn a_copy_never_fills_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        let free = space::free_bytes(dir.path()).unwrap();
        let error = copy(&dir.path().join("x.db"), free - RESERVED_BYTES / 2).unwrap_err();
        let why = error_chain(&error);
        assert!(why.contains("free") && why.contains("needed"), "{why}");
        assert!(files::list(dir.path()).unwrap().is_empty());
    }
}
