//! Page defects and their locations.

use std::fmt;

/// A violation of the file format, with its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defect {
    pub page: u64,
    /// The index of the element on the page, if the defect is in one.
    pub element: Option<u32>,
    /// Offset in the file of the element, or of the page.
    pub offset: u64,
    /// What is wrong.
    pub kind: DefectKind,
}

/// What is wrong with a page or an element.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefectKind {
    /// The page's header names another page.
    #[error("its header names page {found}")]
    PageId {
        /// The id in the header.
        found: u64,
    },
    /// The page has the wrong type for its position.
    #[error("its flags are {found:#06x}, expected {expected}")]
    PageFlags {
        /// The flags in the header.
        found: u16,
        /// What is allowed here.
        expected: &'static str,
    },
    /// A reference points outside the pages in use.
    #[error("it refers to page {id}, expected 2 to {last}")]
    PageOutOfRange {
        /// The page referred to.
        id: u64,
        /// The last page in use.
        last: u64,
    },
    /// The page's overflow extends beyond the pages in use.
    #[error("its {overflow} overflow pages extend past the last page, {last}")]
    OverflowOutOfRange {
        /// The number of overflow pages that it claims.
        overflow: u32,
        /// The last page in use.
        last: u64,
    },
    /// Two references lead to the page, or it lies inside another one's overflow.
    #[error("it is referred to twice")]
    ReachedTwice,
    /// There are more levels than any real tree has.
    #[error("the tree is more than {0} levels deep")]
    TooDeep(usize),
    /// A branch has no children.
    #[error("a branch page without elements")]
    EmptyBranch,
    /// The elements do not fit into the page.
    #[error("{count} elements do not fit into {length} bytes")]
    Count {
        /// The element count in the header.
        count: u32,
        /// The size of the page including its overflow.
        length: usize,
    },
    /// An element's key or value exceeds its page or overlaps its neighbour's.
    #[error(
        "its data (pos {position}, key {key} bytes, value {value} bytes) exceed the page or overlap others"
    )]
    ElementBounds {
        /// `pos` of the element.
        position: u32,
        /// The key's length.
        key: u32,
        /// The value's length.
        value: u32,
    },
    #[error("its key is empty")]
    EmptyKey,
    /// A key is not greater than the previous one.
    #[error("its key is not greater than the one before it")]
    KeyOrder,
    /// A key is outside the range set by the branches above it.
    #[error("its key is outside of the range that the page above it gives")]
    KeyRange,
    /// A plain entry in the root bucket.
    #[error("an entry that is not a bucket, in the list of buckets")]
    NotABucket,
    /// A nested bucket, which etcd never creates.
    #[error("a bucket within a bucket, which etcd never makes")]
    NestedBucket,
    /// A bucket's header or inline page is invalid.
    #[error("the bucket's header is damaged: {0}")]
    BucketHeader(&'static str),
    /// The freelist contradicts itself or the tree.
    #[error("the list of free pages is damaged: {0}")]
    Freelist(String),
}

impl Defect {
    pub(super) fn page(page: u64, offset: u64, kind: DefectKind) -> Self {
        Self {
            page,
            element: None,
            offset,
            kind,
        }
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "page {}", self.page)?;
        if let Some(element) = self.element {
            write!(f, ", element {element}")?;
        }
        write!(f, " (offset {}): {}", self.offset, self.kind)
    }
}
