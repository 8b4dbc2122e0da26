//! Generates the name of a snapshot if the operator gave only a directory or a prefix.
//!
//! Two runs may start in the same second, on two hosts or with two state directories. Each gets a
//! unique name.

use std::path::{Path, PathBuf};

use etcdha_clients::s3::{S3Client, S3Error};
use etcdha_formats::snapshot::record_path;
use etcdha_model::ObjectLocation;

use super::SaveRequest;

/// The maximum number of unique names for snapshots taken in the same second.
const MAX_NAMES: u32 = 100;

/// A name such as `prod-20260203T040506Z.db`, so that sorting by name sorts by time.
pub(super) fn file_name(request: &SaveRequest) -> String {
    let name = request.cluster_name.as_deref().unwrap_or("etcd");
    let time = request.now.strftime("%Y%m%dT%H%M%SZ");
    format!("{name}-{time}.db{}", request.encoding.extension())
}

/// Returns `path`, or the first numbered variant that is unused in its directory.
pub(super) fn free_path(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut names = with_numbers(&name).map(|name| path.with_file_name(name));
    let exists = |path: &Path| path.symlink_metadata().is_ok();
    names
        .find(|path| !exists(path) && !exists(&record_path(path)))
        .unwrap_or_else(|| path.to_owned())
}

/// Returns `object`, or the first numbered variant that is unused. A client that may write but not
/// read gets the first one.
///
/// # Errors
/// A request to the store failed.
pub(super) async fn free_key(
    client: &S3Client,
    object: &ObjectLocation,
) -> Result<ObjectLocation, S3Error> {
    let name = object.key.rsplit('/').next().unwrap_or_default();
    for name in with_numbers(name) {
        let object = object.parent().join(&name);
        match client.size_of(&object.key).await {
            Ok(Some(_)) => {}
            Err(error) if error.status() != Some(403) => return Err(error),
            Ok(None) | Err(_) => return Ok(object),
        }
    }
    Ok(object.clone())
}

/// `x.db.zst`, `x-2.db.zst`, `x-3.db.zst` …
fn with_numbers(name: &str) -> impl Iterator<Item = String> {
    let (stem, suffix) = name.split_at(name.rfind(".db").unwrap_or(name.len()));
    let others = (2..=MAX_NAMES).map(move |number| format!("{stem}-{number}{suffix}"));
    std::iter::once(name.to_owned()).chain(others)
}

#[cfg(test)]
mod tests {
    use etcdha_host::files::write_new;

    use super::*;

    #[test]
    fn a_name_that_is_taken_gets_a_number() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("my.db-20260203T040506Z.db.zst");
        assert_eq!(free_path(&path), path);
        write_new(&path, b"", 0o600).unwrap();
        let second = free_path(&path);
        assert!(second.ends_with("my.db-20260203T040506Z-2.db.zst"));
        // A record left by a killed prune must not be mistaken for that of the new snapshot.
        write_new(record_path(&second), b"", 0o600).unwrap();
        assert!(free_path(&path).ends_with("my.db-20260203T040506Z-3.db.zst"));
    }
}
