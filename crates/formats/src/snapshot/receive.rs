//! Receives a snapshot from a member, hashing it while it is written and comparing the result with
//! the trailing digest.
//!
//! Invariant: memory does not grow with the snapshot. Only the last 32 bytes are held back from the
//! hash, because they are not known to be the digest until the stream ends.

use std::io::{self, Write};

use etcdha_model::Sha256;

/// The size of the trailing SHA-256.
const DIGEST_BYTES: usize = 32;

/// etcd writes whole pages, and no page is smaller than this.
const SMALLEST_PAGE: u64 = 512;

/// Writes and hashes the chunks of a snapshot stream.
pub struct Receiver<W> {
    file: W,
    hash: Sha256,
    checksum: u32,
    image_bytes: u64,
    // The last bytes so far: hashed only once others follow.
    tail: Vec<u8>,
}

/// A snapshot that was received intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Received {
    /// The size of the database image, without the digest.
    pub image_bytes: u64,
    /// The SHA-256 of the image, on which the server and the written bytes agree.
    pub digest: [u8; DIGEST_BYTES],
    /// SHA-256 of the whole file, the digest included.
    pub file_digest: [u8; DIGEST_BYTES],
    /// The CRC-32C of the image, to check it when it is read back.
    pub checksum: u32,
}

/// Why a snapshot was not received intact.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The file can't be written.
    #[error(transparent)]
    Write(#[from] io::Error),
    /// The stream ended before the digest.
    #[error("the stream ended after {bytes} bytes, without the SHA-256 that ends a snapshot")]
    NoDigest {
        /// The number of bytes received.
        bytes: u64,
    },
    /// The received bytes don't match the server's digest.
    #[error("the {bytes} bytes received don't match the server's SHA-256")]
    Mismatch {
        /// The size of the image.
        bytes: u64,
    },
}

impl<W: Write> Receiver<W> {
    /// Creates a receiver that writes to `file`.
    pub fn new(file: W) -> Self {
        Self {
            file,
            hash: Sha256::default(),
            checksum: 0,
            image_bytes: 0,
            tail: Vec::with_capacity(DIGEST_BYTES),
        }
    }

    /// Writes and hashes the next chunk.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn write_chunk(&mut self, chunk: &[u8]) -> Result<(), ReceiveError> {
        self.file.write_all(chunk)?;
        if chunk.len() >= DIGEST_BYTES {
            let (body, tail) = chunk.split_at(chunk.len() - DIGEST_BYTES);
            self.hash_tail(DIGEST_BYTES);
            self.hash.update(body);
            self.checksum = crc32c::crc32c_append(self.checksum, body);
            self.image_bytes += body.len() as u64;
            self.tail.extend_from_slice(tail);
        } else {
            self.tail.extend_from_slice(chunk);
            let surplus = self.tail.len().saturating_sub(DIGEST_BYTES);
            self.hash_tail(surplus);
        }
        Ok(())
    }

    /// Hashes the first `count` of the bytes that were held back.
    fn hash_tail(&mut self, count: usize) {
        let count = count.min(self.tail.len());
        self.hash.update(&self.tail[..count]);
        self.checksum = crc32c::crc32c_append(self.checksum, &self.tail[..count]);
        self.image_bytes += count as u64;
        self.tail.drain(..count);
    }

    /// Checks the digest and returns the file.
    ///
    /// # Errors
    /// The digest is missing or does not match.
    pub fn finish(self) -> Result<(W, Received), ReceiveError> {
        let bytes = self.image_bytes + self.tail.len() as u64;
        let is_whole = self.image_bytes > 0 && self.image_bytes.is_multiple_of(SMALLEST_PAGE);
        let digest: [u8; DIGEST_BYTES] = match self.tail.as_slice().try_into() {
            Ok(digest) if is_whole => digest,
            _ => return Err(ReceiveError::NoDigest { bytes }),
        };
        let mut whole = self.hash.clone();
        whole.update(digest);
        let computed: [u8; DIGEST_BYTES] = self.hash.finish();
        if computed != digest {
            let bytes = self.image_bytes;
            return Err(ReceiveError::Mismatch { bytes });
        }
        let image_bytes = self.image_bytes;
        Ok((
            self.file,
            Received {
                image_bytes,
                digest,
                file_digest: whole.finish(),
                checksum: self.checksum,
            },
        ))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn receive<'a>(pieces: impl Iterator<Item = &'a [u8]>) -> Result<Vec<u8>, ReceiveError> {
        let mut receiver = Receiver::new(Vec::new());
        for chunk in pieces {
            receiver.write_chunk(chunk)?;
        }
        receiver.finish().map(|(file, received)| {
            assert_eq!(received.image_bytes + 32, file.len() as u64);
            assert_eq!(
                received.file_digest.as_slice(),
                Sha256::digest(&file).as_slice()
            );
            file
        })
    }

    fn snapshot(pages: usize) -> Vec<u8> {
        let mut bytes: Vec<u8> = (0..pages * 512).map(|at| (at * 7 % 251) as u8).collect();
        let digest = Sha256::digest(&bytes);
        bytes.extend_from_slice(&digest);
        bytes
    }

    proptest! {
        #[test]
        fn any_cut_into_pieces_gives_the_same_file(pages in 1usize..6, size in 1usize..600) {
            let whole = snapshot(pages);
            prop_assert_eq!(receive(whole.chunks(size)).unwrap(), whole);
        }

        #[test]
        fn a_flipped_bit_is_noticed(pages in 1usize..4, at in 0usize..2000, size in 1usize..600) {
            let mut whole = snapshot(pages);
            let at = at % whole.len();
            whole[at] ^= 1;
            let error = receive(whole.chunks(size)).unwrap_err();
            let is_known = matches!(error, ReceiveError::Mismatch { .. });
            prop_assert!(is_known);
        }

        #[test]
        fn an_early_end_is_noticed(pages in 1usize..4, missing in 1usize..512) {
            let whole = snapshot(pages);
            let cut = &whole[..whole.len() - missing];
            let error = receive(cut.chunks(100)).unwrap_err();
            let is_known = matches!(error, ReceiveError::NoDigest { .. } | ReceiveError::Mismatch { .. });
            prop_assert!(is_known);
        }
    }

    #[test]
    fn an_empty_stream_is_not_a_snapshot() {
        assert!(receive(std::iter::empty()).is_err());
        assert!(receive([Sha256::digest(b"").as_slice()].into_iter()).is_err());
    }
}
