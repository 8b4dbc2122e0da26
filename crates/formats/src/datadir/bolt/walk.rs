//! Walks a tree from its first entry to its last, continuing past any damage.
//!
//! Invariant: each page is entered once, so neither a cycle nor shared subtrees make a walk longer
//! than the file. Every returned entry's key is in order and within the range set by its branches.
//!
//! This is bbolt's integrity check (`tx_check.go`), performed while the entries are read.

use std::ops::Range;

use super::branch::{Branch, Referrer, is_outside};
use super::bucket::{Bucket, BucketRoot};
use super::defect::{Defect, DefectKind};
use super::entries::Entry;
use super::entry_checksum::EntryChecksum;
use super::error::BoltError;
use super::image::Image;
use super::leaf::Leaf;
use super::page::{
    PAGE_HEADER_BYTES, PageFlags, PageHeader, check_count, element_start, leaf_element, table_end,
};
use super::page_set::PageSet;
use super::read_at::ReadAt;
use super::window::Window;
use crate::datadir::Checksum;

/// A branch has at least two children, and page ids have 64 bits.
const MAX_DEPTH: usize = 64;
/// Gaps between leaves up to this size are read rather than skipped.
const GAP_BYTES: u64 = 16 * 1024;

/// What a walk yields.
#[derive(Debug)]
pub enum Step<'a> {
    /// A valid entry.
    Entry(Entry<'a>),
    /// A defect. Whatever depends on it is skipped, and the walk continues after it.
    Defect(Defect),
}

/// A walk over one tree.
#[derive(Debug)]
pub struct Walk<'a, R> {
    image: &'a Image<R>,
    inline: Option<&'a [u8]>,
    holds_buckets: bool,
    allows_nested: bool,
    /// The root and its referrer, until it is entered.
    root: Option<(u64, Referrer)>,
    stack: Vec<Branch>,
    leaf: Option<OpenLeaf>,
    window: Window,
    /// The last key of the previous leaf.
    last_key: Vec<u8>,
    reached: PageSet,
    checksum: Option<EntryChecksum>,
}

#[derive(Debug)]
struct OpenLeaf {
    id: u64,
    /// Where it begins in the file.
    offset: u64,
    /// Its range in the window or in the inline page.
    range: Range<usize>,
    count: u16,
    next: u16,
    floor: usize,
    previous: Range<usize>,
}

/// An entry's location in its leaf page.
struct EntryRange {
    element: u16,
    key: Range<usize>,
    value: Range<usize>,
}

impl<'a, R: ReadAt> Walk<'a, R> {
    /// Walks the root bucket. `reached` holds the pages that other trees use.
    pub fn of_buckets(image: &'a Image<R>, reached: PageSet) -> Self {
        let referrer = Referrer {
            page: 0,
            element: None,
            offset: 0,
        };
        let mut walk = Self::new(image, reached);
        walk.holds_buckets = true;
        walk.root = Some((image.meta().root, referrer));
        walk
    }

    /// A walk over a bucket's entries.
    pub fn of_bucket(image: &'a Image<R>, bucket: &'a Bucket, reached: PageSet) -> Self {
        let mut walk = Self::new(image, reached);
        match &bucket.root {
            BucketRoot::Page(id) => {
                let referrer = Referrer {
                    page: bucket.listed_on,
                    element: None,
                    offset: bucket.listed_at,
                };
                walk.root = Some((*id, referrer));
            }
            BucketRoot::Inline { page, offset } => {
                let count = PageHeader::parse(page).count;
                walk.inline = Some(page);
                walk.leaf = Some(OpenLeaf::new(
                    bucket.listed_on,
                    *offset,
                    0..page.len(),
                    count,
                ));
            }
        }
        walk
    }

    /// Returns nested buckets as entries instead of reporting them as defects.
    pub(super) fn allow_nested(mut self) -> Self {
        self.allows_nested = true;
        self
    }

    fn new(image: &'a Image<R>, reached: PageSet) -> Self {
        Self {
            image,
            inline: None,
            holds_buckets: false,
            allows_nested: false,
            root: None,
            stack: Vec::new(),
            leaf: None,
            window: Window::new(),
            last_key: Vec::new(),
            reached,
            checksum: None,
        }
    }

    /// Splits the walk into up to `parts` consecutive walks for parallel reading. A tree with a
    /// single page or a damaged root is not split.
    ///
    /// # Errors
    /// The source fails.
    pub(super) fn sections(self, parts: u16) -> Result<Vec<Self>, BoltError> {
        self.split(parts, |parts| 0..parts)
    }

    /// Like [`Walk::sections`], but returns only the last section, made as small as possible.
    ///
    /// # Errors
    /// The source fails.
    pub(super) fn tail(self) -> Result<Vec<Self>, BoltError> {
        self.split(u16::MAX, |parts| parts - 1..parts)
    }

    fn split(
        mut self,
        parts: u16,
        wanted: impl Fn(u16) -> Range<u16>,
    ) -> Result<Vec<Self>, BoltError> {
        let Some((id, referrer)) = self.root else {
            return Ok(vec![self]);
        };
        let mut probe = Self::new(self.image, self.image.page_set());
        match probe.enter(id, referrer) {
            Err(error) if error.is_io() => return Err(error),
            Err(_) => return Ok(vec![self]),
            Ok(()) => {}
        }
        let Some(root) = probe.stack.pop() else {
            return Ok(vec![self]);
        };
        // A section can't check its elements against earlier ones, so check the root here.
        if !root.is_valid() {
            return Ok(vec![self]);
        }
        self.root = None;
        let parts = parts.clamp(1, root.count);
        let bound = |part: u16| {
            let children = u32::from(root.count) * u32::from(part) / u32::from(parts);
            u16::try_from(children).unwrap_or(root.count)
        };
        let section = |part: u16| {
            // The first section accounts for the root page.
            let reached = match part {
                0 => probe.reached.clone(),
                _ => self.image.page_set(),
            };
            let mut walk = Self::new(self.image, reached);
            walk.stack.push(Branch {
                page: root.page.clone(),
                previous: 0..0,
                next: bound(part),
                end: bound(part + 1),
                ..root
            });
            walk
        };
        Ok(wanted(parts).map(section).collect())
    }

    /// Starts computing the checksum of the entries that are returned.
    pub(super) fn begin_checksum(&mut self) {
        self.checksum = Some(EntryChecksum::default());
    }

    /// Takes the checksum so far. `keep_last` leaves the most recent entry for the next one.
    pub(super) fn take_checksum(&mut self, keep_last: bool) -> Checksum {
        let Some(checksum) = &mut self.checksum else {
            return Checksum::default();
        };
        let leaf: &[u8] = match &self.leaf {
            Some(leaf) => &self.inline.unwrap_or(self.window.bytes())[leaf.range.clone()],
            None => &[],
        };
        if keep_last {
            checksum.take_before_last(leaf)
        } else {
            checksum.take(leaf)
        }
    }

    /// Returns the set of reached pages, now including this tree's.
    pub fn into_reached(self) -> PageSet {
        self.reached
    }

    /// Returns the next entry or defect, or `None` at the end.
    ///
    /// # Errors
    /// The source fails.
    #[inline]
    pub fn step(&mut self) -> Result<Option<Step<'_>>, BoltError> {
        let found = loop {
            match self.next_in_leaf() {
                Some(Ok(found)) => break found,
                Some(Err(defect)) => return Ok(Some(Step::Defect(defect))),
                None => {}
            }
            match self.next_page() {
                None => return Ok(None),
                Some(Ok(())) => {}
                Some(Err(BoltError::Damaged(defect))) => {
                    return Ok(Some(Step::Defect(defect)));
                }
                Some(Err(error)) => return Err(error),
            }
        };
        Ok(self.leaf.as_ref().map(|leaf| {
            let bytes = &self.inline.unwrap_or(self.window.bytes())[leaf.range.clone()];
            Step::Entry(Entry {
                key: &bytes[found.key.clone()],
                value: &bytes[found.value.clone()],
                key_and_value: &bytes[found.key.start..found.value.end],
                page: leaf.id,
                element: u32::from(found.element),
                offset: leaf.offset + element_start(found.element) as u64,
                key_offset: leaf.offset + found.key.start as u64,
            })
        }))
    }

    /// Returns the next leaf as a whole; see [`super::Entries::next_leaf`].
    pub(super) fn leaf(
        &mut self,
        is_wanted: impl FnOnce(&Leaf<'_>) -> bool,
    ) -> Result<Option<Leaf<'_>>, BoltError> {
        while self
            .leaf
            .as_ref()
            .is_none_or(|leaf| leaf.next == leaf.count)
        {
            // Closes the exhausted leaf.
            self.next_in_leaf();
            match self.next_page() {
                None => return Ok(None),
                Some(entered) => entered?,
            }
        }
        let (Some(open), None) = (&mut self.leaf, self.inline) else {
            return Ok(None);
        };
        if open.next > 0 {
            return Ok(None);
        }
        let bytes = &self.window.bytes()[open.range.clone()];
        let is_in_place = |leaf: &Leaf<'_>| {
            leaf.first > self.last_key.as_slice()
                && !is_outside(leaf.first, 0, leaf.count, &self.stack)
                && !is_outside(leaf.last, leaf.count - 1, leaf.count, &self.stack)
        };
        let leaf = Leaf::of(bytes, open.count)
            .filter(|leaf| !self.holds_buckets && is_in_place(leaf) && is_wanted(leaf));
        let Some(leaf) = leaf else {
            return Ok(None);
        };
        let start = table_end(leaf.count);
        (open.next, open.floor) = (leaf.count, PAGE_HEADER_BYTES + leaf.bytes.len());
        let last = leaf_element(bytes, leaf.count - 1, start);
        open.previous = last.map(|last| last.key).unwrap_or_default();
        if let Some(checksum) = &mut self.checksum {
            checksum.add(bytes, start..open.floor);
        }
        Ok(Some(leaf))
    }

    /// Reads and checks the leaf's next element; `None` after the last.
    #[inline]
    fn next_in_leaf(&mut self) -> Option<Result<EntryRange, Defect>> {
        let leaf = self.leaf.as_mut()?;
        let bytes = &self.inline.unwrap_or(self.window.bytes())[leaf.range.clone()];
        if leaf.next == leaf.count {
            if let Some(checksum) = &mut self.checksum {
                checksum.flush(bytes);
            }
            if !leaf.previous.is_empty() {
                self.last_key.clear();
                self.last_key
                    .extend_from_slice(&bytes[leaf.previous.clone()]);
            }
            self.leaf = None;
            return None;
        }
        let element = leaf.next;
        leaf.next += 1;
        let damaged = |kind| Defect {
            page: leaf.id,
            element: Some(u32::from(element)),
            offset: leaf.offset + element_start(element) as u64,
            kind,
        };
        let found = match leaf_element(bytes, element, leaf.floor) {
            Ok(found) => found,
            Err(kind) => return Some(Err(damaged(kind))),
        };
        leaf.floor = found.value.end;
        let key = &bytes[found.key.clone()];
        let before = if leaf.previous.is_empty() {
            self.last_key.as_slice()
        } else {
            &bytes[leaf.previous.clone()]
        };
        let wrong = if key.is_empty() {
            Some(DefectKind::EmptyKey)
        } else if key <= before {
            Some(DefectKind::KeyOrder)
        } else if is_outside(key, element, leaf.count, &self.stack) {
            Some(DefectKind::KeyRange)
        } else if self.holds_buckets != found.is_bucket && !self.allows_nested {
            Some(if self.holds_buckets {
                DefectKind::NotABucket
            } else {
                DefectKind::NestedBucket
            })
        } else {
            None
        };
        if let Some(kind) = wrong {
            return Some(Err(damaged(kind)));
        }
        leaf.previous = found.key.clone();
        if let Some(checksum) = &mut self.checksum {
            checksum.add(bytes, found.key.start..found.value.end);
        }
        Some(Ok(EntryRange {
            element,
            key: found.key,
            value: found.value,
        }))
    }

    /// Enters the next page, which becomes the leaf or the top of the stack; `None` after the last.
    fn next_page(&mut self) -> Option<Result<(), BoltError>> {
        if let Some((id, referrer)) = self.root.take() {
            return Some(self.enter(id, referrer));
        }
        while self.stack.last()?.next == self.stack.last()?.end {
            self.stack.pop();
        }
        let (branch, above) = self.stack.split_last_mut()?;
        Some(match branch.next_child(above) {
            Ok((id, referrer)) => self.enter(id, referrer),
            Err(defect) => Err(defect.into()),
        })
    }

    fn enter(&mut self, id: u64, referrer: Referrer) -> Result<(), BoltError> {
        let last = self.image.meta().high_water_mark.saturating_sub(1);
        let referrer_defect = |kind| Defect {
            page: referrer.page,
            element: referrer.element,
            offset: referrer.offset,
            kind,
        };
        if id < 2 || id > last {
            return Err(referrer_defect(DefectKind::PageOutOfRange { id, last }).into());
        }
        if self.stack.len() >= MAX_DEPTH {
            return Err(referrer_defect(DefectKind::TooDeep(MAX_DEPTH)).into());
        }
        let page_size = self.image.page_size();
        let offset = id * page_size;
        let damaged = |kind| BoltError::from(Defect::page(id, offset, kind));
        let start = self.load(id, page_size)?;
        let header = PageHeader::parse(&self.window.bytes()[start..]);
        if header.id != id {
            return Err(damaged(DefectKind::PageId { found: header.id }));
        }
        if header.flags != PageFlags::BRANCH && header.flags != PageFlags::LEAF {
            return Err(damaged(DefectKind::PageFlags {
                found: header.flags,
                expected: "a branch (0x0001) or a leaf (0x0002)",
            }));
        }
        let overflow = header.overflow;
        if u64::from(overflow) > last - id {
            return Err(damaged(DefectKind::OverflowOutOfRange { overflow, last }));
        }
        if !self.reached.insert_range(id, id + u64::from(overflow)) {
            return Err(damaged(DefectKind::ReachedTwice));
        }
        let length = (u64::from(overflow) + 1) * page_size;
        let start = self.load(id, length)?;
        let range = start..start + to_usize(length);
        check_count(&header, range.len()).map_err(damaged)?;
        self.open(header, offset, range)
    }

    fn open(
        &mut self,
        header: PageHeader,
        offset: u64,
        range: Range<usize>,
    ) -> Result<(), BoltError> {
        let (id, count) = (header.id, header.count);
        if header.flags == PageFlags::LEAF {
            if let Some(parent) = self.stack.last_mut() {
                parent.has_leaves = true;
            }
            self.leaf = Some(OpenLeaf::new(id, offset, range, count));
            return Ok(());
        }
        if count == 0 {
            return Err(Defect::page(id, offset, DefectKind::EmptyBranch).into());
        }
        self.stack.push(Branch {
            id,
            offset,
            page: self.window.bytes()[range].to_vec(),
            count,
            next: 0,
            end: count,
            floor: table_end(count),
            previous: 0..0,
            has_leaves: false,
        });
        Ok(())
    }

    /// Makes sure that `need` bytes of page `id` are in the window; returns where they begin.
    fn load(&mut self, id: u64, need: u64) -> Result<usize, BoltError> {
        let page_size = self.image.page_size();
        let offset = id * page_size;
        let length = to_usize(need);
        if let Some(start) = self.window.find(offset, length) {
            return Ok(start);
        }
        let read_ahead = to_usize(self.read_ahead(id, page_size)).max(length);
        self.window.read(self.image.source(), offset, read_ahead)?;
        Ok(self.window.find(offset, length).unwrap_or(0))
    }

    /// How many bytes to read ahead from page `id`: enough for the leaves that closely follow it.
    fn read_ahead(&self, id: u64, page_size: u64) -> u64 {
        let Some(branch) = self.stack.last().filter(|branch| branch.has_leaves) else {
            return page_size;
        };
        let (gap, limit) = (GAP_BYTES / page_size + 1, self.window.limit() / page_size);
        let mut end = id;
        for child in branch.children_from_next() {
            let is_near = child > end && child - end <= gap && child - id < limit;
            if !is_near || child >= self.image.meta().high_water_mark {
                break;
            }
            end = child;
        }
        (end - id + 1) * page_size
    }
}

impl OpenLeaf {
    fn new(id: u64, offset: u64, range: Range<usize>, count: u16) -> Self {
        Self {
            id,
            offset,
            range,
            count,
            next: 0,
            floor: table_end(count),
            previous: 0..0,
        }
    }
}

fn to_usize(bytes: u64) -> usize {
    // Bounded by the file size. If that does not fit a usize, the read fails.
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
