//! `snapshot status`, `verify`, `hashkv` and `inspect`: the commands that examine an open snapshot.
//!
//! Invariant: the file is only read.

use std::fs::File;
use std::sync::Arc;

use etcdha_formats::datadir::bolt::{BoltError, Image, Trailer};
use etcdha_formats::snapshot::inspect::{self, InspectOptions, Inspection};
use etcdha_formats::snapshot::verify::{self, Verification, VerifyOptions};
use etcdha_formats::snapshot::{self, SnapshotError, Status};
use etcdha_model::SnapshotLocation;

use super::source::Source;

/// True for a copy of a member's database, and for a truncated snapshot.
///
/// # Errors
/// As [`snapshot_status`].
pub fn lacks_digest(source: &Source) -> Result<bool, SnapshotReadError> {
    Ok(open(source)?.trailer() == Trailer::Absent)
}

/// Why a snapshot can't be examined.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotReadError {
    /// It could not be read to its end.
    #[error("read {location}")]
    Read {
        /// The file.
        location: SnapshotLocation,
        /// The cause.
        source: SnapshotError,
    },
    /// It is damaged, or not a snapshot.
    #[error("{location} is damaged or not a snapshot")]
    Damaged {
        /// The file.
        location: SnapshotLocation,
        /// The first problem found.
        source: SnapshotError,
    },
    /// It is intact, but does not hold the requested revision.
    #[error("{location} has no such revision")]
    Revision {
        /// The file.
        location: SnapshotLocation,
        /// The cause, with the revisions that it holds.
        source: SnapshotError,
    },
}

/// The numbers of `etcdutl snapshot status`.
///
/// # Errors
/// A file that cannot be read or is damaged.
pub fn snapshot_status(source: &Source) -> Result<Status, SnapshotReadError> {
    let image = open(source)?;
    snapshot::status(&image).map_err(|error| read_error(&source.location, error))
}

/// Verifies the file. Damage is part of the result, not an error.
///
/// # Errors
/// A file that cannot be read.
pub fn snapshot_verify(
    source: &Source,
    options: VerifyOptions,
) -> Result<Verification, SnapshotReadError> {
    verify::verify(&*source.file, options).map_err(|error| read_error(&source.location, error))
}

/// Summarizes the contents of the file.
///
/// # Errors
/// As [`snapshot_status`].
pub fn snapshot_inspect(
    source: &Source,
    options: InspectOptions,
) -> Result<Inspection, SnapshotReadError> {
    let image = open(source)?;
    inspect::inspect(&image, options).map_err(|error| read_error(&source.location, error))
}

fn open(source: &Source) -> Result<Image<Arc<File>>, SnapshotReadError> {
    let image = Image::open(source.file.clone());
    image.map_err(|error: BoltError| read_error(&source.location, error.into()))
}

fn read_error(location: &SnapshotLocation, source: SnapshotError) -> SnapshotReadError {
    let location = location.clone();
    if source.is_io() {
        SnapshotReadError::Read { location, source }
    } else if source.is_damage() {
        SnapshotReadError::Damaged { location, source }
    } else {
        SnapshotReadError::Revision { location, source }
    }
}
