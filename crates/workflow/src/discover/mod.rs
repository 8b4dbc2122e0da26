//! `init` and `discover`: generates a cluster file from flags, or from the files of hosts
//! that run etcd or a control plane.
//!
//! Invariant: no host is changed, and an existing cluster file is replaced only on request.

mod certificates;
mod control_plane;
mod damaged;
pub mod empty_host;
mod error;
mod etcd_pod;
mod host;
mod identity;
mod merge;
mod named_workers;
mod other_members;
mod overrides;
mod pki;
mod service;
mod storage;
mod survey;
mod translate;
mod trial;
mod urls;
mod workers;
mod write;

pub use damaged::read_despite_damage;
pub use error::InitError;
pub use host::{HostReading, finish, read_damaged_host};
pub use merge::Contradiction;
pub use named_workers::NamedWorker;
pub use other_members::{add_other_members, cluster_of_members};
pub use overrides::Overrides;
pub use survey::observation;
pub(crate) use survey::read_ahead;
pub use trial::{Trial, try_cluster_file};
pub use workers::{add_reset_master, add_workers};
pub use write::{ensure_no_cluster_file, ignore_in_git, write_cluster_file};
