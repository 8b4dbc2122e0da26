//! The hosts of a cluster file: how they are reached, whether they are the right ones, and how their
//! files are read. Every other folder builds on this one.

pub mod applied;
pub mod ca_location;
pub(crate) mod cluster;
pub(crate) mod components;
pub mod encryption;
pub mod etcd_access;
pub(crate) mod etcd_service;
pub(crate) mod etcd_setup;
pub mod files;
pub mod files_in_use;
pub(crate) mod host_files;
pub mod identity;
pub(crate) mod installed;
pub(crate) mod kubelet;
pub(crate) mod needed_files;
pub mod program;
pub(crate) mod services;
pub(crate) mod shared_address;
pub(crate) mod static_pods;
pub(crate) mod stored_kubernetes;
pub mod survey;
