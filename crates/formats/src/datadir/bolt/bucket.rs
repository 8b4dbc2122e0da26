//! A bucket: either its own tree, or an inline page inside the value that describes it.

use super::defect::{Defect, DefectKind};
use super::entries::Entry;
use super::meta::u64_at;
use super::page::{PAGE_HEADER_BYTES, PageFlags, PageHeader, check_count};

/// The size of a bucket header: root page and sequence.
const HEADER_BYTES: usize = 16;

/// A bucket, as described in the root bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bucket {
    pub name: Vec<u8>,
    /// Its sequence, which etcd leaves at 0.
    pub sequence: u64,
    /// Where its entries are.
    pub root: BucketRoot,
    /// The page that lists it, for messages.
    pub(super) listed_on: u64,
    /// The file offset of the element that lists it.
    pub(super) listed_at: u64,
}

/// Where a bucket's entries are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketRoot {
    /// In a tree rooted at this page.
    Page(u64),
    /// In an inline page inside the root bucket.
    Inline {
        /// The page, header included.
        page: Vec<u8>,
        /// Its file offset.
        offset: u64,
    },
}

impl Bucket {
    /// Returns true if the entries are stored inline in the root bucket.
    pub fn is_inline(&self) -> bool {
        matches!(self.root, BucketRoot::Inline { .. })
    }

    /// Parses an entry of the root bucket.
    ///
    /// # Errors
    /// The bucket header is invalid.
    pub fn parse(entry: &Entry<'_>) -> Result<Self, Defect> {
        let damaged = |reason| Defect {
            page: entry.page,
            element: Some(entry.element),
            offset: entry.offset,
            kind: DefectKind::BucketHeader(reason),
        };
        if entry.value.len() < HEADER_BYTES {
            return Err(damaged("it is shorter than 16 bytes"));
        }
        let root = match u64_at(entry.value, 0) {
            0 => BucketRoot::Inline {
                page: inline_page(&entry.value[HEADER_BYTES..]).map_err(damaged)?,
                offset: entry.value_offset() + HEADER_BYTES as u64,
            },
            page => BucketRoot::Page(page),
        };
        Ok(Self {
            name: entry.key.to_vec(),
            sequence: u64_at(entry.value, 8),
            root,
            listed_on: entry.page,
            listed_at: entry.offset,
        })
    }
}

fn inline_page(page: &[u8]) -> Result<Vec<u8>, &'static str> {
    if page.len() < PAGE_HEADER_BYTES {
        return Err("the inline page is shorter than its header");
    }
    let header = PageHeader::parse(page);
    if header.flags != PageFlags::LEAF {
        return Err("the inline page is not a leaf");
    }
    if header.id != 0 || header.overflow != 0 {
        return Err("the inline page has a page id or overflow pages");
    }
    if check_count(&header, page.len()).is_err() {
        return Err("the inline page has more elements than fit into it");
    }
    Ok(page.to_vec())
}
