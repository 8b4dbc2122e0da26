//! Lists a directory of snapshots from their records and first pages, without reading any in full.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::snapshot::packing::{
    LONGEST_MAGIC, UnsupportedFormat, holds_database, is_database, is_snapshot_name, recognise,
};
use etcdha_formats::snapshot::saved_files::FILES_SUFFIX;
use etcdha_formats::snapshot::segments::ListedTimeline;
use etcdha_formats::snapshot::{RecordError, SnapshotRecord, is_in_future, record_path};
use etcdha_host::files::{self, FileError};
use etcdha_model::SnapshotLocation;
use jiff::Timestamp;

use super::named::{is_unfinished, time_from_name};

/// The contents of a directory, or of a prefix in a store.
#[derive(Clone, Debug, Default)]
pub struct SnapshotListing {
    /// The snapshots, oldest first. Those dated in the future come before all others.
    pub snapshots: Vec<StoredSnapshot>,
    /// Snapshots that are gone but still have a record, as after a killed prune, each with its
    /// recorded time.
    pub orphans: Vec<(SnapshotLocation, Timestamp)>,
    /// The segments of a continuous backup. Only [`super::list_with_segments`] lists them.
    pub timelines: Vec<ListedTimeline>,
    /// The paths of segments that are dated in the future. They are in no timeline.
    pub future_segments: Vec<String>,
    /// Unfinished uploads.
    pub uploads: Vec<StoredUpload>,
    /// The names of files that are not snapshots, each with its format if that is known.
    pub others: Vec<(String, Option<UnsupportedFormat>)>,
}

/// An unfinished upload of a snapshot, which is either running or was killed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredUpload {
    /// The object that it would create.
    pub location: SnapshotLocation,
    pub id: String,
    /// When it started.
    pub begun: Timestamp,
}

/// A snapshot in the directory.
#[derive(Clone, Debug)]
pub struct StoredSnapshot {
    /// The file or object.
    pub location: SnapshotLocation,
    /// Its stored size, in bytes.
    pub size: u64,
    /// When it was taken: from its record, else from its name, else the file's modification time.
    pub taken_at: Timestamp,
    pub record: Option<SnapshotRecord>,
    /// What is known without reading it in full.
    pub state: State,
}

/// What is known of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// When it was saved, its HashKV matched that of members.
    Proven,
    /// It was verified when it was saved, but could not be compared with any member.
    Unproven,
    /// It has no record.
    Unrecorded,
    /// It is not what was saved, or not a snapshot, for this reason.
    Damaged(String),
}

impl std::fmt::Display for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Proven => f.write_str("proven"),
            Self::Unproven => f.write_str("unproven"),
            Self::Unrecorded => f.write_str("unrecorded"),
            Self::Damaged(why) => write!(f, "damaged: {why}"),
        }
    }
}

impl SnapshotListing {
    /// Sorts the snapshots by time. One that is dated in the future must not count as the newest,
    /// so it comes first.
    pub(super) fn sort(&mut self, now: Timestamp) {
        let sort_key = |one: &StoredSnapshot| {
            (
                !one.is_future_dated(now),
                one.taken_at,
                one.location.clone(),
            )
        };
        self.snapshots.sort_by_key(sort_key);
    }
}

impl StoredSnapshot {
    /// Takes note of the size of the archive beside it, or that there is none. If that is not what
    /// was saved, the snapshot itself is still good, but its files count as missing.
    pub(super) fn note_archive(&mut self, size: Option<u64>) {
        let files = self.record.as_mut().and_then(|it| it.files.as_mut());
        if let Some(files) = files.filter(|files| Some(files.size_bytes) != size) {
            let name = self.location.with_suffix(FILES_SUFFIX).name();
            files.missing = vec![format!("an intact {name}")];
        }
    }

    /// Whether it is dated in the future.
    pub fn is_future_dated(&self, now: Timestamp) -> bool {
        is_in_future(self.taken_at, now)
    }
}

/// Lists the snapshots in a directory.
///
/// # Errors
/// The directory or a file in it can't be read.
pub fn list_directory(directory: &Path, now: Timestamp) -> Result<SnapshotListing, FileError> {
    files::require_dir(directory)?;
    let mut found = SnapshotListing::default();
    for name in files::list(directory)? {
        let path = directory.join(&name);
        if name.starts_with('.') || name.ends_with(FILES_SUFFIX) || !path.is_file() {
            continue;
        }
        if is_snapshot_name(&name)
            || time_from_name(&name).is_some()
            || is_foreign_snapshot(&name, &path)
        {
            found.snapshots.push(examine_file(path)?);
        } else if let Some(snapshot) = name.strip_suffix(".json")
            && is_snapshot_name(snapshot)
            && !directory.join(snapshot).exists()
            && let Some(Ok(record)) = read_record(&path)?
        {
            let snapshot = directory.join(snapshot);
            found.orphans.push((snapshot.into(), record.taken_at));
        } else if !name.ends_with(".json") {
            let foreign = read_header(&path)
                .ok()
                .and_then(|it| UnsupportedFormat::recognise(&it));
            found.others.push((name, foreign));
        }
    }
    found.sort(now);
    Ok(found)
}

/// Examines one snapshot file.
///
/// # Errors
/// It or its record can't be read.
pub(super) fn examine_file(path: PathBuf) -> Result<StoredSnapshot, FileError> {
    let failed = |source| FileError {
        action: "inspect",
        path: path.clone(),
        source,
    };
    let metadata = fs::metadata(&path).map_err(failed)?;
    let written = metadata.modified().map_err(failed)?;
    let written = Timestamp::try_from(written).unwrap_or(Timestamp::UNIX_EPOCH);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let written = time_from_name(&name).unwrap_or(written);
    let size = metadata.len();
    let record = read_record(&record_path(&path))?;
    let state = match state_from_record(record.as_ref(), size) {
        state @ State::Damaged(_) => state,
        state => match check_header(&path, record.as_ref().and_then(|it| it.as_ref().ok())) {
            Err(why) => State::Damaged(why),
            Ok(()) => state,
        },
    };
    let mut found = stored(path.into(), size, written, record, state);
    let archive = found.location.with_suffix(FILES_SUFFIX);
    let archive = archive.path().and_then(|path| fs::metadata(path).ok());
    found.note_archive(archive.map(|metadata| metadata.len()));
    Ok(found)
}

/// The state of a file or object of this size, according to its record.
pub(super) fn state_from_record(record: Option<&ReadRecord>, size: u64) -> State {
    match record {
        None => State::Unrecorded,
        Some(Err(error)) => State::Damaged(format!("its record: {error}")),
        Some(Ok(record)) if record.stored_bytes() != size => State::Damaged(format!(
            "{size} bytes, and {} were saved",
            record.stored_bytes()
        )),
        Some(Ok(record)) if record.equal_to.is_empty() => State::Unproven,
        Some(Ok(_)) => State::Proven,
    }
}

pub(super) fn stored(
    location: SnapshotLocation,
    size: u64,
    written: Timestamp,
    record: Option<ReadRecord>,
    state: State,
) -> StoredSnapshot {
    let record = record.and_then(Result::ok);
    StoredSnapshot {
        taken_at: record.as_ref().map_or(written, |record| record.taken_at),
        location,
        size,
        record,
        state,
    }
}

/// A record, or why it can't be read.
pub(super) type ReadRecord = Result<SnapshotRecord, RecordError>;

/// Reads a record, if it exists.
fn read_record(path: &Path) -> Result<Option<ReadRecord>, FileError> {
    let failed = |source| FileError {
        action: "read",
        path: path.to_owned(),
        source,
    };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let mut bytes = Vec::new();
    // Read one byte more than the limit, to detect a record that is too large.
    let limit = SnapshotRecord::MAX_BYTES as u64 + 1;
    file.take(limit).read_to_end(&mut bytes).map_err(failed)?;
    Ok(Some(SnapshotRecord::parse(&bytes)))
}

/// Checks that the file starts as expected: as a database of sufficient length, or with the header
/// of its compression or encryption.
fn check_header(path: &Path, record: Option<&SnapshotRecord>) -> Result<(), String> {
    let header = read_header(path).map_err(|error| error.to_string())?;
    let found = recognise(&header);
    if record.is_none() && found.is_none() && UnsupportedFormat::recognise(&header).is_some() {
        // A foreign format is reported, with advice on unpacking it, when the file is opened.
        return Ok(());
    }
    let is_encoded = record.map(|record| !record.is_plain());
    match (found, is_encoded) {
        (Some(layer), Some(false)) => Err(format!("packed with {layer}, and it was saved plain")),
        (Some(_), _) => Ok(()),
        (None, Some(true)) => {
            Err("neither compressed nor encrypted, but its record says that it is".to_owned())
        }
        (None, _) => File::open(path)
            .map_err(|error| error.to_string())
            .and_then(|file| Image::open(file).map_err(|error| error.to_string()))
            .map(drop),
    }
}

/// Whether the file is a snapshot although its name does not say so: `snap.tar.gz`, `etcd.backup`.
fn is_foreign_snapshot(name: &str, path: &Path) -> bool {
    let is_any = read_header(path).is_ok_and(|it| is_database(&it) || recognise(&it).is_some());
    is_any && !is_unfinished(name) && File::open(path).is_ok_and(holds_database)
}

fn read_header(path: &Path) -> io::Result<Vec<u8>> {
    let mut header = vec![0; LONGEST_MAGIC];
    let count = File::open(path)?.read_at(&mut header, 0)?;
    header.truncate(count);
    Ok(header)
}
