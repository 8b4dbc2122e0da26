//! Fetches the segments that continue a snapshot, and builds a snapshot of a later moment.
//!
//! Invariant: the result has exactly the moment that was asked for. A segment that can't be used is
//! replaced by those of other followers, and without them the build fails.

use std::fs::File;
use std::io::{self, BufWriter};
use std::path::Path;
use std::sync::Arc;

use etcdha_clients::s3::S3Client;
use etcdha_formats::datadir::bolt::{Image, WriteError};
use etcdha_formats::snapshot::packing::{Identities, UnpackError, unpack};
use etcdha_formats::snapshot::segments::{
    Appended, BuildError, Choice, History, ListedSegment, MAX_SEGMENT_BYTES, Moment, Segment,
    TimelineName, Window,
};
use etcdha_formats::snapshot::{SnapshotError, current_revision};
use etcdha_host::files::{self, FileError};
use etcdha_host::{interrupt, scratch};
use etcdha_model::SnapshotLocation;
use futures_util::future::join_all;

use super::described;
use crate::snapshot::source::{
    ChosenMoment, Source, SourceError, SourceRequest, ensure_space, identities, scratch_dir,
};

/// How many segments are fetched at a time, and how many bytes they may have together.
const BATCH: usize = 32;
const BATCH_BYTES: u64 = 16 << 20;

const BUFFER_BYTES: usize = 1 << 20;

type Listed<'a> = (&'a TimelineName, &'a ListedSegment);
type Rows<'f> = History<BufWriter<&'f File>>;

/// A snapshot of a chosen moment.
#[derive(Debug)]
pub struct Built {
    /// Its location and record are those of the snapshot that it was built from.
    pub source: Source,
    pub moment: Moment,
    /// The revision up to which it matches a HashKV of the cluster, if one was recorded.
    pub proven: Option<i64>,
    /// When the next revision was committed, if a segment has it.
    pub next: Option<Window>,
    /// Segments that were replaced by those of another follower, each with the reason.
    pub skipped: Vec<String>,
}

/// Why a moment can't be built.
#[derive(Debug, thiserror::Error)]
pub enum MomentError {
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The snapshot to start from is damaged. An older one may do.
    #[error("{location} can't be continued: {why}")]
    Base {
        location: SnapshotLocation,
        why: String,
    },
    /// The segments can't be used beyond a revision.
    #[error("{why}")]
    Segments {
        why: String,
        /// The last revision that can be restored.
        good: i64,
        /// True if a key is missing, and nothing is known to be damaged.
        is_locked: bool,
    },
}

impl From<FileError> for MomentError {
    fn from(error: FileError) -> Self {
        Self::Source(error.into())
    }
}

/// Builds the chosen moment on `base`. The location of `request` is the one that has the segments.
/// `progress` receives the revision that has been reached.
///
/// # Errors
/// [`MomentError`]; nothing is left behind.
pub async fn build(
    request: &SourceRequest,
    base: Source,
    choice: Choice<'_, '_>,
    progress: &dyn Fn(i64),
) -> Result<Built, MomentError> {
    let image = Image::open(&*base.file).map_err(SnapshotError::from);
    let revision = image.and_then(|image| current_revision(&image));
    let damaged = |why| MomentError::Base {
        location: base.location.clone(),
        why,
    };
    let revision = revision.map_err(|error| damaged(described(error)))?;
    if revision > choice.stop.revision {
        return Err(damaged(
            "it has a later revision than its record".to_owned(),
        ));
    }
    let record = base.record.as_deref();
    let moment = Moment {
        revision,
        time: record.map(|record| record.taken_at).unwrap_or_default(),
    };
    let confirmed = record.filter(|record| !record.equal_to.is_empty());
    let mut built = Built {
        proven: confirmed.map(|_| revision),
        source: base,
        moment,
        next: None,
        skipped: Vec::new(),
    };
    if revision < choice.stop.revision || choice.stop.time.is_some() {
        apply_segments(request, &mut built, choice, progress).await?;
    }
    let (moment, proven) = (built.moment, built.proven);
    built.source.moment = Some(ChosenMoment { moment, proven });
    Ok(built)
}

async fn apply_segments(
    request: &SourceRequest,
    built: &mut Built,
    choice: Choice<'_, '_>,
    progress: &dyn Fn(i64),
) -> Result<(), MomentError> {
    let (base, directory) = (built.source.clone(), scratch_dir(request)?);
    let failed = |error: BuildError| build_error(error, &base.location, &directory);
    let image = Image::open(&*base.file).map_err(|error| failed(error.into()))?;
    ensure_space(&base.location, &directory, image.image_bytes())?;
    let all_rows = scratch::unnamed(&directory)?;
    let sink = BufWriter::with_capacity(BUFFER_BYTES, &all_rows);
    let mut history = History::begin(&image, choice.stop, sink).map_err(failed)?;
    let reader = Reader::new(request, &directory)?;
    built.skipped = reader.append_all(&mut history, choice, progress).await?;
    let (_, appended) = history.finish().map_err(failed)?;
    built.next = appended.next;
    let Some(window) = appended.window else {
        return Ok(());
    };
    ensure_space(&base.location, &directory, image.image_bytes())?;
    let file = scratch::unnamed(&directory)?;
    let proven = write(&appended, &image, &all_rows, &file).map_err(failed)?;
    built.proven = proven.or(built.proven);
    built.source.file = Arc::new(file);
    built.moment = Moment {
        revision: appended.revision,
        time: window.arrived,
    };
    Ok(())
}

fn write(
    appended: &Appended,
    base: &Image<&File>,
    all_rows: &File,
    file: &File,
) -> Result<Option<i64>, BuildError> {
    let history = Image::open(all_rows)?;
    let proven = appended.prove(&history)?;
    appended.write_snapshot(base, &history, file)?;
    Ok(proven)
}

fn build_error(error: BuildError, base: &SnapshotLocation, directory: &Path) -> MomentError {
    let file_error = |source| FileError {
        action: "build the snapshot in",
        path: directory.to_owned(),
        source,
    };
    match error {
        BuildError::Write(WriteError::Io(source)) => file_error(source).into(),
        BuildError::Snapshot(error) if !error.is_damage() => {
            file_error(io::Error::other(error)).into()
        }
        BuildError::HashDiffers { good, .. } => MomentError::Segments {
            why: error.to_string(),
            good,
            is_locked: false,
        },
        error => MomentError::Base {
            location: base.clone(),
            why: described(error),
        },
    }
}

/// Why one segment can't be used.
struct Unusable {
    why: String,
    is_locked: bool,
}

impl From<String> for Unusable {
    fn from(why: String) -> Self {
        let is_locked = false;
        Self { why, is_locked }
    }
}

/// Reads the segments of a location.
struct Reader<'a> {
    location: &'a SnapshotLocation,
    client: Option<S3Client>,
    identities: Option<Identities>,
    scratch: &'a Path,
}

impl<'a> Reader<'a> {
    fn new(request: &'a SourceRequest, scratch: &'a Path) -> Result<Self, SourceError> {
        let client = match (&request.location, &request.store) {
            (SnapshotLocation::Path(_), _) => None,
            (SnapshotLocation::Object(it), Some(store)) => Some(S3Client::new(store, &it.bucket)?),
            (SnapshotLocation::Object(it), None) => return Err(SourceError::NoStore(it.clone())),
        };
        Ok(Self {
            location: &request.location,
            client,
            identities: request.identity.as_deref().map(identities).transpose()?,
            scratch,
        })
    }

    fn location_of(&self, (timeline, segment): Listed<'_>) -> SnapshotLocation {
        self.location.join(&segment.name.path(timeline))
    }

    /// Returns what was wrong with the segments that others have replaced.
    async fn append_all(
        &self,
        history: &mut Rows<'_>,
        choice: Choice<'_, '_>,
        progress: &dyn Fn(i64),
    ) -> Result<Vec<String>, MomentError> {
        let mut unusable: Vec<(Listed<'_>, Unusable)> = Vec::new();
        loop {
            let chain = choice
                .period
                .chain(history.position().revision, |timeline, it| {
                    let mut known = unusable.iter();
                    !known.any(|(other, _)| other.1 == it && other.0 == timeline)
                });
            match self.append_chain(history, &chain, progress).await? {
                Some(found) => unusable.push(found),
                None => break,
            }
        }
        let good = history.position().revision;
        let message = |(listed, it): &(Listed<'_>, Unusable)| {
            format!("{} can't be used: {}", self.location_of(*listed), it.why)
        };
        let blocking = unusable.iter().find(|(it, _)| it.1.name.last > good);
        match blocking.filter(|_| !history.is_complete()) {
            Some(found) => Err(MomentError::Segments {
                why: message(found),
                good,
                is_locked: found.1.is_locked,
            }),
            None if good < choice.stop.revision => Err(MomentError::Segments {
                why: format!("no segment continues revision {good}"),
                good,
                is_locked: false,
            }),
            None => Ok(unusable.iter().map(message).collect()),
        }
    }

    /// Appends segments until the history is complete. Returns the first that can't be used.
    async fn append_chain<'l>(
        &self,
        history: &mut Rows<'_>,
        mut chain: &[Listed<'l>],
        progress: &dyn Fn(i64),
    ) -> Result<Option<(Listed<'l>, Unusable)>, MomentError> {
        while !chain.is_empty() && !history.is_complete() {
            let mut bytes = 0_u64;
            let fitting = chain.iter().take(BATCH).take_while(|(_, segment)| {
                bytes = bytes.saturating_add(segment.size);
                bytes <= BATCH_BYTES
            });
            let (batch, rest) = chain.split_at(fitting.count().max(1));
            chain = rest;
            let fetched = join_all(batch.iter().map(|listed| self.fetch(*listed))).await;
            for (listed, packed) in batch.iter().zip(fetched) {
                if history.is_complete() {
                    break;
                }
                if interrupt::is_requested() {
                    return Err(SourceError::Interrupted.into());
                }
                let appended = match packed?.and_then(|packed| self.unpack(&packed)) {
                    Ok(plain) => self.append(history, listed.1, &plain)?,
                    Err(unusable) => Err(unusable),
                };
                if let Err(unusable) = appended {
                    return Ok(Some((*listed, unusable)));
                }
                progress(history.position().revision);
            }
        }
        Ok(None)
    }

    /// The outer error ends the build, and the inner one is about this segment alone.
    async fn fetch(&self, listed: Listed<'_>) -> Result<Result<Vec<u8>, Unusable>, SourceError> {
        let size = listed.1.size;
        if size > MAX_SEGMENT_BYTES as u64 {
            return Ok(Err(
                format!("it has {size} bytes, more than any segment").into()
            ));
        }
        match (self.location_of(listed), &self.client) {
            (SnapshotLocation::Path(path), _) => {
                Ok(files::read(&path).map_err(|error| error.source.to_string().into()))
            }
            (SnapshotLocation::Object(object), Some(client)) => {
                let mut packed = Vec::new();
                let fetched = client.fetch(&object.key, size, &mut packed, |_| {}).await;
                match fetched {
                    Ok(_) => Ok(Ok(packed)),
                    Err(error) if error.status() == Some(404) => {
                        Ok(Err("it is gone".to_owned().into()))
                    }
                    Err(error) => Err(error.into()),
                }
            }
            (SnapshotLocation::Object(object), None) => Err(SourceError::NoStore(object)),
        }
    }

    fn unpack(&self, packed: &[u8]) -> Result<Vec<u8>, Unusable> {
        let (mut plain, limit) = (Vec::new(), MAX_SEGMENT_BYTES as u64);
        let unpacked = unpack(packed, self.identities.as_ref(), limit, &mut plain, |_| {
            true
        });
        unpacked.map_err(|error| Unusable {
            is_locked: matches!(
                error,
                UnpackError::NoIdentity | UnpackError::NoMatchingIdentity(_)
            ),
            why: error.to_string(),
        })?;
        Ok(plain)
    }

    fn append(
        &self,
        history: &mut Rows<'_>,
        listed: &ListedSegment,
        plain: &[u8],
    ) -> Result<Result<(), Unusable>, MomentError> {
        let name = listed.name;
        let segment = match Segment::parse(plain) {
            Ok(found) if (found.after.revision, found.last()) == (name.after, name.last) => found,
            Ok(_) => {
                return Ok(Err("it has other revisions than its name"
                    .to_owned()
                    .into()));
            }
            Err(error) => return Ok(Err(error.to_string().into())),
        };
        // A page may be only half full.
        ensure_space(self.location, self.scratch, 2 * plain.len() as u64)?;
        match history.append(&segment) {
            Ok(()) => Ok(Ok(())),
            Err(error @ (BuildError::Gap(_) | BuildError::Diverged(_))) => {
                Ok(Err(error.to_string().into()))
            }
            Err(error) => Err(build_error(error, self.location, self.scratch)),
        }
    }
}
