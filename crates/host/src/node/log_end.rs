//! Finds the last entry of a member's log. Its host reads the log, of which a segment has 64 MB.

use std::io::BufReader;

use etcdha_formats::datadir::wal::{LogEnd, log_end};

use crate::HostPath;
use crate::files::{self, FileError, failed};
use crate::remote::Request;

/// Returns the last entry of the whole log. A newly created segment has no entries yet.
///
/// # Errors
/// The log can't be listed or read. A segment on a damaged part of the disk is skipped instead.
pub fn read_log_end(log: &HostPath) -> Result<Option<LogEnd>, FileError> {
    log.dispatch(Request::LogEnd, |log| {
        let mut names = files::list(log)?;
        names.retain(|name| name.ends_with(".wal"));
        for name in names.iter().rev() {
            let path = log.join(name);
            let file = BufReader::with_capacity(1 << 20, files::open_regular(&path)?);
            match log_end(file).map_err(failed("read", &path)) {
                Ok(None) => {}
                Err(error) if error.is_media_error() => {}
                found => return found,
            }
        }
        Ok(None)
    })
}
