//! A managed host, accessed through a root directory: this machine's, a mount, or the path that
//! stands for a host reached by ssh.

mod account;
pub mod check;
mod data_owner;
mod host_file;
mod links;
mod local;
pub mod pod_log;
mod user_path;

pub use account::{Account, find_account};
pub use host_file::HostFile;
pub use links::local_path;
pub use local::{ClientWrites, read_client_writes};
pub use local::{DataDirState, HOST_STATE, LocalNode, backup_name, receipts_on};
pub use user_path::{HostPath, link_resolver, resolve_user_path};

pub use crate::processes::Process;
pub use crate::stat::exists as is_there;
