//! The bytes of verified entries, found by their digests.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use etcdha_model::{Sha256, hex};

use super::Entry;

/// Sections of open files. Any number of threads may read them at a time.
#[derive(Clone, Debug, Default)]
pub struct Contents(BTreeMap<String, Section>);

#[derive(Clone, Debug)]
struct Section {
    file: Arc<File>,
    offset: u64,
    left: u64,
}

impl Contents {
    /// Adds entries that follow each other from the start of `file`.
    pub fn add<'e>(&mut self, file: File, entries: impl IntoIterator<Item = &'e Entry>) {
        let (file, mut offset) = (Arc::new(file), 0);
        for entry in entries {
            let (file, left) = (Arc::clone(&file), entry.size);
            self.0
                .insert(entry.sha256.clone(), Section { file, offset, left });
            offset += entry.size;
        }
    }

    /// Opens the entry with this digest.
    ///
    /// # Errors
    /// There is none.
    pub fn open(&self, sha256: &str) -> io::Result<impl Read + use<>> {
        let missing =
            || io::Error::other(format!("the packages have no file with sha256 {sha256}"));
        self.0.get(sha256).cloned().ok_or_else(missing)
    }
}

impl Read for Section {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let limit = usize::try_from(self.left).map_or(buffer.len(), |it| it.min(buffer.len()));
        let length = self.file.read_at(&mut buffer[..limit], self.offset)?;
        self.offset += length as u64;
        self.left -= length as u64;
        Ok(length)
    }
}

/// A reader that measures and hashes what is read through it.
pub struct Digesting<R> {
    inner: R,
    size: u64,
    hash: Sha256,
}

impl<R> Digesting<R> {
    /// Wraps a reader.
    pub fn new(inner: R) -> Self {
        Self {
            inner,
            size: 0,
            hash: Sha256::default(),
        }
    }

    /// Describes what was read, as the entry of this name.
    pub fn finish(self, name: impl Into<String>) -> Entry {
        Entry {
            name: name.into(),
            size: self.size,
            sha256: hex(&self.hash.finish()),
        }
    }
}

impl<R: Read> Read for Digesting<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.size += length as u64;
        self.hash.update(&buffer[..length]);
        Ok(length)
    }
}
