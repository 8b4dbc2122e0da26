//! Unpacks a snapshot layer by layer, recognising each by its first bytes.

use std::io::{self, BufRead, BufReader, Read, Write};

use flate2::bufread::MultiGzDecoder;
use zstd::stream::read::Decoder as ZstdDecoder;

use super::encryption::{Tampered, decrypted};
use super::layer::{LONGEST_MAGIC, Layer, is_database, recognise};
use super::{Identities, Recipient, UnsupportedFormat, zip};

/// The most layers that are removed. People encrypt compressed files, and some compress them again.
const MAX_LAYERS: usize = 4;

/// The size of each read.
const BLOCK_BYTES: usize = 256 << 10;

/// How far [`holds_database`] searches for a database: archives of other things can be long.
const SNIFF_BYTES: u64 = 1 << 20;

/// The largest zstd window as a power of two: 128 MiB, which every zstd accepts by default.
const WINDOW_LOG: u32 = 27;

/// What was unpacked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unpacked {
    /// The layers that were removed, outermost first.
    pub layers: Vec<Layer>,
    /// The number of bytes written.
    pub bytes: u64,
}

/// Why a file can't be unpacked.
#[derive(Debug, thiserror::Error)]
pub enum UnpackError {
    /// It is encrypted, and no identity was given.
    #[error("it is encrypted with age, and no identity was given")]
    NoIdentity,
    /// It is encrypted with a passphrase.
    #[error("it is encrypted with age to a passphrase, and only identities are supported")]
    Passphrase,
    /// It is encrypted to other recipients.
    #[error("it is encrypted with age, to none of the identities given ({})", listed(.0))]
    NoMatchingIdentity(Vec<Recipient>),
    /// A layer is corrupt.
    #[error("{layer}: {why}, after {bytes} unpacked bytes")]
    Damaged {
        /// The layer that reported the error, or else the innermost.
        layer: Layer,
        /// The layer's error message.
        why: String,
        /// The number of bytes unpacked before the error.
        bytes: u64,
    },
    /// The output exceeds the limit.
    #[error("it holds more than {limit} bytes")]
    TooBig {
        /// The limit in bytes.
        limit: u64,
    },
    /// There are too many layers.
    #[error("it is wrapped more than {MAX_LAYERS} times")]
    TooDeep,
    /// It is in an unsupported format.
    #[error("it is {0}")]
    Unsupported(UnsupportedFormat),
    /// An archive does not hold exactly one snapshot, or uses an unsupported feature.
    #[error("a {0} archive: {1}")]
    Archive(Layer, &'static str),
    /// The packed file can't be read.
    #[error("can't be read")]
    Read(#[source] io::Error),
    /// The plain file can't be written.
    #[error("can't be written")]
    Write(#[source] io::Error),
    /// The operation was cancelled.
    #[error("interrupted")]
    Interrupted,
}

fn listed(recipients: &[Recipient]) -> String {
    let names: Vec<_> = recipients.iter().map(ToString::to_string).collect();
    names.join(", ")
}

impl UnpackError {
    /// Returns true if the file is damaged.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. } | Self::TooBig { .. } | Self::TooDeep
        )
    }
}

/// Unpacks `from` into `to`, writing at most `limit` bytes. `on_progress` receives the number of
/// bytes written so far, and cancels by returning false.
pub fn unpack(
    from: impl Read,
    identities: Option<&Identities>,
    limit: u64,
    to: impl Write,
    on_progress: impl FnMut(u64) -> bool,
) -> Result<Unpacked, UnpackError> {
    let mut unpacker = Unpacker {
        identities,
        limit,
        to,
        on_progress,
        layers: Vec::new(),
        bytes: 0,
    };
    let mut from = BufReader::with_capacity(BLOCK_BYTES, Source(from));
    unpacker.remove_layers(&mut from)?;
    unpacker.to.flush().map_err(UnpackError::Write)?;
    Ok(Unpacked {
        layers: unpacker.layers,
        bytes: unpacker.bytes,
    })
}

/// Decrypts a small file, without removing any other layer.
pub fn decrypt(bytes: &[u8], identities: Option<&Identities>) -> Result<Vec<u8>, UnpackError> {
    let mut plain = Vec::with_capacity(bytes.len());
    let read = decrypted(bytes, identities)?.read_to_end(&mut plain);
    read.map_err(|error| classify_error(&[Layer::Age], error, 0))?;
    Ok(plain)
}

/// Returns true if a database starts within the first bytes of `from`, inside any layers except
/// encryption.
pub fn holds_database(from: impl Read) -> bool {
    let mut beginning = HeadSink(Vec::new());
    // The sink aborts with an error as soon as it has seen enough.
    let _ = unpack(
        from.take(SNIFF_BYTES),
        None,
        SNIFF_BYTES,
        &mut beginning,
        |_| true,
    );
    is_database(&beginning.0)
}

struct HeadSink(Vec<u8>);

impl Write for HeadSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.0.is_empty() {
            return Err(io::Error::other("enough is known"));
        }
        self.0.extend(bytes.iter().take(LONGEST_MAGIC));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Unpacker<'i, W, F> {
    identities: Option<&'i Identities>,
    limit: u64,
    to: W,
    on_progress: F,
    /// The layers removed so far, outermost first.
    layers: Vec<Layer>,
    bytes: u64,
}

impl<W: Write, F: FnMut(u64) -> bool> Unpacker<'_, W, F> {
    /// Removes all layers and writes what remains.
    fn remove_layers(&mut self, from: &mut dyn BufRead) -> Result<(), UnpackError> {
        let beginning = peek(from).map_err(|error| self.classify_error(error))?;
        let found = recognise(&beginning);
        let unsupported = UnsupportedFormat::recognise(&beginning);
        let mut whole = io::Cursor::new(beginning).chain(from);
        let Some(layer) = found else {
            return match unsupported {
                Some(unsupported) => Err(UnpackError::Unsupported(unsupported)),
                None => self.write(&mut whole),
            };
        };
        if self.layers.len() == MAX_LAYERS {
            return Err(UnpackError::TooDeep);
        }
        self.layers.push(layer);
        match layer {
            Layer::Gzip => self.remove_layers(&mut buffered(MultiGzDecoder::new(whole))),
            Layer::Zstd => {
                let decoder = ZstdDecoder::with_buffer(whole);
                let mut decoder = decoder.map_err(|error| self.classify_error(error))?;
                let bounded = decoder.window_log_max(WINDOW_LOG);
                bounded.map_err(|error| self.classify_error(error))?;
                self.remove_layers(&mut buffered(decoder))
            }
            Layer::Age => {
                let decrypted = decrypted(whole, self.identities)?;
                self.remove_layers(&mut buffered(decrypted))
            }
            Layer::Tar => self.unpack_tar(&mut whole),
            Layer::Zip => self.unpack_zip(&mut whole),
        }
    }

    fn write(&mut self, from: &mut dyn BufRead) -> Result<(), UnpackError> {
        let mut block = vec![0; BLOCK_BYTES];
        loop {
            let count = match from.read(&mut block) {
                Ok(0) => return Ok(()),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(self.classify_error(error)),
            };
            self.bytes += count as u64;
            if self.bytes > self.limit {
                return Err(UnpackError::TooBig { limit: self.limit });
            }
            let written = self.to.write_all(&block[..count]);
            written.map_err(UnpackError::Write)?;
            if !(self.on_progress)(self.bytes) {
                return Err(UnpackError::Interrupted);
            }
        }
    }

    fn unpack_tar(&mut self, from: &mut dyn BufRead) -> Result<(), UnpackError> {
        let mut archive = tar::Archive::new(from);
        let entries = archive
            .entries()
            .map_err(|error| self.classify_error(error))?;
        let mut is_found = false;
        for entry in entries {
            let mut entry = entry.map_err(|error| self.classify_error(error))?;
            if entry.header().entry_type().is_file() {
                self.file(&mut entry, Layer::Tar, &mut is_found)?;
            }
        }
        require_snapshot(Layer::Tar, is_found)
    }

    fn unpack_zip(&mut self, from: &mut dyn BufRead) -> Result<(), UnpackError> {
        let mut is_found = false;
        let read = zip::files(from, |file| {
            self.file(file, Layer::Zip, &mut is_found)
                .map_err(ArchiveError::Unpack)
        });
        match read {
            Ok(()) => require_snapshot(Layer::Zip, is_found),
            Err(ArchiveError::Unpack(error)) => Err(error),
            Err(ArchiveError::Io(error)) => {
                Err(match error.get_ref().and_then(|it| it.downcast_ref()) {
                    Some(zip::Unsupported(why)) => UnpackError::Archive(Layer::Zip, why),
                    None => self.classify_error(error),
                })
            }
        }
    }

    /// Unpacks an archive member if it is a snapshot, packed or not. Skips others, such as the
    /// snapshot's record.
    fn file(
        &mut self,
        file: &mut dyn Read,
        layer: Layer,
        is_found: &mut bool,
    ) -> Result<(), UnpackError> {
        let mut file = BufReader::with_capacity(BLOCK_BYTES, file);
        let beginning = peek(&mut file).map_err(|error| self.classify_error(error))?;
        if !is_database(&beginning) && recognise(&beginning).is_none() {
            return Ok(());
        }
        if std::mem::replace(is_found, true) {
            return Err(UnpackError::Archive(layer, "it holds several snapshots"));
        }
        self.remove_layers(&mut io::Cursor::new(beginning).chain(file))
    }

    fn classify_error(&self, error: io::Error) -> UnpackError {
        classify_error(&self.layers, error, self.bytes)
    }
}

/// Why an archive was not read to its end.
enum ArchiveError {
    Io(io::Error),
    Unpack(UnpackError),
}

impl From<io::Error> for ArchiveError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

fn require_snapshot(layer: Layer, is_found: bool) -> Result<(), UnpackError> {
    if is_found {
        Ok(())
    } else {
        Err(UnpackError::Archive(layer, "it holds no snapshot"))
    }
}

fn buffered<'a>(reader: impl Read + 'a) -> Box<dyn BufRead + 'a> {
    Box::new(BufReader::with_capacity(BLOCK_BYTES, reader))
}

/// Reads enough bytes to recognise a layer, or fewer if the input ends.
fn peek(from: &mut dyn BufRead) -> io::Result<Vec<u8>> {
    let mut beginning = Vec::with_capacity(LONGEST_MAGIC);
    from.take(LONGEST_MAGIC as u64)
        .read_to_end(&mut beginning)?;
    Ok(beginning)
}

/// An I/O error of the underlying file, as opposed to a decoding error of a layer.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct SourceError(io::Error);

struct Source<R>(R);

impl<R: Read> Read for Source<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(|error| match error.kind() {
            io::ErrorKind::Interrupted => error,
            kind => io::Error::new(kind, SourceError(error)),
        })
    }
}

/// Attributes a read error to the file, to age if it came from there, or to the innermost layer.
pub(super) fn classify_error(layers: &[Layer], error: io::Error, bytes: u64) -> UnpackError {
    let is_ours = error
        .get_ref()
        .is_some_and(<dyn std::error::Error + Send + Sync>::is::<SourceError>);
    let is_age = error
        .get_ref()
        .is_some_and(<dyn std::error::Error + Send + Sync>::is::<Tampered>);
    let layer = if is_age {
        Some(&Layer::Age)
    } else {
        layers.last()
    };
    match layer {
        Some(layer) if !is_ours => UnpackError::Damaged {
            layer: *layer,
            why: match error.kind() {
                io::ErrorKind::UnexpectedEof => "it is truncated".to_owned(),
                _ => error.to_string(),
            },
            bytes,
        },
        _ => UnpackError::Read(error),
    }
}
