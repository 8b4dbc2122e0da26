//! bbolt, the file format of etcd's database: reads untrusted images and writes new ones.
//!
//! Invariant: for any input, reading neither panics nor loops, takes time proportional to the
//! file's size, and takes memory proportional to its largest page plus one bit per page.
//!
//! Functions that run once per entry, here and in the entry checks, are marked `#[inline]`: the
//! release build optimizes for size, and a large snapshot has ten million entries.
//!
//! Format: bbolt's `page.go`, `db.go` (meta), `bucket.go`, `node.go`, little-endian.

mod branch;
mod bucket;
mod defect;
mod entries;
mod entry_checksum;
mod error;
mod freelist;
mod image;
mod leaf;
mod meta;
mod nested;
mod page;
mod page_set;
mod read_at;
#[cfg(test)]
mod tests;
mod tree;
mod walk;
mod window;
mod writer;

pub use bucket::{Bucket, BucketRoot};
pub use defect::{Defect, DefectKind};
pub use entries::{Entries, Entry};
pub use error::BoltError;
pub use freelist::Freelist;
pub use image::{Image, Trailer};
pub use leaf::Leaf;
pub use meta::{Meta, MetaDefect, NO_FREELIST};
pub use page::{PAGE_HEADER_BYTES, PageFlags, PageHeader};
pub use page_set::PageSet;
pub use read_at::ReadAt;
pub use walk::{Step, Walk};
pub use writer::{WriteError, Writer, Written};
