//! Writes a fresh bbolt file in one pass: buckets in ascending order of their names, entries in
//! ascending order of their keys.
//!
//! Invariants: memory does not grow with the file (one page per tree level, and the root's leaf);
//! the file is not a valid database until [`Writer::finish`] has written the meta pages. The output
//! has no free pages, so copying a database defragments it.
//!
//! Format: bbolt's `page.go`, `meta.go` and `bucket.go`; the freelist is omitted, as in etcd.

use std::io::{self, Seek, SeekFrom, Write};

use super::leaf::Leaf;
use super::meta::{Meta, NO_FREELIST, PAGE_SIZES};
use super::page::{PAGE_HEADER_BYTES, PageFlags, PageHeader};
use super::tree::{Child, Tree};

/// Longest key (bbolt's `MaxKeySize`).
const MAX_KEY: usize = 32_768;

/// Longest value (bbolt's `MaxValueSize`).
const MAX_VALUE: usize = (1 << 31) - 2;

/// Padding for the end of a page.
const ZEROS: [u8; 1024] = [0; 1024];

/// Why a file was not written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The sink failed.
    #[error("failed to write the database")]
    Io(#[from] io::Error),
    /// Entries or buckets came in the wrong order, or one came twice.
    #[error("{what} {found:02x?} does not come after {before:02x?}")]
    OutOfOrder {
        /// `key` or `bucket`.
        what: &'static str,
        /// The offending key.
        found: Vec<u8>,
        /// The previous key.
        before: Vec<u8>,
    },
    /// A key is empty, or a key or value is longer than bbolt allows.
    #[error("a {what} of {size} bytes does not fit into a bbolt file")]
    Size {
        /// `key` or `value`.
        what: &'static str,
        /// Its length in bytes.
        size: usize,
    },
    /// An entry came before any bucket.
    #[error("an entry came before its bucket")]
    NoBucket,
    /// The page size is invalid.
    #[error("{0} is not a valid page size: expected a power of two from 512 to 16777216")]
    PageSize(u32),
}

/// What was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// Size of a page in bytes.
    pub page_size: u32,
    /// Number of pages; the file has `pages * page_size` bytes.
    pub pages: u64,
}

/// Writes a bbolt file.
#[derive(Debug)]
pub struct Writer<W: Write + Seek> {
    pages: Pages<W>,
    root: Tree,
    open: Option<Bucket>,
    last_name: Option<Vec<u8>>,
}

#[derive(Debug)]
struct Bucket {
    name: Vec<u8>,
    sequence: u64,
    tree: Tree,
}

impl<W: Write + Seek> Writer<W> {
    /// Starts a file at the beginning of the sink, which should be buffered.
    ///
    /// # Errors
    /// The page size is invalid, or the sink fails.
    pub fn new(mut sink: W, page_size: u32) -> Result<Self, WriteError> {
        if !page_size.is_power_of_two() || !PAGE_SIZES.contains(&page_size) {
            return Err(WriteError::PageSize(page_size));
        }
        let size = page_size as usize;
        // Reserve the meta pages, which are written last.
        sink.write_all(&vec![0; size])?;
        sink.write_all(&vec![0; size])?;
        Ok(Self {
            pages: Pages {
                sink,
                size,
                next: 2,
            },
            root: Tree::new(size),
            open: None,
            last_name: None,
        })
    }

    /// Finishes the current bucket and starts the next.
    ///
    /// # Errors
    /// The name does not sort after the previous one, or the sink fails.
    pub fn bucket(&mut self, name: &[u8], sequence: u64) -> Result<(), WriteError> {
        check_sizes(name, &[])?;
        self.close_bucket()?;
        if let Some(before) = self.last_name.as_deref().filter(|before| name <= *before) {
            return Err(WriteError::OutOfOrder {
                what: "bucket",
                found: name.to_vec(),
                before: before.to_vec(),
            });
        }
        self.last_name = Some(name.to_vec());
        self.open = Some(Bucket {
            name: name.to_vec(),
            sequence,
            tree: Tree::new(self.pages.size),
        });
        Ok(())
    }

    /// Adds an entry to the current bucket.
    ///
    /// # Errors
    /// The key does not sort after the previous one, or the sink fails.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), WriteError> {
        check_sizes(key, value)?;
        let bucket = self.open.as_mut().ok_or(WriteError::NoBucket)?;
        bucket.tree.put(&mut self.pages, false, key, value)
    }

    /// Returns true if a leaf can be copied as is without wasting more space than bbolt does.
    pub fn can_copy(&self, leaf: &Leaf<'_>) -> bool {
        let open = self.open.as_ref();
        open.is_some_and(|bucket| bucket.tree.can_copy(leaf))
    }

    /// Adds all entries of a leaf to the current bucket, on their own page.
    ///
    /// # Errors
    /// As [`Writer::put`].
    pub fn put_leaf(&mut self, leaf: &Leaf<'_>) -> Result<(), WriteError> {
        let bucket = self.open.as_mut().ok_or(WriteError::NoBucket)?;
        bucket.tree.put_leaf(&mut self.pages, leaf)
    }

    /// Completes the file and returns the sink, flushed but not synced.
    ///
    /// # Errors
    /// The sink fails.
    pub fn finish(mut self) -> Result<(W, Written), WriteError> {
        self.close_bucket()?;
        let Self {
            mut pages, root, ..
        } = self;
        let root = root.finish(&mut pages)?;
        for (id, txid) in [(0, 2), (1, 1)] {
            let meta = meta_page(&pages, id, root, txid);
            pages.sink.seek(SeekFrom::Start(id * pages.size as u64))?;
            pages.sink.write_all(&meta)?;
        }
        pages.sink.flush()?;
        let written = Written {
            // The size was passed in as a u32.
            page_size: u32::try_from(pages.size).unwrap_or(u32::MAX),
            pages: pages.next,
        };
        Ok((pages.sink, written))
    }

    fn close_bucket(&mut self) -> Result<(), WriteError> {
        let Some(bucket) = self.open.take() else {
            return Ok(());
        };
        let header = |root: u64| {
            let mut value = root.to_le_bytes().to_vec();
            value.extend(bucket.sequence.to_le_bytes());
            value
        };
        let value = match bucket.tree.finish_bucket(&mut self.pages)? {
            Child::Page(id) => header(id),
            Child::Inline(leaf) => {
                let mut value = header(0);
                value.extend(leaf);
                value
            }
        };
        self.root.put(&mut self.pages, true, &bucket.name, &value)
    }
}

pub(super) fn check_sizes(key: &[u8], value: &[u8]) -> Result<(), WriteError> {
    if key.is_empty() || key.len() > MAX_KEY {
        return Err(WriteError::Size {
            what: "key",
            size: key.len(),
        });
    }
    if value.len() > MAX_VALUE {
        return Err(WriteError::Size {
            what: "value",
            size: value.len(),
        });
    }
    Ok(())
}

/// Allocates and writes the file's pages sequentially.
#[derive(Debug)]
pub(super) struct Pages<W> {
    sink: W,
    /// Size of a page in bytes.
    pub(super) size: usize,
    next: u64,
}

impl<W: Write> Pages<W> {
    /// Writes a header and `parts` as a page, with overflow pages if needed. Returns its id.
    pub(super) fn write(
        &mut self,
        flags: u16,
        count: usize,
        parts: &[&[u8]],
    ) -> Result<u64, WriteError> {
        let length = PAGE_HEADER_BYTES + parts.iter().map(|part| part.len()).sum::<usize>();
        let pages = length.div_ceil(self.size);
        let id = self.next;
        self.sink
            .write_all(&page_header(id, flags, count, pages - 1))?;
        for part in parts {
            self.sink.write_all(part)?;
        }
        let mut padding = pages * self.size - length;
        while padding > 0 {
            let zeros = &ZEROS[..padding.min(ZEROS.len())];
            self.sink.write_all(zeros)?;
            padding -= zeros.len();
        }
        self.next += pages as u64;
        Ok(id)
    }
}

/// Encodes a page header. The limits on a page's contents keep `count` and `overflow` in range.
pub(super) fn page_header(
    id: u64,
    flags: u16,
    count: usize,
    overflow: usize,
) -> [u8; PAGE_HEADER_BYTES] {
    let header = PageHeader {
        id,
        flags,
        count: u16::try_from(count).unwrap_or(u16::MAX),
        overflow: u32::try_from(overflow).unwrap_or(u32::MAX),
    };
    header.encode()
}

fn meta_page<W>(pages: &Pages<W>, id: u64, root: u64, txid: u64) -> Vec<u8> {
    let meta = Meta {
        page_size: u32::try_from(pages.size).unwrap_or(u32::MAX),
        root,
        sequence: 0,
        freelist: NO_FREELIST,
        high_water_mark: pages.next,
        txid,
    };
    let mut page = page_header(id, PageFlags::META, 0, 0).to_vec();
    page.extend(meta.encode());
    page.resize(pages.size, 0);
    page
}

#[cfg(test)]
mod tests;
