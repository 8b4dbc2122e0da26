//! The files that etcdha reads and writes: etcd's data directory, snapshots, and bundles.
//!
//! The caller opens the files. All input is untrusted.

pub mod bundle;
pub mod datadir;
pub mod snapshot;
