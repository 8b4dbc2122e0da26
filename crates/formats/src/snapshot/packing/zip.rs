//! A streaming ZIP reader (APPNOTE.TXT 6.3.10, sections 4.3 to 4.5). It handles what `zip`, Go and
//! Python write, in one pass and without the central directory.

use std::io::{self, BufRead, Read};

use flate2::bufread::DeflateDecoder;
use flate2::{Crc, CrcReader};

/// Signatures, in file byte order.
const FILE: [u8; 4] = *b"PK\x03\x04";
const DESCRIPTOR: [u8; 4] = *b"PK\x07\x08";
const DIRECTORY: [[u8; 4]; 3] = [*b"PK\x01\x02", *b"PK\x05\x06", *b"PK\x06\x06"];

/// General purpose bit flags (4.4.4).
const ENCRYPTED: u16 = 1;
const HAS_DESCRIPTOR: u16 = 1 << 3;

/// Compression methods (4.4.5).
const STORED: u16 = 0;
const DEFLATED: u16 = 8;

/// The placeholder for a size that is in the extra field (4.5.3), and that field's id.
const ZIP64_SIZE: u32 = u32::MAX;
const ZIP64: u16 = 1;

/// Creates the error for a damaged archive.
pub(super) fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// A feature that unzip supports and this reader does not.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unsupported(pub(super) &'static str);

/// A local file header.
struct Header {
    flags: u16,
    method: u16,
    crc: u32,
    compressed_size: u64,
    is_zip64: bool,
}

/// Calls `each` with the contents of every file in turn, and verifies their checksums.
///
/// # Errors
/// An I/O error wrapping [`Unsupported`], an error from `each`, or a damaged archive.
pub(super) fn files<E: From<io::Error>>(
    from: &mut dyn BufRead,
    mut each: impl FnMut(&mut dyn Read) -> Result<(), E>,
) -> Result<(), E> {
    while let Some(header) = next(from)? {
        let (crc, compressed_size) = match header.method {
            _ if header.flags & ENCRYPTED != 0 => return Err(unsupported("it is encrypted").into()),
            DEFLATED => {
                let mut contents = CrcReader::new(DeflateDecoder::new(&mut *from));
                each(&mut contents)?;
                io::copy(&mut contents, &mut io::sink())?;
                (contents.crc().sum(), contents.into_inner().total_in())
            }
            STORED if header.flags & HAS_DESCRIPTOR == 0 => {
                let mut contents = CrcReader::new((&mut *from).take(header.compressed_size));
                each(&mut contents)?;
                io::copy(&mut contents, &mut io::sink())?;
                let crc: &Crc = contents.crc();
                let sum = crc.sum();
                if contents.into_inner().limit() > 0 {
                    return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
                }
                (sum, header.compressed_size)
            }
            _ => return Err(unsupported("it uses an unsupported compression method").into()),
        };
        let expected = match header.flags & HAS_DESCRIPTOR {
            0 => header.crc,
            _ => read_descriptor(
                from,
                header.is_zip64 || compressed_size >= ZIP64_SIZE.into(),
            )?,
        };
        if crc != expected {
            return Err(invalid("the checksum of a file in it does not match").into());
        }
    }
    Ok(())
}

fn unsupported(why: &'static str) -> io::Error {
    io::Error::other(Unsupported(why))
}

fn bytes<const N: usize>(from: &mut dyn BufRead) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from(u16_at(bytes, at)) | u32::from(u16_at(bytes, at + 2)) << 16
}

/// Reads the next local file header (4.3.7); `None` at the central directory.
fn next(from: &mut dyn BufRead) -> io::Result<Option<Header>> {
    let signature: [u8; 4] = bytes(from)?;
    if DIRECTORY.contains(&signature) {
        return Ok(None);
    }
    if signature != FILE {
        return Err(invalid("expected a file header or the central directory"));
    }
    let fixed: [u8; 26] = bytes(from)?;
    let (name, extra) = (u16_at(&fixed, 22), u16_at(&fixed, 24));
    io::copy(&mut from.take(name.into()), &mut io::sink())?;
    let mut more = Vec::new();
    from.take(extra.into()).read_to_end(&mut more)?;
    let large = zip64(&more);
    let compressed_size = u32_at(&fixed, 14);
    Ok(Some(Header {
        flags: u16_at(&fixed, 2),
        method: u16_at(&fixed, 4),
        crc: u32_at(&fixed, 10),
        compressed_size: match large {
            Some(large) if compressed_size == ZIP64_SIZE => large,
            _ => compressed_size.into(),
        },
        is_zip64: large.is_some(),
    }))
}

/// The compressed size from the ZIP64 extra field: the second of a local header's two sizes.
fn zip64(mut extra: &[u8]) -> Option<u64> {
    while extra.len() >= 4 {
        let (id, length) = (u16_at(extra, 0), usize::from(u16_at(extra, 2)));
        let field = extra.get(4..4 + length)?;
        if id == ZIP64 {
            let compressed_size = field.get(8..16).and_then(|bytes| bytes.try_into().ok());
            return Some(compressed_size.map_or(0, u64::from_le_bytes));
        }
        extra = &extra[4 + length..];
    }
    None
}

/// Reads the checksum from the data descriptor (4.3.9), whose signature is optional.
fn read_descriptor(from: &mut dyn BufRead, is_zip64: bool) -> io::Result<u32> {
    let first: [u8; 4] = bytes(from)?;
    let crc = match first {
        DESCRIPTOR => bytes(from)?,
        crc => crc,
    };
    if is_zip64 {
        bytes::<16>(from)?;
    } else {
        bytes::<8>(from)?;
    }
    Ok(u32::from_le_bytes(crc))
}
