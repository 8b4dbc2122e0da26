//! Random access to a large file on a host. From a remote host, only the needed blocks are fetched.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;

use std::sync::{Arc, Mutex, PoisonError};

use etcdha_formats::datadir::bolt::ReadAt;

use crate::files::{self, FileError};
use crate::{HostPath, stat};

/// Bytes fetched per request.
const BLOCK_BYTES: u64 = 64 << 10;

/// Most blocks that are cached.
const MAX_CACHED_BLOCKS: usize = 256;

/// An open file on a host.
#[derive(Debug)]
pub enum HostFile {
    /// On this machine.
    Local(File),
    Remote {
        path: HostPath,
        /// Its length when it was opened.
        size: u64,
        /// Cached blocks, by number.
        blocks: Mutex<BTreeMap<u64, Arc<Vec<u8>>>>,
    },
}

impl HostFile {
    /// Opens a regular file.
    ///
    /// # Errors
    /// It does not exist, is not a regular file, or can't be read.
    pub fn open(path: &HostPath) -> Result<Self, FileError> {
        let Some((host, _)) = path.remote() else {
            return files::open_regular(path).map(Self::Local);
        };
        // An earlier size or first block would not fit the blocks that are read now.
        host.forget_answers();
        Ok(Self::Remote {
            path: path.to_owned(),
            size: stat::require(path)?.size,
            blocks: Mutex::default(),
        })
    }
}

impl HostFile {
    /// Parses a file that may be missing or damaged; then the result is `None`.
    ///
    /// # Errors
    /// The connection was lost, so nothing is known about the file.
    pub fn parse<T>(
        path: &HostPath,
        parse: impl FnOnce(Self) -> Option<T>,
    ) -> Result<Option<T>, FileError> {
        let parsed = Self::open(path).ok().and_then(parse);
        if parsed.is_none()
            && let Err(error) = stat::at(path)
            && error.source.kind() == io::ErrorKind::NotConnected
        {
            return Err(error);
        }
        Ok(parsed)
    }
}

impl ReadAt for HostFile {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let (path, blocks) = match self {
            Self::Local(file) => return file.read_exact_at(buf, offset),
            Self::Remote { path, blocks, .. } => (path, blocks),
        };
        let mut filled = 0;
        while filled < buf.len() {
            let at = offset + filled as u64;
            let number = at / BLOCK_BYTES;
            let mut blocks = blocks.lock().unwrap_or_else(PoisonError::into_inner);
            let known = blocks.get(&number).cloned();
            let block = match known {
                Some(block) => block,
                None => {
                    let length = usize::try_from(BLOCK_BYTES).unwrap_or_default();
                    let read = files::read_part(path, number * BLOCK_BYTES, length);
                    let block = Arc::new(read.map_err(|error| error.source)?);
                    if blocks.len() == MAX_CACHED_BLOCKS {
                        blocks.clear();
                    }
                    blocks.insert(number, Arc::clone(&block));
                    block
                }
            };
            drop(blocks);
            let inside = usize::try_from(at % BLOCK_BYTES).unwrap_or_default();
            let found = block.get(inside..).unwrap_or_default();
            if found.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let length = found.len().min(buf.len() - filled);
            buf[filled..filled + length].copy_from_slice(&found[..length]);
            filled += length;
        }
        Ok(())
    }

    fn size(&self) -> io::Result<u64> {
        match self {
            Self::Local(file) => file.size(),
            Self::Remote { size, .. } => Ok(*size),
        }
    }
}
