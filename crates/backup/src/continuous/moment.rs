//! Fetches the segments that continue a snapshot, and builds a snapshot of a later moment.
//!
//! Invariant: the result has exactly the moment that was asked for. A segment that can't be used is
//! replaced by those of other followers, and without them the build fails.

use std::fs::File;
use std::io::{self, BufWriter};
use std::path::Path;
use std::sync::Arc;

use etcdha_formats::datadir::bolt::{Image, WriteError};
use etcdha_formats::snapshot::segments::{
    Appended, BuildError, Choice, History, Moment, Segment, Window,
};
use etcdha_formats::snapshot::{SnapshotError, current_revision};
use etcdha_host::files::FileError;
use etcdha_host::scratch;
use etcdha_model::SnapshotLocation;

use super::described;
use super::reader::{Consumer, Reader, SegmentFault, Unusable};
use crate::source::{ChosenMoment, Source, SourceError, SourceRequest, ensure_space, scratch_dir};

const BUFFER_BYTES: usize = 1 << 20;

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
        fault: SegmentFault,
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
    if base.contradicts_signature() {
        return Err(damaged(
            "it does not have the data that was signed".to_owned(),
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
    let mut rows = Rows {
        history: History::begin(&image, choice.stop, sink).map_err(failed)?,
        location: &request.location,
        scratch: &directory,
    };
    built.skipped = Reader::new(request)?
        .read(&mut rows, choice, progress)
        .await?;
    let (_, appended) = rows.history.finish().map_err(failed)?;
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
            fault: SegmentFault::Damaged,
        },
        error => MomentError::Base {
            location: base.clone(),
            why: described(error),
        },
    }
}

/// The database of all rows, in a scratch directory.
struct Rows<'a> {
    history: History<BufWriter<&'a File>>,
    location: &'a SnapshotLocation,
    scratch: &'a Path,
}

impl Consumer for Rows<'_> {
    fn revision(&self) -> i64 {
        self.history.position().revision
    }

    fn is_complete(&self) -> bool {
        self.history.is_complete()
    }

    fn append(
        &mut self,
        segment: &Segment<'_>,
        size: usize,
    ) -> Result<Result<(), Unusable>, MomentError> {
        // A page may be only half full.
        ensure_space(self.location, self.scratch, 2 * size as u64)?;
        match self.history.append(segment) {
            Ok(()) => Ok(Ok(())),
            Err(error @ (BuildError::Gap(_) | BuildError::Diverged(_))) => {
                Ok(Err(error.to_string().into()))
            }
            Err(error) => Err(build_error(error, self.location, self.scratch)),
        }
    }
}
