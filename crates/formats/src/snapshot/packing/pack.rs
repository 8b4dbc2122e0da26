//! Packs a snapshot: compress, then encrypt, then count and hash what is stored.

use std::io::{self, Read, Write};

use age::stream::StreamWriter;
use etcdha_model::Sha256;
use flate2::write::GzEncoder;
use zstd::stream::write::Encoder as ZstdEncoder;

use super::encryption::encrypted;
use super::{Compression, Recipient};

/// The size of each read.
const BLOCK_BYTES: usize = 256 << 10;

/// How a snapshot is compressed and encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PackOptions {
    /// The compression, which is applied first.
    pub compression: Option<Compression>,
    /// The recipients to encrypt to; empty for no encryption.
    pub recipients: Vec<Recipient>,
}

/// The size and digest of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackSummary {
    /// The number of bytes written.
    pub bytes: u64,
    /// Their SHA-256.
    pub sha256: [u8; 32],
}

impl PackOptions {
    /// Returns true if the snapshot is neither compressed nor encrypted.
    pub fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    /// The extensions appended to a snapshot's name, such as `.zst` or `.gz.age`.
    pub fn extension(&self) -> String {
        let compressed = self.compression.map_or("", Compression::extension);
        let encrypted = if self.recipients.is_empty() {
            ""
        } else {
            ".age"
        };
        format!("{compressed}{encrypted}")
    }

    /// The largest possible output for `bytes` of input: incompressible data grows a little.
    pub fn max_output_bytes(&self, bytes: u64) -> u64 {
        // Overhead: zstd 1/256 and a frame; deflate's stored blocks 5 bytes per 16 KiB; age 16
        // bytes per 64 KiB and a header.
        bytes + bytes / 200 + (64 << 10)
    }
}

/// Compresses and encrypts `from` into `to`. `size` is the input's length, which a zstd frame
/// records. `should_continue` is polled, and cancels by returning false.
///
/// # Errors
/// Reading or writing fails; [`io::ErrorKind::Interrupted`] if cancelled.
pub fn pack(
    mut from: impl Read,
    size: u64,
    to: impl Write,
    options: &PackOptions,
    should_continue: impl Fn() -> bool,
) -> io::Result<PackSummary> {
    let counted = Counted {
        to,
        packed: 0,
        hash: Sha256::default(),
    };
    let mut writer = Compressor::begin(Encrypter::begin(counted, options)?, options, size)?;
    let mut block = vec![0; BLOCK_BYTES];
    loop {
        if !should_continue() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        match from.read(&mut block) {
            Ok(0) => break,
            Ok(count) => writer.write_all(&block[..count])?,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    let mut counted = writer.finish()?.finish()?;
    counted.to.flush()?;
    Ok(PackSummary {
        bytes: counted.packed,
        sha256: counted.hash.finish(),
    })
}

struct Counted<W> {
    to: W,
    packed: u64,
    hash: Sha256,
}

impl<W: Write> Write for Counted<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.to.write(bytes)?;
        self.hash.update(&bytes[..count]);
        self.packed += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

enum Encrypter<W: Write> {
    None(W),
    Age(Box<StreamWriter<W>>),
}

impl<W: Write> Encrypter<W> {
    fn begin(to: W, options: &PackOptions) -> io::Result<Self> {
        if options.recipients.is_empty() {
            return Ok(Self::None(to));
        }
        Ok(Self::Age(Box::new(encrypted(to, &options.recipients)?)))
    }

    fn finish(self) -> io::Result<W> {
        match self {
            Self::None(to) => Ok(to),
            Self::Age(writer) => writer.finish(),
        }
    }
}

impl<W: Write> Write for Encrypter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::None(to) => to.write(bytes),
            Self::Age(writer) => writer.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::None(to) => to.flush(),
            Self::Age(writer) => writer.flush(),
        }
    }
}

enum Compressor<W: Write> {
    None(W),
    Zstd(Box<ZstdEncoder<'static, W>>),
    Gzip(Box<GzEncoder<W>>),
}

impl<W: Write> Compressor<W> {
    fn begin(to: W, options: &PackOptions, size: u64) -> io::Result<Self> {
        Ok(match options.compression {
            None => Self::None(to),
            Some(Compression::Gzip(level)) => {
                let level = flate2::Compression::new(level.into());
                Self::Gzip(Box::new(GzEncoder::new(to, level)))
            }
            Some(Compression::Zstd(level)) => {
                let mut encoder = ZstdEncoder::new(to, level.into())?;
                // These let a reader know the size up front and detect damage.
                encoder.set_pledged_src_size(Some(size))?;
                encoder.include_checksum(true)?;
                Self::Zstd(Box::new(encoder))
            }
        })
    }

    fn finish(self) -> io::Result<W> {
        match self {
            Self::None(to) => Ok(to),
            Self::Zstd(encoder) => encoder.finish(),
            Self::Gzip(encoder) => encoder.finish(),
        }
    }
}

impl<W: Write> Write for Compressor<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::None(to) => to.write(bytes),
            Self::Zstd(encoder) => encoder.write(bytes),
            Self::Gzip(encoder) => encoder.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::None(to) => to.flush(),
            Self::Zstd(encoder) => encoder.flush(),
            Self::Gzip(encoder) => encoder.flush(),
        }
    }
}
