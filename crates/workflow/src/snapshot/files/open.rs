//! Reads the archive beside a snapshot, and decrypts its files into memory.

use std::collections::BTreeMap;

use etcdha_backup::source::{Source, SourceError, SourceRequest, identities};
use etcdha_clients::s3::S3Client;
use etcdha_formats::snapshot::packing::decrypt;
use etcdha_formats::snapshot::saved_files::{FILES_SUFFIX, SavedFiles};
use etcdha_host::{files, stat};
use etcdha_inventory::backup_files::OpenedFiles;
use etcdha_model::{Sha256, SnapshotLocation, hex};
use zeroize::Zeroizing;

/// Opens the files that belong to a snapshot. Returns `None` if it was saved without them.
///
/// # Errors
/// The archive is gone or damaged, or the identity does not decrypt it.
pub async fn open(
    request: &SourceRequest,
    source: &Source,
) -> Result<Option<OpenedFiles>, SourceError> {
    let location = source.location.with_suffix(FILES_SUFFIX);
    let recorded = source.record.as_ref().and_then(|it| it.files.as_ref());
    let damaged = |why: String| SourceError::DamagedFiles {
        location: location.clone(),
        why,
    };
    let Some(archive) = fetch(request, &location).await? else {
        return match recorded {
            Some(_) => Err(damaged("it is not there".to_owned())),
            None => Ok(None),
        };
    };
    let found = hex(&Sha256::digest(&archive));
    if let Some(recorded) = recorded.filter(|recorded| recorded.sha256 != found) {
        return Err(SourceError::NotRecorded {
            location,
            found,
            expected: recorded.sha256.clone(),
        });
    }
    let saved = SavedFiles::parse(&archive).map_err(|error| damaged(error.to_string()))?;
    let identities = request.identity.as_deref().map(identities).transpose()?;
    let mut contents = BTreeMap::new();
    for (origin, host) in &saved.hosts {
        for file in &host.files {
            let plain = decrypt(&file.encrypted, identities.as_ref());
            let plain = plain.map_err(|source| SourceError::Decode {
                location: location.clone(),
                source,
                recipients: Vec::new(),
            })?;
            contents.insert((*origin, file.path.clone()), Zeroizing::new(plain));
        }
    }
    let mut opened = OpenedFiles::new(saved, contents);
    opened.records = vec![recorded.and(source.record.as_deref()).cloned()];
    Ok(Some(opened))
}

async fn fetch(
    request: &SourceRequest,
    location: &SnapshotLocation,
) -> Result<Option<Vec<u8>>, SourceError> {
    let ensure_fits = |size: u64| {
        if size <= SavedFiles::MAX_BYTES {
            return Ok(());
        }
        Err(SourceError::DamagedFiles {
            location: location.clone(),
            why: format!("it has {size} bytes, which is more than etcdha ever writes"),
        })
    };
    match location {
        SnapshotLocation::Path(path) => {
            let path = request.file(path);
            ensure_fits(stat::at(&path)?.map_or(0, |found| found.size))?;
            Ok(files::read_optional(&path)?)
        }
        SnapshotLocation::Object(object) => {
            let store = request.store.as_ref();
            let store = store.ok_or_else(|| SourceError::NoStore(object.clone()))?;
            let client = S3Client::new(store, &object.bucket)?;
            let Some(size) = client.size_of(&object.key).await? else {
                return Ok(None);
            };
            ensure_fits(size)?;
            let mut archive = Vec::new();
            client
                .fetch(&object.key, size, &mut archive, |_| {})
                .await?;
            Ok(Some(archive))
        }
    }
}
