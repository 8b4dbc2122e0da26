//! A leaf handled as a whole. If its entries are contiguous, as bbolt writes them, copying the page
//! takes a fraction of the time of copying each entry.

use super::page::{PAGE_HEADER_BYTES, leaf_element, table_end};
use super::writer::check_sizes;

/// A leaf whose entries are valid, ordered and contiguous after the element table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leaf<'a> {
    /// How many entries there are, at least one.
    pub count: u16,
    /// The element table and the entries, without the rest of the page. Positions are relative to
    /// their element, so these bytes are valid on any page.
    pub bytes: &'a [u8],
    /// The first key.
    pub first: &'a [u8],
    /// The last key.
    pub last: &'a [u8],
}

impl<'a> Leaf<'a> {
    /// Parses a leaf of `count` elements; `None` if they are not contiguous or one is invalid.
    pub(super) fn of(page: &'a [u8], count: u16) -> Option<Self> {
        let start = table_end(count);
        let (mut end, mut first, mut last) = (start, None, &page[..0]);
        for index in 0..count {
            let found = leaf_element(page, index, end).ok()?;
            let (key, value) = (&page[found.key.clone()], &page[found.value.clone()]);
            if found.is_bucket || found.key.start != end || key <= last {
                return None;
            }
            check_sizes(key, value).ok()?;
            end = found.value.end;
            first = first.or(Some(key));
            last = key;
        }
        Some(Self {
            count,
            bytes: &page[PAGE_HEADER_BYTES..end],
            first: first?,
            last,
        })
    }
}
