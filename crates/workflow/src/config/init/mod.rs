//! `init` and `kubeadm discover`: generates a cluster file from flags, or from the files of hosts
//! that kubeadm set up.
//!
//! Invariant: only the cluster file is written, and an existing one is replaced only on request.

mod certificates;
mod control_plane;
mod error;
mod etcd_pod;
mod host;
mod identity;
mod merge;
mod overrides;
mod storage;
mod translate;
mod urls;
mod workers;
mod write;

pub(crate) use control_plane::apiserver_settings;
pub use error::InitError;
pub use host::{HostReading, read_host, read_hosts};
pub use merge::Contradiction;
pub use overrides::Overrides;
pub(crate) use translate::DEFAULT_TOKEN;
pub use workers::add_workers;
pub use write::write_cluster_file;
