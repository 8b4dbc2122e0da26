//! Checks that a stored snapshot is intact, by reading it in full.

use std::fs::File;
use std::path::Path;

use etcdha_clients::s3::{S3Access, S3Client};
use etcdha_formats::snapshot::verify::{VerifyOptions, verify};
use etcdha_formats::snapshot::{RecordedFile, SnapshotRecord, digest};
use etcdha_model::hex;
use etcdha_model::{ObjectLocation, SnapshotLocation};

use super::list::{State, StoredSnapshot};

/// Whether the snapshot can be restored. A plain file is verified. One that is compressed,
/// encrypted or in a store was verified when it was saved, and must have the SHA-256 of its record.
pub async fn is_intact(found: &StoredSnapshot, store: Option<&S3Access>) -> bool {
    let Some(record) = &found.record else {
        return false;
    };
    if matches!(found.state, State::Damaged(_)) {
        return false;
    }
    match (&found.location, store) {
        (SnapshotLocation::Path(path), _) => {
            let (path, record) = (path.clone(), record.clone());
            let read = tokio::task::spawn_blocking(move || is_intact_file(&path, &record));
            read.await.unwrap_or(false)
        }
        (SnapshotLocation::Object(object), Some(access)) => {
            let stored = record.stored.as_ref();
            match stored {
                Some(stored) => is_intact_object(object, stored, access).await,
                None => false,
            }
        }
        (SnapshotLocation::Object(_), None) => false,
    }
}

fn is_intact_file(path: &Path, record: &SnapshotRecord) -> bool {
    let Ok(file) = File::open(path) else {
        return false;
    };
    match &record.stored {
        Some(stored) if !record.is_plain() => {
            digest(&file, stored.size_bytes).is_ok_and(|found| hex(&found) == stored.sha256)
        }
        _ => verify(&file, VerifyOptions::default()).is_ok_and(|found| found.is_restorable()),
    }
}

async fn is_intact_object(
    object: &ObjectLocation,
    stored: &RecordedFile,
    access: &S3Access,
) -> bool {
    let Ok(client) = S3Client::new(access, &object.bucket) else {
        return false;
    };
    let size = stored.size_bytes;
    let fetched = client.fetch(&object.key, size, std::io::sink(), |_| {});
    let fetched = fetched.await;
    fetched.is_ok_and(|it| it.bytes == stored.size_bytes && hex(&it.sha256) == stored.sha256)
}
