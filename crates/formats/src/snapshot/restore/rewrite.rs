//! Streams an image into a new file through an [`Edit`], and verifies the result.
//!
//! Invariant: memory does not grow with the image.

use std::collections::BTreeMap;
use std::io::{Seek, Write};

use super::edit::Edit;
use super::{ProgressFn, RestoreError};
use crate::datadir::Checksum;
use crate::datadir::bolt::{Bucket, Image, Leaf, ReadAt, Writer, Written};
use crate::snapshot::HashKv;
use crate::snapshot::progress::{SharedProgress, ThreadProgress};
use crate::snapshot::status::checksums;

/// The smallest page size written, which most machines use. A snapshot's larger page size is kept,
/// because it is that of the machine the snapshot came from.
const PAGE_BYTES: u32 = 4096;

/// What was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rewritten {
    /// The page count and page size.
    pub written: Written,
    /// The checksum of what was read, comparable with [`super::SnapshotSummary::content`].
    pub read: u32,
    /// Checksum of what was written.
    pub content: u32,
}

/// Writes the edited database. The sink should be buffered; nothing is synced.
///
/// # Errors
/// The image is damaged, or the sink fails.
pub fn rewrite<R: ReadAt, W: Write + Seek>(
    image: &Image<R>,
    edit: &Edit<'_>,
    sink: W,
    on_progress: ProgressFn<'_>,
) -> Result<(W, Rewritten), RestoreError> {
    let buckets = image.buckets()?;
    let mut names: BTreeMap<&[u8], Option<&Bucket>> =
        Edit::buckets().map(|name| (name, None)).collect();
    for bucket in &buckets {
        names.insert(&bucket.name, Some(bucket));
    }
    let progress = SharedProgress::new(on_progress);
    let mut copy = Copier {
        writer: Writer::new(sink, PAGE_BYTES.max(image.meta().page_size))?,
        meter: progress.for_thread(),
        read: Checksum::default(),
        content: Checksum::default(),
    };
    for (name, bucket) in names {
        copy.bucket(image, name, bucket, edit)?;
    }
    let (sink, written) = copy.writer.finish()?;
    let rewritten = Rewritten {
        written,
        read: copy.read.crc,
        content: copy.content.crc,
    };
    Ok((sink, rewritten))
}

/// Reads a rewritten database back and compares it with what was written. Returns the HashKV that
/// its server will report.
///
/// # Errors
/// The database is damaged, or its contents differ.
pub fn verify_rewritten<R: ReadAt + Sync>(
    image: &Image<R>,
    rewritten: &Rewritten,
    on_progress: ProgressFn<'_>,
) -> Result<HashKv, RestoreError> {
    match checksums(image, on_progress)? {
        (found, hash_kv) if found == rewritten.content => Ok(hash_kv),
        (found, _) => Err(RestoreError::Differs {
            what: "the new database, read back,",
            found,
            expected: rewritten.content,
        }),
    }
}

struct Copier<'a, W: Write + Seek> {
    writer: Writer<W>,
    meter: ThreadProgress<'a>,
    read: Checksum,
    content: Checksum,
}

impl<W: Write + Seek> Copier<'_, W> {
    fn bucket<R: ReadAt>(
        &mut self,
        image: &Image<R>,
        name: &[u8],
        bucket: Option<&Bucket>,
        edit: &Edit<'_>,
    ) -> Result<(), RestoreError> {
        let sequence = bucket.map_or(0, |bucket| bucket.sequence);
        self.writer.bucket(name, sequence)?;
        self.content.add(name);
        let edit = edit.of(name);
        let mut added = edit.entries.iter().peekable();
        if let Some(bucket) = bucket {
            self.read.add(name);
            let mut entries = image.entries(bucket);
            entries.begin_checksum();
            loop {
                let is_taken_whole = |leaf: &Leaf<'_>| {
                    let is_before_added = added
                        .peek()
                        .is_none_or(|(key, _)| leaf.last < key.as_slice());
                    edit.keeps && is_before_added && self.writer.can_copy(leaf)
                };
                if let Some(leaf) = entries.next_leaf(is_taken_whole)? {
                    if !self.meter.add(leaf.bytes.len()) {
                        return Err(RestoreError::Interrupted);
                    }
                    self.writer.put_leaf(&leaf)?;
                    continue;
                }
                let Some(entry) = entries.next()? else { break };
                if !self.meter.add(entry.key_and_value.len()) {
                    return Err(RestoreError::Interrupted);
                }
                let is_before_added = added
                    .peek()
                    .is_none_or(|(key, _)| entry.key < key.as_slice());
                if edit.keeps && is_before_added {
                    self.writer.put(entry.key, entry.value)?;
                    continue;
                }
                let (key, value) = (entry.key.to_vec(), entry.value.to_vec());
                self.copied(entries.take_checksum_before_last());
                while let Some((key, value)) = added.next_if(|(added, _)| *added < key) {
                    self.put(key, value)?;
                }
                let is_replaced = added.peek().is_some_and(|(added, _)| *added == key);
                if edit.keeps && !is_replaced {
                    self.writer.put(&key, &value)?;
                } else {
                    self.read.append(entries.take_checksum());
                }
            }
            self.copied(entries.take_checksum());
        }
        for (key, value) in added {
            self.put(key, value)?;
        }
        Ok(())
    }

    /// Adds entries that were copied unchanged to both checksums.
    fn copied(&mut self, unchanged: Checksum) {
        self.read.append(unchanged);
        self.content.append(unchanged);
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), RestoreError> {
        self.content.add(key);
        self.content.add(value);
        Ok(self.writer.put(key, value)?)
    }
}
