//! Format-preserving edits of a manifest. Bytes are spliced at the spans of the values; the
//! document is never serialized again.
//!
//! Invariant: a text is returned only if it parses to exactly the old document with the edit
//! applied. Anything that can't be edited that way is refused with its position.

mod append;
mod apply;
mod edit;
mod error;
mod flag_edits;
mod layout;
mod mount_edits;
mod splice;
#[cfg(test)]
mod tests;

pub use apply::patch;
pub use edit::{Edit, HostMount};
pub use error::PatchError;
pub(crate) use layout::content_end;
