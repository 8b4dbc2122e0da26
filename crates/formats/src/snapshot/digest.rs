//! The SHA-256 at the end of a snapshot, which shows that the image is what the server sent.
//!
//! Nothing else detects a flipped bit in a value.

use std::io;
use std::sync::mpsc;
use std::thread;

use etcdha_model::Sha256;

use crate::datadir::bolt::{BoltError, Image, ReadAt, Trailer};

const BLOCK_BYTES: u64 = 256 * 1024;
/// Blocks queued for hashing: few enough to stay in the CPU cache.
const QUEUED_BLOCKS: usize = 2;

/// Computes the SHA-256 of the first `bytes` bytes, reading sequentially in large blocks.
///
/// # Errors
/// The source fails or is too short.
pub fn digest<R: ReadAt + Sync + ?Sized>(source: &R, bytes: u64) -> io::Result<[u8; 32]> {
    digest_while(source, bytes, || true)
}

/// True if a snapshot ends with the SHA-256 of its contents.
///
/// # Errors
/// The source fails.
pub fn ends_with_own_digest<R: ReadAt + Sync>(image: &Image<R>) -> Result<bool, BoltError> {
    let length = image.digested_bytes();
    let found = digest(image.source(), length).map_err(|source| BoltError::Io {
        offset: 0,
        length,
        source,
    })?;
    Ok(image.trailer() == Trailer::Digest(found))
}

/// Like [`digest`], but stops and returns a meaningless value once `should_continue` returns false.
///
/// # Errors
/// As [`digest`].
pub fn digest_while<R: ReadAt + Sync + ?Sized>(
    source: &R,
    bytes: u64,
    should_continue: impl Fn() -> bool + Send,
) -> io::Result<[u8; 32]> {
    let mut hash = Sha256::default();
    read_while(source, bytes, should_continue, |block| hash.update(block))?;
    Ok(hash.finish())
}

/// Computes the CRC-32C of the first `bytes` bytes, to check that they have not changed.
///
/// # Errors
/// As [`digest`].
pub(super) fn checksum<R: ReadAt + Sync + ?Sized>(source: &R, bytes: u64) -> io::Result<u32> {
    let mut sum = 0;
    read_while(
        source,
        bytes,
        || true,
        |block| sum = crc32c::crc32c_append(sum, block),
    )?;
    Ok(sum)
}

/// Reads on a separate thread, because reading takes nearly as long as `consume`.
fn read_while<R: ReadAt + Sync + ?Sized>(
    source: &R,
    bytes: u64,
    should_continue: impl Fn() -> bool + Send,
    mut consume: impl FnMut(&[u8]),
) -> io::Result<()> {
    let (filled_tx, filled) = mpsc::sync_channel::<Vec<u8>>(QUEUED_BLOCKS);
    let (spare_tx, spare) = mpsc::channel::<Vec<u8>>();
    let read = move || {
        let mut offset = 0;
        while offset < bytes && should_continue() {
            let length = usize::try_from((bytes - offset).min(BLOCK_BYTES)).unwrap_or(0);
            let mut block = spare.try_recv().unwrap_or_default();
            block.resize(length, 0);
            source.read_exact_at(&mut block, offset)?;
            offset += length as u64;
            if filled_tx.send(block).is_err() {
                break;
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        let reading = scope.spawn(read);
        for block in filled {
            consume(&block);
            // Fails only after the last block, when the reader needs no more buffers.
            let _ = spare_tx.send(block);
        }
        reading
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
