//! One-shot and streaming SHA-256.
//!
//! Uses aws-lc-rs, which also generates the keys. It selects the fastest implementation for each
//! processor, which matters for snapshots of several gigabytes.

use aws_lc_rs::digest::{Context, SHA256};

/// An incremental SHA-256 hasher.
#[derive(Clone)]
pub struct Sha256(Context);

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Sha256 {
    /// Returns the digest of `bytes`.
    pub fn digest(bytes: impl AsRef<[u8]>) -> [u8; 32] {
        let mut hash = Self::default();
        hash.update(bytes);
        hash.finish()
    }

    /// Feeds `bytes` to the hasher.
    pub fn update(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.update(bytes.as_ref());
    }

    /// The digest.
    pub fn finish(self) -> [u8; 32] {
        let mut digest = [0; 32];
        digest.copy_from_slice(self.0.finish().as_ref());
        digest
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn streaming_digest_matches_the_sha2_crate(pieces: Vec<Vec<u8>>) {
            let mut hash = Sha256::default();
            for piece in &pieces {
                hash.update(piece);
            }
            let expected: [u8; 32] = <sha2::Sha256 as sha2::Digest>::digest(pieces.concat()).into();
            prop_assert_eq!(hash.finish(), expected);
        }
    }
}
