//! Encrypts what a client and its agent send each other.
//!
//! ssh protects the way to the host, but the agent runs behind sudo. Where sudo logs input and output,
//! that log would get the key that encrypts Secrets and the snapshot of a restore, and such logs are
//! often sent elsewhere.
//!
//! Both ends make an X25519 key for this connection alone. ssh has already proven who they are.

use std::io::{self, Cursor, ErrorKind, Read, Write};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, Nonce, UnboundKey};
use aws_lc_rs::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::rand::SystemRandom;
use zeroize::Zeroizing;

/// The most bytes that are encrypted together.
const RECORD_BYTES: usize = 256 << 10;

const PUBLIC_KEY_BYTES: usize = 32;

/// The key of one direction, and the number of records that it has been used for.
struct Direction {
    key: LessSafeKey,
    records: u64,
}

impl Direction {
    /// The sender's public key tells the two directions apart.
    fn derive(secret: &[u8], sender: &[u8]) -> Result<Self, Unspecified> {
        let (extracted, context) = (Salt::new(HKDF_SHA256, &[]).extract(secret), [sender]);
        let key = UnboundKey::from(extracted.expand(&context, &AES_256_GCM)?);
        Ok(Self {
            key: LessSafeKey::new(key),
            records: 0,
        })
    }

    fn next_nonce(&mut self) -> Nonce {
        self.records += 1;
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(&self.records.to_be_bytes());
        Nonce::assume_unique_for_key(nonce)
    }
}

pub(super) struct Encrypting<W> {
    to: W,
    direction: Direction,
}

pub(super) struct Decrypting<R> {
    from: R,
    direction: Direction,
    record: Cursor<Zeroizing<Vec<u8>>>,
}

/// Agrees on keys with the other end, which calls this too.
pub(super) fn begin<R: Read, W: Write>(
    mut from: R,
    mut to: W,
) -> io::Result<(Decrypting<R>, Encrypting<W>)> {
    let private = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new()).map_err(damaged)?;
    let own = private.compute_public_key().map_err(damaged)?;
    to.write_all(own.as_ref())?;
    to.flush()?;
    let mut other = [0; PUBLIC_KEY_BYTES];
    from.read_exact(&mut other)?;
    let peer = UnparsedPublicKey::new(&X25519, other);
    let directions = agree_ephemeral(private, peer, Unspecified, |secret| {
        Ok((
            Direction::derive(secret, &other)?,
            Direction::derive(secret, own.as_ref())?,
        ))
    });
    let (incoming, outgoing) = directions.map_err(damaged)?;
    let reader = Decrypting {
        from,
        direction: incoming,
        record: Cursor::default(),
    };
    let writer = Encrypting {
        to,
        direction: outgoing,
    };
    Ok((reader, writer))
}

fn damaged<E>(_: E) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "its bytes were changed on the way")
}

impl<W: Write> Write for Encrypting<W> {
    /// A record is its length as a big-endian 32-bit integer, the encrypted bytes, and their tag.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(RECORD_BYTES)];
        let length = u32::try_from(bytes.len() + MAX_TAG_LEN).map_err(damaged)?;
        let mut record = [&length.to_be_bytes(), bytes, &[0; MAX_TAG_LEN]].concat();
        let (text, tag) = record[4..].split_at_mut(bytes.len());
        let nonce = self.direction.next_nonce();
        let sealed = (self.direction.key).seal_in_place_separate_tag(nonce, Aad::empty(), text);
        tag.copy_from_slice(sealed.map_err(damaged)?.as_ref());
        self.to.write_all(&record)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

impl<R: Read> Read for Decrypting<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.record.position() == self.record.get_ref().len() as u64 {
            let mut length = [0; 4];
            self.from.read_exact(&mut length)?;
            let length = u32::from_be_bytes(length) as usize;
            (length <= RECORD_BYTES + MAX_TAG_LEN).ok_or_else(|| damaged(()))?;
            let mut record = Zeroizing::new(vec![0; length]);
            self.from.read_exact(&mut record)?;
            let nonce = self.direction.next_nonce();
            let opened = (self.direction.key).open_in_place(nonce, Aad::empty(), &mut record);
            let length = opened.map_err(damaged)?.len();
            record.truncate(length);
            self.record = Cursor::new(record);
        }
        self.record.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;
    use std::thread;

    use super::*;

    #[test]
    fn the_bytes_arrive_and_do_not_show_on_the_way() {
        let (one, other) = UnixStream::pair().unwrap();
        let peer = thread::spawn(move || begin(other.try_clone().unwrap(), other).unwrap().0);
        let (_, sender) = begin(one.try_clone().unwrap(), one).unwrap();
        let mut sender = Encrypting {
            to: Vec::new(),
            direction: sender.direction,
        };
        let text = b"the-secret".repeat(RECORD_BYTES / 4);
        sender.write_all(&text).unwrap();
        assert_eq!(memchr::memmem::find(&sender.to, b"the-secret"), None);

        *sender.to.last_mut().unwrap() ^= 1;
        let mut receiver = Decrypting {
            from: sender.to.as_slice(),
            direction: peer.join().unwrap().direction,
            record: Cursor::default(),
        };
        let mut received = Vec::new();
        let error = receiver.read_to_end(&mut received).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
        assert!(received == text[..2 * RECORD_BYTES]);
    }
}
