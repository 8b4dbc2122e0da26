//! Reads a member's write-ahead log. Its own host does that, because a segment has 64 MB.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;

use etcdha_formats::datadir::wal::{ClientWrites, LogEnd, SEGMENT_NAME, client_writes, log_end};

use crate::HostPath;
use crate::files::{self, FileError, failed};
use crate::remote::Request;

/// Returns the names of the segments in a log's directory, the oldest first.
///
/// # Errors
/// The directory exists, and can't be listed.
pub fn log_segments(log: impl Into<HostPath>) -> Result<Vec<String>, FileError> {
    let mut names = files::list(log)?;
    names.retain(|name| name.ends_with(".wal"));
    Ok(names)
}

pub(super) fn read_segment<T>(
    path: &Path,
    read: impl FnOnce(BufReader<File>) -> io::Result<T>,
) -> Result<T, FileError> {
    let file = BufReader::with_capacity(1 << 20, files::open_regular(path)?);
    read(file).map_err(failed("read", path))
}

/// Returns the last entry of the whole log. A newly created segment has no entries yet.
///
/// # Errors
/// The log can't be listed or read. A segment on a damaged part of the disk is skipped instead.
pub fn read_log_end(log: &HostPath) -> Result<Option<LogEnd>, FileError> {
    log.dispatch(Request::LogEnd, |log| {
        for name in log_segments(log)?.iter().rev() {
            match read_segment(&log.join(name), log_end) {
                Ok(None) => {}
                Err(error) if error.is_media_error() => {}
                found => return found,
            }
        }
        Ok(None)
    })
}

/// Reads a log on this machine or a mount, newest segment first, up to the first segment that has
/// a client write.
///
/// # Errors
/// The log can't be listed or read.
pub fn read_client_writes(log: &Path) -> Result<ClientWrites, FileError> {
    let mut is_intact = true;
    for name in log_segments(log)?.iter().rev() {
        let mut found = read_segment(&log.join(name), client_writes)?;
        is_intact &= found.is_complete;
        if found.last.is_some() || name == SEGMENT_NAME {
            found.is_complete = is_intact && name == SEGMENT_NAME;
            return Ok(found);
        }
    }
    Ok(ClientWrites::default())
}
