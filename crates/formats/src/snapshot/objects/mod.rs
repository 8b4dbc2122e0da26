//! Reads, decrypts and patches the objects that an apiserver has stored in etcd.

mod decrypt;
mod lease;
mod object;
mod patch;
mod tables;
#[cfg(test)]
mod tests;

pub use decrypt::{StorageKeys, Unreadable};
pub use lease::Lease;
pub use object::{ObjectSummary, Owner, StoredObject};

/// True if the object with this key is in a namespace. `path` is the key without the apiserver's prefix.
pub(super) fn is_in(path: &str, namespace: &str) -> bool {
    let mut parts = path.rsplit('/').skip(1);
    parts.next() == Some(namespace)
        // Otherwise the part before the name was the resource, which follows its group or the root.
        && parts.next().is_some_and(|resource| !resource.contains('.'))
}
