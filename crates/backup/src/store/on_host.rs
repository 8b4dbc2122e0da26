//! Lists the backups in a directory of another host, from its names and records.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_formats::snapshot::packing::is_snapshot_name;
use etcdha_formats::snapshot::saved_files::FILES_SUFFIX;
use etcdha_formats::snapshot::segments::SEGMENTS;
use etcdha_host::Host;
use etcdha_host::files::{self, FileError};
use jiff::Timestamp;

use super::list::{SnapshotListing, state_from_record, stored};
use super::named::time_from_name;
use super::segments::list_directories;

/// Lists the snapshots and the segments in a directory of a host. Their locations are paths on that
/// host. A directory that does not exist has none.
///
/// # Errors
/// The host or the directory can't be read.
pub fn list_on_host(
    host: &Host,
    directory: &Path,
    now: Timestamp,
) -> Result<SnapshotListing, FileError> {
    let place = host.path(directory);
    let sizes = BTreeMap::from_iter(files::list_with_sizes(&place)?);
    let mut found = SnapshotListing::default();
    for (name, size) in &sizes {
        let named = time_from_name(name);
        if name.starts_with('.') || (!is_snapshot_name(name) && named.is_none()) {
            continue;
        }
        let record_name = format!("{name}.json");
        let mut record = None;
        if sizes.contains_key(&record_name) {
            let limit = SnapshotRecord::MAX_BYTES + 1;
            let bytes = files::read_part(place.join(&record_name), 0, limit)?;
            record = Some(SnapshotRecord::parse(&bytes));
        }
        let state = state_from_record(record.as_ref(), *size);
        let written = match named {
            Some(time) => Some(time),
            None => modified_at(&place.join(name))?,
        };
        let location = directory.join(name).into();
        let mut one = stored(location, *size, written.unwrap_or_default(), record, state);
        one.note_archive(sizes.get(&format!("{name}{FILES_SUFFIX}")).copied());
        found.snapshots.push(one);
    }
    found.sort(now);
    found.add_timelines(list_directories(&place.join(SEGMENTS))?, now);
    Ok(found)
}

fn modified_at(path: &etcdha_host::HostPath) -> Result<Option<Timestamp>, FileError> {
    let modified = etcdha_host::stat::at(path)?.and_then(|found| found.modified);
    Ok(modified.and_then(|time| time.try_into().ok()))
}
