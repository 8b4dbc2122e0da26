//! Reads a member's keys of the v2 API from its data directory, whether or not it runs.

use std::path::Path;

use etcdha_formats::datadir::wal::apply_v2_requests;
use etcdha_formats::datadir::{V2Keys, read_snap};

use super::member_log::{log_segments, read_segment};
use crate::files::{self, FileError};

/// Returns the top-level keys that the `.snap` files and the log in these local directories show.
/// Damaged files and records are skipped.
///
/// # Errors
/// A directory can't be listed, or a file can't be read.
pub fn read_v2_keys(snap_dir: &Path, log_dir: &Path) -> Result<Vec<String>, FileError> {
    let mut keys = newest_snap(snap_dir)?;
    let segments = log_segments(log_dir)?;
    let begins_before_snap =
        |name: &String| first_index(name).is_some_and(|index| index <= keys.snap_index());
    let first_needed = segments.iter().rposition(begins_before_snap).unwrap_or(0);
    for name in &segments[first_needed..] {
        read_segment(&log_dir.join(name), |segment| {
            apply_v2_requests(segment, &mut keys)
        })?;
    }
    Ok(keys.into_paths())
}

fn newest_snap(snap_dir: &Path) -> Result<V2Keys, FileError> {
    let names = files::list(snap_dir)?;
    for name in names.iter().rev().filter(|name| name.ends_with(".snap")) {
        // A running member deletes its old files.
        let bytes = files::read_optional(snap_dir.join(name))?.unwrap_or_default();
        if let Ok(keys) = read_snap(&bytes).and_then(|snap| V2Keys::in_snap(&snap)) {
            return Ok(keys);
        }
    }
    Ok(V2Keys::default())
}

/// A segment is named `SEQUENCE-INDEX.wal`, after the index of its first entry in hex.
fn first_index(name: &str) -> Option<u64> {
    let (_, index) = name.strip_suffix(".wal")?.split_once('-')?;
    u64::from_str_radix(index, 16).ok()
}
