//! How a snapshot lies in a store: as it is, or compressed (zstd, gzip) and encrypted (age), in this
//! order. What others have packed is read, too: archives with one snapshot in them.
//!
//! Invariant: a packed snapshot is told by its first bytes, never by its name; packing and unpacking go
//! through in one pass, in memory that does not grow with the file.

mod age;
mod compression;
mod foreign;
mod layer;
mod pack;
#[cfg(test)]
mod tests;
mod unpack;
mod zip;

pub use age::{Identities, IdentityError, Recipient, RecipientError, recipients};
pub use compression::{Compression, CompressionError};
pub use foreign::Foreign;
pub use layer::{LONGEST_MAGIC, Layer, is_database, is_ending, recognise};
pub use pack::{Packed, Packing, pack};
pub use unpack::{UnpackError, Unpacked, decrypt, holds_database, unpack};
