//! Reads the snapshot that is to be restored.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::sync::Arc;

use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::snapshot::restore::predict_hash_kv;
use etcdha_formats::snapshot::{SnapshotError, ValueGroup, leases_and_auth, value_groups};
use etcdha_host::files::{self, FileError};
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::restoring::{FoundEncryption, InspectedSnapshot, ObservedApiserver};

use super::ClusterRestoreRequest;
use crate::snapshot::restore::{self, ObserveError};

/// Reads the whole snapshot. `progress` receives the bytes read and the total; returning false
/// cancels.
///
/// # Errors
/// If the file can't be read, or reading is cancelled.
pub fn observe_snapshot(
    request: &ClusterRestoreRequest,
    progress: &(dyn Fn(u64, u64) -> bool + Sync),
) -> Result<InspectedSnapshot, ObserveError> {
    let opened = request.opened.as_ref();
    let contents = restore::snapshot(&request.snapshot, opened, progress)?;
    let first = contents.as_ref().ok().and_then(|found| {
        let bump = i64::try_from(request.bump).ok()?;
        found.summary.revision.checked_add(bump)
    });
    let mut inspected = InspectedSnapshot {
        contents,
        expected_hash: None,
        users: None,
    };
    // Errors in reading the file were already reported above.
    if first.is_some()
        && let Ok(image) = Image::open(snapshot_file(request)?)
    {
        inspected.expected_hash = predict_hash_kv(&image, first, &|_| true).ok();
        let auth = leases_and_auth(&image).unwrap_or_default();
        inspected.users = auth.auth_enabled.then_some(auth.users);
    }
    Ok(inspected)
}

/// Opens the plain snapshot.
pub(super) fn snapshot_file(request: &ClusterRestoreRequest) -> Result<Arc<File>, FileError> {
    match &request.opened {
        Some(file) => Ok(file.clone()),
        None => Ok(Arc::new(files::open_regular(&request.snapshot)?)),
    }
}

/// Groups the snapshot's values. That takes two more passes over the file, so it is skipped if
/// there is no apiserver, or nothing is encrypted on either side.
pub(super) fn stored_values(
    request: &ClusterRestoreRequest,
    snapshot: &InspectedSnapshot,
    apiservers: &[ObservedApiserver],
) -> Result<BTreeSet<ValueGroup>, FileError> {
    let Ok(contents) = &snapshot.contents else {
        return Ok(BTreeSet::new());
    };
    let needs_keys = !contents.summary.encryption_keys.is_empty();
    let is_relevant = |apiserver: &ObservedApiserver| {
        matches!(apiserver.manifest, FoundManifest::One(_))
            && (needs_keys || apiserver.encryption != FoundEncryption::None)
    };
    if !apiservers.iter().any(is_relevant) {
        return Ok(BTreeSet::new());
    }
    let image = Image::open(snapshot_file(request)?).map_err(SnapshotError::from);
    let groups = image.and_then(|image| value_groups(&image));
    groups.map_err(|error| FileError {
        action: "read",
        path: request.snapshot.clone(),
        source: io::Error::other(error),
    })
}
