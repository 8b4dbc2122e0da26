//! Files, locks, processes and connections, on this machine and on hosts that are reached by ssh.
//! Everything that touches a host's disk goes through here.

pub mod access;
pub mod client_key;
pub mod dial;
pub mod files;
pub mod http;
pub mod kernel;
mod links;
pub mod lock;
pub mod machine;
pub mod metrics_file;
mod names;
pub mod node;
pub mod pairs;
mod parallel;
pub mod probe;
pub mod process;
pub mod processes;
pub mod program;
pub mod records;
pub mod remote;
pub mod reserved;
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
pub mod trust;
pub mod unit_state;
pub mod walk;
pub mod write_behind;

pub use parallel::parallel_map;
