//! The outside world: files, locks, signals, the wall clock. Everything that touches a disk goes
//! through here.

pub mod access;
mod at_once;
pub mod client_key;
pub mod dial;
pub mod far;
pub mod files;
pub mod http_get;
pub mod http_kept;
pub mod http_once;
pub mod http_serve;
pub mod kernel;
pub mod links;
pub mod lock;
pub mod look;
pub mod machine;
pub mod metrics_file;
pub mod pairs;
pub mod probe;
pub mod process;
pub mod processes;
pub mod records;
pub mod reserved;
pub mod scratch;
pub mod scratch_dir;
pub mod space;
pub mod staged;
pub mod staged_dir;
pub mod sysctl;
pub mod systemd;
pub mod tcp;
pub mod tcp_way;
pub mod tls_probe;
pub mod trust;
pub mod walk;
pub mod write_behind;

pub use at_once::at_once;
