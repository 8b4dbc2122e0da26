//! Reads what `restore --only` brings back: the keys that a snapshot had at some revision, and the
//! Kubernetes objects among them.
//!
//! Invariant: a value is kept only as its place in the file, so memory does not grow with the values.

mod decrypt;
mod history;
mod object;
mod patch;
mod selection;
mod tables;
#[cfg(test)]
mod tests;

pub use decrypt::{StorageKeys, Unreadable};
pub use history::{History, MAX_KEYS, PastDeletion, StoredKey, keys_at};
pub use object::{Encoded, ObjectSummary, Owner, StoredObject};
pub use selection::{Selected, Selection};
