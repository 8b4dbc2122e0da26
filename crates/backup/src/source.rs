//! Opens a snapshot as a plain file, downloading, decrypting and decompressing it as needed.
//!
//! Invariant: the stored snapshot is only read. The decoded file has no name, so it does not
//! outlive the run.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_clients::s3::{S3Access, S3Client, S3Error};
use etcdha_formats::snapshot::packing::{
    Identities, IdentityError, LONGEST_MAGIC, Layer, UnpackError, UnsupportedFormat, recognise,
    unpack,
};
use etcdha_formats::snapshot::segments::Moment;
use etcdha_formats::snapshot::{SnapshotRecord, digest, record_path};
use etcdha_host::bulk::Download;
use etcdha_host::files::{self, FileError};
use etcdha_host::{Host, HostPath, scratch, space, stat};
use etcdha_inventory::restoring::BackupDetails;
use etcdha_model::{ObjectLocation, SnapshotLocation, bytes, hex};

use etcdha_host::operator_file::{self, SecretFileError};

/// The space to leave free on the scratch file's file system, in bytes.
const RESERVED_BYTES: u64 = 16 << 20;

/// The buffer size for the scratch file.
const BUFFER_SIZE: usize = 1 << 20;

/// The snapshot to open, and how.
#[derive(Clone, Debug)]
pub struct SourceRequest {
    /// The file, or the object of a store.
    pub location: SnapshotLocation,
    /// The host on which a file is.
    pub host: Host,
    /// The snapshots and timelines of a directory that are on other hosts than `host`.
    pub holders: crate::store::Holders,
    /// Access to the store.
    pub store: Option<S3Access>,
    /// A file of age identities, for an encrypted snapshot.
    pub identity: Option<PathBuf>,
    /// A directory with space for the plain file, if the snapshot has to be decoded.
    pub scratch: Option<PathBuf>,
}

impl SourceRequest {
    /// Returns a file of the host that has the backups.
    pub fn file(&self, path: &Path) -> HostPath {
        if self.host.is_local() {
            // It may be relative to the working directory.
            path.into()
        } else {
            self.host.path(path)
        }
    }
}

/// An open snapshot.
#[derive(Clone, Debug)]
pub struct Source {
    /// The location that the operator gave.
    pub location: SnapshotLocation,
    /// The plain file.
    pub file: Arc<File>,
    /// Its layers of encryption and compression, outermost first; empty if it is stored plain.
    pub layers: Vec<Layer>,
    /// The record of the stored snapshot, if it has a valid one.
    pub record: Option<Box<SnapshotRecord>>,
    /// The moment that was chosen from a continuous backup. `file` then has that moment, and the
    /// other fields describe the snapshot that it was built from.
    pub moment: Option<ChosenMoment>,
}

impl Source {
    /// Returns true if it has a signed record, but not the data whose digest is in that. It reads the
    /// whole file. The snapshot of a moment was compared before the moment was built.
    pub fn contradicts_signature(&self) -> bool {
        let signed = self.record.as_ref().filter(|it| !it.signatures.is_empty());
        let Some(record) = signed.filter(|_| self.moment.is_none()) else {
            return false;
        };
        // The plain file ends with the digest of what comes before.
        let size = self.file.metadata().map(|it| it.len().saturating_sub(32));
        let found = size.and_then(|size| digest(&*self.file, size));
        !found.is_ok_and(|found| hex(&found) == record.sha256)
    }

    /// Returns what a restore says about it. `is_newest` is as in [`BackupDetails`].
    pub fn details(&self, is_newest: bool) -> BackupDetails {
        BackupDetails {
            record: self.record.as_deref().cloned(),
            moment: self.moment.map(|chosen| chosen.moment),
            is_newest,
        }
    }
}

/// A moment of a continuous backup that has been built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChosenMoment {
    pub moment: Moment,
    /// The revision up to which it matches a HashKV of the cluster, if one was recorded.
    pub proven: Option<i64>,
}

/// Why a snapshot can't be opened.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// A file can't be read or created.
    #[error(transparent)]
    File(#[from] FileError),
    /// The identities can't be read, or others may read them.
    #[error(transparent)]
    Secret(#[from] SecretFileError),
    /// The identity file is invalid.
    #[error("{path}: {source}", path = path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        source: IdentityError,
    },
    /// A request to the store failed.
    #[error(transparent)]
    Store(#[from] S3Error),
    /// The snapshot is in a store, but no access to it is configured.
    #[error("{0} is in a store, but no access to it is configured")]
    NoStore(ObjectLocation),
    /// There is no such object.
    #[error("{0} is not there")]
    Missing(ObjectLocation),
    /// The download does not match the record.
    #[error("{location} is not what was saved")]
    NotRecorded {
        /// The snapshot.
        location: SnapshotLocation,
        /// The SHA-256 of the download, in hex.
        found: String,
        /// The SHA-256 in its record.
        expected: String,
    },
    /// It can't be decrypted or decompressed.
    #[error("{location}: {source}")]
    Decode {
        /// The snapshot.
        location: SnapshotLocation,
        /// Why.
        source: UnpackError,
        /// The recipients that it is encrypted to, according to its record.
        recipients: Vec<String>,
    },
    /// It decodes to more bytes than its record says.
    #[error("{location} unpacks to more than the {expected} bytes of its record")]
    MoreThanRecorded {
        /// The snapshot.
        location: SnapshotLocation,
        /// The recorded size of the plain file, in bytes.
        expected: u64,
    },
    /// The archive of files beside the snapshot is gone or can't be read.
    #[error("{location} can't be used: {why}")]
    DamagedFiles {
        location: SnapshotLocation,
        why: String,
    },
    /// The scratch directory has too little free space.
    #[error("{directory} has no space for {location}", directory = directory.display())]
    NoSpace {
        /// The snapshot.
        location: SnapshotLocation,
        directory: PathBuf,
        /// How much is free and, if known, needed.
        why: String,
    },
    /// It was cancelled.
    #[error("interrupted")]
    Interrupted,
}

impl SourceError {
    /// Whether the stored data differs from what was saved.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Decode { source, .. } => source.is_damage(),
            Self::MoreThanRecorded { .. }
            | Self::NotRecorded { .. }
            | Self::DamagedFiles { .. } => true,
            _ => false,
        }
    }
}

/// The progress of opening a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceProgress {
    /// Bytes downloaded so far, and the total.
    Fetched(u64, Option<u64>),
    /// Bytes decoded so far.
    Decoded(u64),
}

/// Opens the snapshot, downloading and decoding it as needed. `watch` receives the progress, and
/// cancels by returning false.
///
/// # Errors
/// [`SourceError`]; nothing is left behind.
pub async fn open(
    request: &SourceRequest,
    mut watch: impl FnMut(SourceProgress) -> bool,
) -> Result<Source, SourceError> {
    let (stored, record) = match &request.location {
        SnapshotLocation::Path(path) => {
            let file = match request.host {
                Host::Local | Host::Mounted(_) => files::open_regular(request.file(path))?,
                Host::Ssh(_) => copy_from_host(request, &request.file(path), &mut watch)?,
            };
            (file, read_record(&request.file(&record_path(path))))
        }
        SnapshotLocation::Object(object) => download(request, object, &mut watch).await?,
    };
    let plain = |file| Source {
        location: request.location.clone(),
        file: Arc::new(file),
        layers: Vec::new(),
        record: record.clone().map(Box::new),
        moment: None,
    };
    let header = read_header(&stored, &request.location)?;
    if recognise(&header).is_none() {
        return match UnsupportedFormat::recognise(&header) {
            None => Ok(plain(stored)),
            Some(foreign) => Err(SourceError::Decode {
                location: request.location.clone(),
                source: UnpackError::Unsupported(foreign),
                recipients: Vec::new(),
            }),
        };
    }
    let identities = request.identity.as_deref().map(identities).transpose()?;
    let directory = scratch_dir(request)?;
    let space_limit = SpaceLimit::of(&directory, record.as_ref().map(|record| record.size_bytes))?;
    space_limit.ensure_fits(&request.location, &directory)?;
    let file = scratch::unnamed(&directory)?;
    let unpacked = unpack(
        BufReader::with_capacity(BUFFER_SIZE, &stored),
        identities.as_ref(),
        space_limit.limit(),
        io::BufWriter::with_capacity(BUFFER_SIZE, &file),
        |bytes| watch(SourceProgress::Decoded(bytes)),
    );
    let unpacked = unpacked.map_err(|error| match error {
        UnpackError::Interrupted => SourceError::Interrupted,
        UnpackError::TooBig { .. } => space_limit.exceeded(&request.location, &directory),
        UnpackError::Write(source) => FileError {
            action: "unpack into",
            path: directory.clone(),
            source,
        }
        .into(),
        UnpackError::Read(source) => FileError {
            action: "read",
            path: request.location.to_string().into(),
            source,
        }
        .into(),
        source => SourceError::Decode {
            location: request.location.clone(),
            source,
            recipients: record
                .clone()
                .and_then(|record| record.stored)
                .map(|stored| stored.recipients)
                .unwrap_or_default(),
        },
    })?;
    Ok(Source {
        layers: unpacked.layers,
        ..plain(file)
    })
}

/// Fails unless a scratch directory has space for so many bytes of a snapshot.
pub(super) fn ensure_space(
    location: &SnapshotLocation,
    directory: &Path,
    needed: u64,
) -> Result<(), SourceError> {
    SpaceLimit::of(directory, Some(needed))?.ensure_fits(location, directory)
}

pub(super) fn scratch_dir(request: &SourceRequest) -> Result<PathBuf, FileError> {
    let beside = request.location.path().filter(|_| request.host.is_local());
    let beside = beside.unwrap_or(Path::new("."));
    scratch::directory(request.scratch.as_deref(), beside)
}

/// Copies a file of another host into an unnamed file of this machine.
fn copy_from_host(
    request: &SourceRequest,
    path: &HostPath,
    watch: &mut impl FnMut(SourceProgress) -> bool,
) -> Result<File, SourceError> {
    let size = stat::require(path)?.size;
    let directory = scratch_dir(request)?;
    ensure_space(&request.location, &directory, size)?;
    let mut file = scratch::unnamed(&directory)?;
    let write_error = |source| FileError {
        action: "copy the snapshot into",
        path: directory.clone(),
        source,
    };
    let (mut download, mut copied) = (Download::of(path.clone()).take(size), 0);
    let mut buffer = vec![0; BUFFER_SIZE];
    loop {
        let count = download.read(&mut buffer);
        let count = count.map_err(|error| path.error("read", error))?;
        if count == 0 {
            file.rewind().map_err(write_error)?;
            return Ok(file);
        }
        file.write_all(&buffer[..count]).map_err(write_error)?;
        copied += count as u64;
        if !watch(SourceProgress::Fetched(copied, Some(size))) {
            return Err(SourceError::Interrupted);
        }
    }
}

/// Downloads an object and its record.
async fn download(
    request: &SourceRequest,
    object: &ObjectLocation,
    watch: &mut impl FnMut(SourceProgress) -> bool,
) -> Result<(File, Option<SnapshotRecord>), SourceError> {
    let store = request.store.as_ref();
    let store = store.ok_or_else(|| SourceError::NoStore(object.clone()))?;
    let client = S3Client::new(store, &object.bucket)?;
    let size = client.size_of(&object.key).await?;
    let size = size.ok_or_else(|| SourceError::Missing(object.clone()))?;
    let record = client.get(&format!("{}.json", object.key)).await;
    // A snapshot has a digest of its own, and is usable without its record.
    let record = record.unwrap_or_else(|error| {
        tracing::warn!("the snapshot is read without its record: {error}");
        None
    });
    let record = record.and_then(|bytes| SnapshotRecord::parse(&bytes).ok());
    let directory = scratch_dir(request)?;
    ensure_space(&request.location, &directory, size)?;
    let mut file = scratch::unnamed(&directory)?;
    let mut keep_going = true;
    let into = io::BufWriter::with_capacity(BUFFER_SIZE, &file);
    let fetching = client.fetch(&object.key, size, into, |bytes| {
        keep_going &= watch(SourceProgress::Fetched(bytes, Some(size)));
    });
    let downloaded = fetching.await?;
    if !keep_going {
        return Err(SourceError::Interrupted);
    }
    if let Some(stored) = record.as_ref().and_then(|record| record.stored.as_ref()) {
        let found = hex(&downloaded.sha256);
        if found != stored.sha256 {
            return Err(SourceError::NotRecorded {
                location: request.location.clone(),
                found,
                expected: stored.sha256.clone(),
            });
        }
    }
    file.rewind().map_err(|source| FileError {
        action: "read again",
        path: directory,
        source,
    })?;
    Ok((file, record))
}

/// The first bytes of the file, enough to recognize its format.
fn read_header(file: &File, location: &SnapshotLocation) -> Result<Vec<u8>, FileError> {
    let failed = |source| FileError {
        action: "read",
        path: location.to_string().into(),
        source,
    };
    let mut header = vec![0; LONGEST_MAGIC];
    let mut filled = 0;
    while filled < header.len() {
        match file.read_at(&mut header[filled..], filled as u64) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(failed(error)),
        }
    }
    header.truncate(filled);
    Ok(header)
}

/// Reads a file of secret keys, which nobody else may read.
pub fn identities(path: &Path) -> Result<Identities, SourceError> {
    let text = operator_file::read_secret(path)?;
    Identities::parse(&text).map_err(|source| SourceError::Identity {
        path: path.to_owned(),
        source,
    })
}

/// Reads the record of a snapshot. A missing or invalid one is ignored.
fn read_record(path: &HostPath) -> Option<SnapshotRecord> {
    let bytes = files::read_optional(path).ok()??;
    SnapshotRecord::parse(&bytes).ok()
}

/// The limit on what may be written to the scratch directory.
struct SpaceLimit {
    free: u64,
    expected: Option<u64>,
}

impl SpaceLimit {
    fn of(directory: &Path, expected: Option<u64>) -> Result<Self, FileError> {
        Ok(Self {
            free: space::free_bytes(directory)?.saturating_sub(RESERVED_BYTES),
            expected,
        })
    }

    /// Fails if the expected size is known and does not fit.
    fn ensure_fits(
        &self,
        location: &SnapshotLocation,
        directory: &Path,
    ) -> Result<(), SourceError> {
        match self.expected {
            Some(needed) if needed > self.free => Err(SourceError::NoSpace {
                location: location.clone(),
                directory: directory.to_owned(),
                why: format!("{} free, {} needed", bytes(self.free), bytes(needed)),
            }),
            _ => Ok(()),
        }
    }

    fn limit(&self) -> u64 {
        self.expected.unwrap_or(self.free).min(self.free)
    }

    /// The error for output that exceeds the limit.
    fn exceeded(&self, location: &SnapshotLocation, directory: &Path) -> SourceError {
        let location = location.clone();
        match self.expected {
            Some(expected) => SourceError::MoreThanRecorded { location, expected },
            None => SourceError::NoSpace {
                location,
                directory: directory.to_owned(),
                why: format!("{} free, more needed", bytes(self.free)),
            },
        }
    }
}
