//! A node of the cluster: its name, its host, and what etcd and Kubernetes keep there.

mod account;
pub mod check;
mod data_owner;
mod database;
mod host_file;
mod managed;
mod member_log;
pub mod pod_log;
mod service;
pub mod service_log;
mod user_path;
mod v2_keys;

pub use account::find_account;
pub(crate) use data_owner::data_owner_in;
pub(crate) use database::stored_cluster_in;
pub use database::{find_damage, members_in, read_stored_kubernetes};
pub use etcdha_formats::datadir::wal::ClientWrites;
pub use host_file::HostFile;
pub use managed::{Node, backup_name, receipts_on};
pub use member_log::{log_segments, read_client_writes, read_log_end};
pub use service::{
    FoundService, PlannedFiles, find_service, service_among, service_file, services_named,
    specifiers,
};
pub use user_path::{TypedPath, link_resolver, resolve_user_path};
pub use v2_keys::read_v2_keys;

pub use crate::processes::Process;
