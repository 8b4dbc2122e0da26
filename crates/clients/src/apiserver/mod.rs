//! A client for kube-apiservers: connecting, health checks, writing small objects, reading the
//! running command line, and decoding what they store in etcd.
//!
//! Invariant: a response counts only if it came over TLS verified against the cluster's CA.

mod access;
mod bootstrap_token;
mod config_map;
mod error;
mod health;
mod kubeadm_config;
mod kubeconfig;
mod lease;
mod node_list;
mod nodes;
mod objects;
mod process;

pub use access::{ApiAccess, Credentials};
pub use bootstrap_token::BootstrapToken;
pub use config_map::{config_map_entry, config_map_path};
pub use error::ApiError;
pub use health::{accepts_credentials, ensure_ready, version};
pub use kubeadm_config::KubeadmConfigMap;
pub use kubeconfig::Kubeconfig;
pub use lease::Lease;
pub use node_list::{ListedNode, list_nodes};
pub use nodes::NodeState;
pub use objects::{ProbeObject, StoredForm};
pub use process::{EtcdFlags, ProcessIdentity, RunningApiserver};
