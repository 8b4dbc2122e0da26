//! Reads what `restore --only` brings back: the keys that a snapshot had at some revision.
//!
//! Invariant: a value is kept only as its place in the file, so memory does not grow with the values.

mod history;
mod selection;
#[cfg(test)]
mod tests;

pub use history::{History, MAX_KEYS, PastDeletion, StoredKey, keys_at};
pub use selection::{Selected, Selection};
