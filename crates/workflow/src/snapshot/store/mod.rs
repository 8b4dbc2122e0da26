//! Lists (`etcdha snapshot list`) and prunes (`prune`) the snapshots in a directory or below a
//! prefix of a store.
//!
//! Invariant: only snapshots with a record of ours are ever removed, and never a cluster's newest
//! valid one.

mod integrity;
mod list;
mod named;
mod prune;
mod remote;
mod segments;

use etcdha_clients::s3::{S3Access, S3Error};
use etcdha_formats::snapshot::packing::is_snapshot_name;
use etcdha_host::files::FileError;
use etcdha_model::SnapshotLocation;
pub use integrity::is_intact;
use jiff::Timestamp;
#[cfg(test)]
pub(crate) use list::StoredUpload;
pub(crate) use list::list_directory;
pub use list::{SnapshotListing, State, StoredSnapshot};
pub(crate) use named::FOLLOWER_MARK;
use named::time_from_name;
pub use prune::{PruneDecision, PruneRequest, plan};
pub(crate) use remote::list_remote;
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

/// The newest snapshot in a directory or below a prefix, or the one that `location` names.
pub(crate) async fn newest_at(
    location: &SnapshotLocation,
    store: Option<&S3Access>,
    now: Timestamp,
) -> Result<Option<StoredSnapshot>, ListError> {
    match location {
        SnapshotLocation::Path(path) if !path.is_dir() => {
            Ok(Some(list::examine_file(path.clone())?))
        }
        SnapshotLocation::Object(object)
            if is_snapshot_name(&object.key) || time_from_name(&location.name()).is_some() =>
        {
            let siblings =
                list_snapshots(&SnapshotLocation::Object(object.parent()), store, now).await?;
            let mut siblings = siblings.snapshots.into_iter();
            Ok(siblings.find(|stored| stored.location == *location))
        }
        _ => Ok(list_snapshots(location, store, now).await?.snapshots.pop()),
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
