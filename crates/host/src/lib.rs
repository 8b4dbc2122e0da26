//! Files, locks, processes and connections, on this machine and on hosts that are reached by ssh.
//! Everything that touches a host goes through here, as a [`Host`] or a [`HostPath`].

pub mod access;
mod batched_socket;
pub mod bulk;
pub mod client_key;
mod connections;
pub mod containerd;
pub mod data_search;
pub mod dial;
pub mod files;
mod host;
mod hosts;
pub mod http;
pub mod interrupt;
pub mod kernel;
pub mod kubeadm;
mod links;
pub mod lock;
pub mod machine;
pub mod metrics_file;
pub mod named_paths;
mod names;
pub mod node;
mod observation;
pub mod operator_file;
pub mod pairs;
mod parallel;
mod path;
pub mod pod_network;
pub mod probe;
pub mod process;
pub mod processes;
pub mod program;
pub mod records;
pub mod remote;
pub mod reserved;
mod run;
pub mod scratch;
pub mod scratch_dir;
pub mod selinux;
pub mod space;
pub mod staged;
pub mod staged_dir;
pub mod stat;
pub mod sysctl;
pub mod systemd;
pub mod tcp;
pub mod tcp_connect;
pub mod tls_probe;
pub mod transfer;
pub mod trust;

pub mod versions;
pub mod walk;
pub mod write_behind;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use connections::{ConnectionKey, Connections};
pub use host::Host;
pub use hosts::{Connector, Hosts};
pub use observation::{Observation, SurveyRequest};
pub use parallel::{join, parallel_map};
pub use path::HostPath;

/// Locks a mutex. A panic aborts the program, so poisoning needs no handling.
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
