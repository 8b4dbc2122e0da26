//! A machine we manage. Today it is reached through a local path: this host, or a mounted root.

mod account;
pub mod check;
mod data_owner;
mod host_file;
mod links;
mod local;
mod typed;

pub use crate::sys::look::exists as is_there;
pub use crate::sys::processes::Process;
pub use account::{Account, find_account, find_group};
pub use data_owner::DataOwner;
pub use host_file::HostFile;
pub use links::below;
pub use local::{DataDirState, HOST_STATE, LocalNode, backup_name, receipts_on};
pub use typed::{OnHost, follow_typed, links_below};
