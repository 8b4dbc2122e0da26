//! Keeps copies of a file that changes often on other hosts, and sends only what has changed.
//!
//! A version is compressed with the one before as its dictionary, as by `zstd --patch-from`. Its
//! checksum shows whether a host really has that one.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::LazyLock;

use zstd::stream::{Decoder, Encoder};

use crate::files::{self, FileError, failed};
use crate::remote::Request;
use crate::{HostPath, parallel_map};

/// The first level that searches all of a large dictionary.
const LEVEL: i32 = 3;

/// zstd's largest window that every reader accepts, as a power of two.
const WINDOW: u32 = 27;

/// Makes `text` the contents of these files, which only their owner can read. They are expected to have
/// `previous`, but need not. Returns a result for each.
pub fn replace_all(paths: &[HostPath], previous: &[u8], text: &[u8]) -> Vec<Result<(), FileError>> {
    let change = LazyLock::new(|| pack(previous, text));
    let whole = LazyLock::new(|| pack(&[], text));
    parallel_map(paths, |path| {
        let Some((host, on_host)) = path.remote() else {
            return write(path.path(), text);
        };
        let send = |packed: &io::Result<Vec<u8>>| {
            let packed = packed.as_ref();
            let packed = packed.map_err(|error| path.error("write", error.kind().into()))?;
            let request = Request::WriteVersion(on_host.to_owned());
            host.request::<bool>(&request, packed).map(|(fits, _)| fits)
        };
        let is_written = send(&change)? || send(&whole)?;
        is_written.ok_or_else(|| path.error("write", io::ErrorKind::InvalidData.into()))
    })
}

/// The agent's part. Returns false, and writes nothing, if the change is to another version.
pub(crate) fn apply(path: &Path, change: &[u8]) -> Result<bool, FileError> {
    let previous = files::read_optional(path)?.unwrap_or_default();
    let decoder = Decoder::with_ref_prefix(change, &previous);
    let mut text = Vec::new();
    let unpacked = decoder
        .map_err(failed("write", path))?
        .read_to_end(&mut text);
    if unpacked.is_ok() {
        write(path, &text)?;
    }
    Ok(unpacked.is_ok())
}

fn write(path: &Path, text: &[u8]) -> Result<(), FileError> {
    files::ensure_dir(path.parent().unwrap_or(path), 0o700)?;
    files::write_atomic(path, text, 0o600)
}

fn pack(previous: &[u8], text: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = Encoder::with_ref_prefix(Vec::new(), LEVEL, previous)?;
    encoder.include_checksum(true)?;
    encoder.long_distance_matching(true)?;
    encoder.window_log(WINDOW)?;
    encoder.set_pledged_src_size(Some(text.len() as u64))?;
    encoder.write_all(text)?;
    encoder.finish()
}

#[cfg(test)]
mod tests {
    use etcdha_model::{Sha256, hex};

    use super::*;

    /// Returns 2 MB that hardly compress, and in which one line is marked.
    fn version(marked: u32) -> Vec<u8> {
        let line = |number: u32| {
            let digest = hex(&Sha256::digest(number.to_be_bytes()));
            format!("{digest} {}\n", number == marked)
        };
        String::from_iter((0..30_000).map(line)).into_bytes()
    }

    #[test]
    fn a_change_is_small_and_fits_only_the_version_that_it_was_made_for() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("new/file");
        let [first, second, third] = [10, 20_000, 29_000].map(version);
        let change = pack(&first, &second).unwrap();
        assert!(change.len() < 1000, "{}", change.len());
        assert!(!apply(&path, &change).unwrap() && !path.exists());
        for (held, result) in [(&third, &third), (&first, &second)] {
            assert!(apply(&path, &pack(&[], held).unwrap()).unwrap());
            assert_eq!(apply(&path, &change).unwrap(), held == &first);
            assert!(files::read(&path).unwrap() == *result);
        }
        assert!(!apply(&path, &change[..change.len() - 1]).unwrap());
    }
}
