//! Unpacks a snapshot: layer by layer, each told by the first bytes that the one around it gives.

use std::io::{self, BufRead, BufReader, Read, Write};

use flate2::bufread::MultiGzDecoder;
use zstd::stream::read::Decoder as ZstdDecoder;

use super::age::{Changed, HeaderError, Opener, open};
use super::layer::{LONGEST_MAGIC, Layer, is_database, recognise};
use super::{Foreign, Identities, Recipient, zip};

/// Layers that are taken off at most: people encrypt what is compressed, and some compress that again.
const MOST_LAYERS: usize = 4;

/// Bytes that are read at once.
const BLOCK_BYTES: usize = 256 << 10;

/// Bytes in which a database has to begin for [`holds_database`]: archives of other things can be long.
const GLANCE: u64 = 1 << 20;

/// Largest window of a zstd frame, as a power of two: 128 MiB, what every zstd takes without being told.
const WINDOW_LOG: u32 = 27;

/// What was unpacked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unpacked {
    /// What wrapped it, from the outside.
    pub layers: Vec<Layer>,
    /// Bytes that were written.
    pub bytes: u64,
}

/// Why a file can't be unpacked.
#[derive(Debug, thiserror::Error)]
pub enum UnpackError {
    /// It is encrypted, and no identity was given.
    #[error("it is encrypted with age, and no identity was given")]
    NoIdentity,
    /// It is encrypted to a passphrase.
    #[error("it is encrypted with age to a passphrase, and only identities are taken here")]
    Passphrase,
    /// It is encrypted to others.
    #[error("it is encrypted with age, to none of the identities given ({})", listed(.0))]
    Stranger(Vec<Recipient>),
    /// It is not what it begins as.
    #[error("{layer}: {why}, after {bytes} unpacked bytes")]
    Damaged {
        /// The layer that says so, or the innermost.
        layer: Layer,
        /// What it says.
        why: String,
        /// Bytes that came before.
        bytes: u64,
    },
    /// More comes out than there is place or reason for.
    #[error("it holds more than {limit} bytes")]
    TooBig {
        /// Bytes that were allowed.
        limit: u64,
    },
    /// It is wrapped again and again.
    #[error("it is wrapped more than {MOST_LAYERS} times")]
    TooDeep,
    /// It is something else, or packed by something else.
    #[error("it is {0}")]
    Foreign(Foreign),
    /// An archive that holds no snapshot, or not one alone, or that is packed in an unusual way.
    #[error("a {0} archive: {1}")]
    Archive(Layer, &'static str),
    /// The packed file can't be read.
    #[error("can't be read")]
    Read(#[source] io::Error),
    /// The plain file can't be written.
    #[error("can't be written")]
    Write(#[source] io::Error),
    /// It was given up.
    #[error("interrupted")]
    Interrupted,
}

fn listed(recipients: &[Recipient]) -> String {
    let names: Vec<_> = recipients.iter().map(ToString::to_string).collect();
    names.join(", ")
}

impl UnpackError {
    /// True where the file is not what was stored.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. } | Self::TooBig { .. } | Self::TooDeep
        )
    }
}

/// Unpacks what `from` gives into `to`, `limit` bytes at most. `watch` is told how many bytes have come
/// out; false gives up.
///
/// # Errors
/// [`UnpackError`].
pub fn unpack(
    from: impl Read,
    identities: Option<&Identities>,
    limit: u64,
    to: impl Write,
    watch: impl FnMut(u64) -> bool,
) -> Result<Unpacked, UnpackError> {
    let mut unpacking = Unpacking {
        identities,
        limit,
        to,
        watch,
        layers: Vec::new(),
        bytes: 0,
    };
    let mut from = BufReader::with_capacity(BLOCK_BYTES, Source(from));
    unpacking.take_off(&mut from)?;
    unpacking.to.flush().map_err(UnpackError::Write)?;
    Ok(Unpacked {
        layers: unpacking.layers,
        bytes: unpacking.bytes,
    })
}

/// Takes off the encryption of a small file, and nothing else.
///
/// # Errors
/// [`UnpackError`].
pub fn decrypt(bytes: &[u8], identities: Option<&Identities>) -> Result<Vec<u8>, UnpackError> {
    let mut plain = Vec::with_capacity(bytes.len());
    let read = decrypted(bytes, identities)?.read_to_end(&mut plain);
    read.map_err(|error| blame(&[Layer::Age], error, 0))?;
    Ok(plain)
}

/// True where a database is found within the first bytes of what `from` gives, whatever wraps it but encryption.
pub fn holds_database(from: impl Read) -> bool {
    let mut beginning = Beginning(Vec::new());
    // It ends with an error as soon as enough is known.
    let _ = unpack(from.take(GLANCE), None, GLANCE, &mut beginning, |_| true);
    is_database(&beginning.0)
}

struct Beginning(Vec<u8>);

impl Write for Beginning {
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

struct Unpacking<'i, W, F> {
    identities: Option<&'i Identities>,
    limit: u64,
    to: W,
    watch: F,
    /// Those that were taken off, from the outside.
    layers: Vec<Layer>,
    bytes: u64,
}

impl<W: Write, F: FnMut(u64) -> bool> Unpacking<'_, W, F> {
    /// Takes layers off until there is none, and writes what is left.
    fn take_off(&mut self, from: &mut dyn BufRead) -> Result<(), UnpackError> {
        let beginning = peek(from).map_err(|error| self.blame(error))?;
        let found = recognise(&beginning);
        let foreign = Foreign::recognise(&beginning);
        let mut whole = io::Cursor::new(beginning).chain(from);
        let Some(layer) = found else {
            return match foreign {
                Some(foreign) => Err(UnpackError::Foreign(foreign)),
                None => self.write(&mut whole),
            };
        };
        if self.layers.len() == MOST_LAYERS {
            return Err(UnpackError::TooDeep);
        }
        self.layers.push(layer);
        match layer {
            Layer::Gzip => self.take_off(&mut buffered(MultiGzDecoder::new(whole))),
            Layer::Zstd => {
                let decoder = ZstdDecoder::with_buffer(whole);
                let mut decoder = decoder.map_err(|error| self.blame(error))?;
                let bounded = decoder.window_log_max(WINDOW_LOG);
                bounded.map_err(|error| self.blame(error))?;
                self.take_off(&mut buffered(decoder))
            }
            Layer::Age => {
                let decrypted = decrypted(whole, self.identities)?;
                self.take_off(&mut buffered(decrypted))
            }
            Layer::Tar => self.files_of_tar(&mut whole),
            Layer::Zip => self.files_of_zip(&mut whole),
        }
    }

    fn write(&mut self, from: &mut dyn BufRead) -> Result<(), UnpackError> {
        let mut block = vec![0; BLOCK_BYTES];
        loop {
            let count = match from.read(&mut block) {
                Ok(0) => return Ok(()),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(self.blame(error)),
            };
            self.bytes += count as u64;
            if self.bytes > self.limit {
                return Err(UnpackError::TooBig { limit: self.limit });
            }
            let written = self.to.write_all(&block[..count]);
            written.map_err(UnpackError::Write)?;
            if !(self.watch)(self.bytes) {
                return Err(UnpackError::Interrupted);
            }
        }
    }

    fn files_of_tar(&mut self, from: &mut dyn BufRead) -> Result<(), UnpackError> {
        let mut archive = tar::Archive::new(from);
        let entries = archive.entries().map_err(|error| self.blame(error))?;
        let mut is_found = false;
        for entry in entries {
            let mut entry = entry.map_err(|error| self.blame(error))?;
            if entry.header().entry_type().is_file() {
                self.file(&mut entry, Layer::Tar, &mut is_found)?;
            }
        }
        one(Layer::Tar, is_found)
    }

    fn files_of_zip(&mut self, from: &mut dyn BufRead) -> Result<(), UnpackError> {
        let mut is_found = false;
        let read = zip::files(from, |file| {
            self.file(file, Layer::Zip, &mut is_found)
                .map_err(Ended::Told)
        });
        match read {
            Ok(()) => one(Layer::Zip, is_found),
            Err(Ended::Told(error)) => Err(error),
            Err(Ended::Io(error)) => Err(match error.get_ref().and_then(|it| it.downcast_ref()) {
                Some(zip::Beyond(why)) => UnpackError::Archive(Layer::Zip, why),
                None => self.blame(error),
            }),
        }
    }

    /// Takes a file of an archive, where it is a snapshot, packed or not. Others, such as its record, are passed over.
    fn file(
        &mut self,
        file: &mut dyn Read,
        layer: Layer,
        is_found: &mut bool,
    ) -> Result<(), UnpackError> {
        let mut file = BufReader::with_capacity(BLOCK_BYTES, file);
        let beginning = peek(&mut file).map_err(|error| self.blame(error))?;
        if !is_database(&beginning) && recognise(&beginning).is_none() {
            return Ok(());
        }
        if std::mem::replace(is_found, true) {
            return Err(UnpackError::Archive(layer, "it holds several snapshots"));
        }
        self.take_off(&mut io::Cursor::new(beginning).chain(file))
    }

    fn blame(&self, error: io::Error) -> UnpackError {
        blame(&self.layers, error, self.bytes)
    }
}

/// Why an archive was not read to its end.
enum Ended {
    Io(io::Error),
    Told(UnpackError),
}

impl From<io::Error> for Ended {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

fn one(layer: Layer, is_found: bool) -> Result<(), UnpackError> {
    match is_found {
        true => Ok(()),
        false => Err(UnpackError::Archive(layer, "it holds no snapshot")),
    }
}

fn buffered<'a>(reader: impl Read + 'a) -> Box<dyn BufRead + 'a> {
    Box::new(BufReader::with_capacity(BLOCK_BYTES, reader))
}

fn decrypted<'a>(
    mut reader: impl BufRead + 'a,
    identities: Option<&Identities>,
) -> Result<impl Read + 'a, UnpackError> {
    let damaged = |why: &str| UnpackError::Damaged {
        layer: Layer::Age,
        why: why.to_owned(),
        bytes: 0,
    };
    let opened = open(&mut reader, identities);
    let file_key = opened.map_err(|error| match error {
        HeaderError::Io(error) => blame(&[Layer::Age], error, 0),
        HeaderError::Malformed(why) => damaged(&format!("the header: {why}")),
        HeaderError::Mac => damaged("the header was changed"),
        HeaderError::Passphrase => UnpackError::Passphrase,
        HeaderError::Stranger => match identities {
            Some(identities) => UnpackError::Stranger(identities.recipients()),
            None => UnpackError::NoIdentity,
        },
    })?;
    Opener::begin(reader, &file_key).map_err(|error| blame(&[Layer::Age], error, 0))
}

/// The first bytes, as many as there are and enough to recognise a layer.
fn peek(from: &mut dyn BufRead) -> io::Result<Vec<u8>> {
    let mut beginning = Vec::with_capacity(LONGEST_MAGIC);
    from.take(LONGEST_MAGIC as u64)
        .read_to_end(&mut beginning)?;
    Ok(beginning)
}

/// A failure of the packed file itself, as opposed to what a layer makes of its bytes.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct SourceError(io::Error);

struct Source<R>(R);

impl<R: Read> Read for Source<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(|error| match error.kind() {
            io::ErrorKind::Interrupted => error,
            kind => io::Error::new(kind, SourceError(error)),
        })
    }
}

/// Whose fault a failed read is: the file's, age's where it says so, else the innermost layer's.
fn blame(layers: &[Layer], error: io::Error, bytes: u64) -> UnpackError {
    let is_ours = error
        .get_ref()
        .is_some_and(<dyn std::error::Error + Send + Sync>::is::<SourceError>);
    let is_age = error
        .get_ref()
        .is_some_and(<dyn std::error::Error + Send + Sync>::is::<Changed>);
    let layer = match is_age {
        true => Some(&Layer::Age),
        false => layers.last(),
    };
    match layer {
        Some(layer) if !is_ours => UnpackError::Damaged {
            layer: *layer,
            why: match error.kind() {
                io::ErrorKind::UnexpectedEof => "it ends before its end".to_owned(),
                _ => error.to_string(),
            },
            bytes,
        },
        _ => UnpackError::Read(error),
    }
}
