//! Encryption in the age format (<https://age-encryption.org/v1>), to X25519 recipients only, which
//! is all that unattended use needs.

use std::error::Error;
use std::io::{self, BufRead, Read, Write};

use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, x25519};

use super::unpack::{SourceError, classify_error};
use super::{Identities, Layer, Recipient, UnpackError};

/// Limits for a header, enough for 2,000 recipients. The age crate has none, and parses the whole
/// header again after each line.
const MAX_HEADER_BYTES: u64 = 1 << 20;
const MAX_HEADER_LINES: usize = 4096;

/// The payload was modified or truncated.
#[derive(Debug, thiserror::Error)]
#[error("the contents were changed or cut off")]
pub(super) struct Tampered;

/// Writes the header, and returns the writer of the payload.
pub(super) fn encrypted<W: Write>(to: W, recipients: &[Recipient]) -> io::Result<StreamWriter<W>> {
    let keys = recipients.iter().map(|it| it.to_string().parse());
    let keys: Vec<x25519::Recipient> = keys.collect::<Result<_, _>>().map_err(io::Error::other)?;
    let encryptor = Encryptor::with_recipients(keys.iter().map(|key| key as _));
    encryptor.map_err(io::Error::other)?.wrap_output(to)
}

/// Verifies the header, and returns the reader of the payload.
pub(super) fn decrypted<'a>(
    mut from: impl BufRead + 'a,
    identities: Option<&Identities>,
) -> Result<impl Read + 'a, UnpackError> {
    let damaged = |why: &str| UnpackError::Damaged {
        layer: Layer::Age,
        why: why.to_owned(),
        bytes: 0,
    };
    let failed = |error| match (error, identities) {
        (DecryptError::Io(error), _) => classify_error(&[Layer::Age], error, 0),
        (DecryptError::NoMatchingKeys, None) => UnpackError::NoIdentity,
        (DecryptError::NoMatchingKeys, Some(keys)) => {
            UnpackError::NoMatchingIdentity(keys.recipients())
        }
        (DecryptError::UnknownFormat, _) => damaged("the header: another version of the format"),
        _ => damaged("the header was changed"),
    };
    let header = read_header(&mut from).map_err(|error| failed(error.into()))?;
    let decryptor = Decryptor::new_buffered(io::Cursor::new(header).chain(from)).map_err(failed)?;
    if decryptor.is_scrypt() {
        return Err(UnpackError::Passphrase);
    }
    let keys = identities.into_iter().flat_map(|keys| &keys.0);
    decryptor
        .decrypt(keys.map(|key| key as _))
        .map(Payload)
        .map_err(failed)
}

/// Reads up to and including the line of the MAC.
fn read_header(from: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let (mut from, mut header) = (from.take(MAX_HEADER_BYTES), Vec::new());
    for _ in 0..MAX_HEADER_LINES {
        let start = header.len();
        from.read_until(b'\n', &mut header)?;
        match &header[start..] {
            [b'-', b'-', b'-', .., b'\n'] => return Ok(header),
            [.., b'\n'] => {}
            _ if from.limit() == 0 => break,
            _ => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
    Err(io::Error::other("the header is too long"))
}

/// Marks errors as age's, so that a layer inside it is not blamed for them.
struct Payload<R>(R);

impl<R: Read> Read for Payload<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(|error| {
            let is_of_file = error
                .get_ref()
                .is_some_and(<dyn Error + Send + Sync>::is::<SourceError>);
            if is_of_file || error.kind() == io::ErrorKind::Interrupted {
                return error;
            }
            io::Error::new(io::ErrorKind::InvalidData, Tampered)
        })
    }
}
