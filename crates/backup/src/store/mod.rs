//! Lists (`etcdha snapshot list`) and prunes (`prune`) the snapshots in a directory or below a
//! prefix of a store.
//!
//! Invariant: only snapshots with a record of ours are ever removed, and never the newest valid one
//! of a history.

mod histories;
mod integrity;
mod list;
mod merged;
mod named;
mod on_host;
mod prune;
mod remote;
mod segments;

use etcdha_clients::s3::{S3Access, S3Client, S3Error};
use etcdha_formats::snapshot::packing::is_snapshot_name;
use etcdha_host::files::FileError;
use etcdha_model::{ObjectLocation, SnapshotLocation};
pub use histories::choice_needed_after_empty_start;
pub use integrity::is_intact;
use jiff::Timestamp;
#[cfg(test)]
pub use list::StoredUpload;
pub use list::list_directory;
pub use list::{SnapshotListing, State, StoredSnapshot};
pub use merged::Holders;
pub use named::FOLLOWER_MARK;
use named::time_from_name;
pub use on_host::list_on_host;
pub use prune::{PruneDecision, PruneRequest, plan};
pub use remote::list_remote;
pub use segments::list_with_segments;

/// An error from listing snapshots.
#[derive(Debug, thiserror::Error)]
pub enum ListError {
    /// The directory, or a file in it, can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A request to the store failed.
    #[error(transparent)]
    Store(#[from] S3Error),
    /// The location is in a store, but no access to it is configured.
    #[error("{0} is in a store, but no access to it is configured")]
    NoStore(SnapshotLocation),
}

/// Examines the one snapshot that `location` names. Returns `None` if a store does not have it.
pub async fn examine(
    location: &SnapshotLocation,
    store: Option<&S3Access>,
    now: Timestamp,
) -> Result<Option<StoredSnapshot>, ListError> {
    match location {
        SnapshotLocation::Path(path) => Ok(Some(list::examine_file(path.clone())?)),
        SnapshotLocation::Object(object) => {
            let siblings =
                list_snapshots(&SnapshotLocation::Object(object.parent()), store, now).await?;
            let mut siblings = siblings.snapshots.into_iter();
            Ok(siblings.find(|stored| stored.location == *location))
        }
    }
}

/// Returns true if a key of a store stands for the snapshots below it. One without a final slash does
/// so unless it is named like a snapshot, or there is such an object.
///
/// # Errors
/// The store can't be reached.
pub async fn is_prefix(object: &ObjectLocation, store: &S3Access) -> Result<bool, S3Error> {
    if object.key.is_empty() || object.key.ends_with('/') {
        return Ok(true);
    }
    let name = object.key.rsplit('/').next().unwrap_or_default();
    if is_snapshot_name(name) || time_from_name(name).is_some() {
        return Ok(false);
    }
    match S3Client::new(store, &object.bucket)?
        .size_of(&object.key)
        .await
    {
        Ok(size) => Ok(size.is_none()),
        // Credentials for one prefix are not told whether anything is beside it.
        Err(error) if error.status().is_some() => Ok(true),
        Err(error) => Err(error),
    }
}

/// Lists the snapshots in a directory or below a prefix.
pub async fn list_snapshots(
    location: &SnapshotLocation,
    store: Option<&S3Access>,
    now: Timestamp,
) -> Result<SnapshotListing, ListError> {
    match (location, store) {
        (SnapshotLocation::Path(path), _) => Ok(list_directory(path, now)?),
        (SnapshotLocation::Object(prefix), Some(access)) => {
            Ok(list_remote(access, prefix, now).await?)
        }
        (SnapshotLocation::Object(_), None) => Err(ListError::NoStore(location.clone())),
    }
}
