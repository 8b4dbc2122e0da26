//! Lists the snapshots below a prefix of an S3-compatible store from the object list and the
//! records, without downloading any.

use std::collections::BTreeMap;
use std::sync::Arc;

use etcdha_clients::s3::{ListedObject, S3Access, S3Client, S3Error};
use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_formats::snapshot::packing::is_snapshot_name;
use etcdha_formats::snapshot::saved_files::FILES_SUFFIX;
use etcdha_model::{ObjectLocation, SnapshotLocation};
use jiff::Timestamp;
use tokio::task::JoinSet;

use super::list::{ReadRecord, SnapshotListing, State, StoredUpload, state_from_record, stored};
use super::named::time_from_name;

/// How many records are read concurrently.
const CONCURRENCY: usize = 32;

/// If more records than this can't be read, the fault is the store's or that of the credentials.
const MAX_UNREADABLE: usize = 3;

/// The suffix of a record's name.
const RECORD: &str = ".json";

/// Lists the snapshots below a prefix.
///
/// # Errors
/// A request to the store failed or was refused.
pub async fn list_remote(
    access: &S3Access,
    prefix: &ObjectLocation,
    now: Timestamp,
) -> Result<SnapshotListing, S3Error> {
    let client = Arc::new(S3Client::new(access, &prefix.bucket)?);
    let below = prefix.join("").key;
    let listed = client.list(&below).await?;
    let listed: BTreeMap<String, ListedObject> = listed
        .into_iter()
        .map(|object| (object.key.clone(), object))
        .collect();
    let (mut records, unreadable) = read_records(&client, &listed).await?;
    let mut found = SnapshotListing::default();
    let location = |key: &str| {
        SnapshotLocation::Object(ObjectLocation {
            bucket: prefix.bucket.clone(),
            key: key.to_owned(),
        })
    };
    for (key, object) in &listed {
        let name = key.rsplit('/').next().unwrap_or_default();
        let named = time_from_name(name);
        if !is_snapshot_name(key) && named.is_none() {
            // Identifying its format would need a download.
            if !name.is_empty() && !key.ends_with(RECORD) && !key.ends_with(FILES_SUFFIX) {
                found.others.push((name.to_owned(), None));
            }
            continue;
        }
        let record = records.remove(key);
        let state = match unreadable.get(key) {
            Some(why) => State::Damaged(format!("its record can't be read: {why}")),
            None => state_from_record(record.as_ref(), object.size),
        };
        let written = named.or(object.modified).unwrap_or(Timestamp::UNIX_EPOCH);
        let mut one = stored(location(key), object.size, written, record, state);
        let archive = listed.get(&format!("{key}{FILES_SUFFIX}"));
        one.note_archive(archive.map(|archive| archive.size));
        found.snapshots.push(one);
    }
    // Records whose snapshots are not in the list.
    for (key, record) in records {
        if let Ok(record) = record {
            found.orphans.push((location(&key), record.taken_at));
        }
    }
    let uploads = client.uploads(&below).await?.into_iter();
    let uploads = uploads.filter(|upload| is_snapshot_name(&upload.key));
    found.uploads = uploads
        .map(|upload| StoredUpload {
            location: location(&upload.key),
            id: upload.id,
            begun: upload.started_at,
        })
        .collect();
    found.sort(now);
    Ok(found)
}

/// Reads the records among `listed`, by the keys of their snapshots. Also returns why some can't be
/// read.
async fn read_records(
    client: &Arc<S3Client>,
    listed: &BTreeMap<String, ListedObject>,
) -> Result<(BTreeMap<String, ReadRecord>, BTreeMap<String, String>), S3Error> {
    let keys = listed.keys().filter_map(|key| {
        let snapshot = key.strip_suffix(RECORD)?;
        let is_small = listed[key].size <= SnapshotRecord::MAX_BYTES as u64;
        (is_snapshot_name(snapshot) && is_small).then(|| snapshot.to_owned())
    });
    let mut keys = keys.collect::<Vec<_>>().into_iter();
    let mut reading = JoinSet::new();
    let (mut records, mut unreadable) = (BTreeMap::new(), BTreeMap::new());
    loop {
        while reading.len() < CONCURRENCY
            && let Some(key) = keys.next()
        {
            let client = client.clone();
            reading.spawn(async move {
                let bytes = client.get(&format!("{key}{RECORD}")).await;
                (key, bytes)
            });
        }
        let Some(read) = reading.join_next().await else {
            return Ok((records, unreadable));
        };
        let (key, bytes) = match read {
            Ok(read) => read,
            Err(join_error) => std::panic::resume_unwind(join_error.into_panic()),
        };
        match bytes {
            Ok(Some(bytes)) => drop(records.insert(key, SnapshotRecord::parse(&bytes))),
            // It was deleted after the listing.
            Ok(None) => {}
            Err(error) if unreadable.len() == MAX_UNREADABLE => return Err(error),
            Err(error) => drop(unreadable.insert(key, error.to_string())),
        }
    }
}
