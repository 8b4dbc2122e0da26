//! A client for kube-apiservers: connecting, health checks, writing small objects, reading the
//! running command line, and decoding what they store in etcd.
//!
//! Invariant: an apiserver's response counts only if it came over TLS verified against the cluster's CA.

mod access;
mod bootstrap_token;
mod component;
mod config_map;
mod dns;
mod error;
mod health;
mod kube_proxy;
mod kubeadm_config;
mod kubeconfig;
mod lease;
mod node_list;
mod nodes;
mod objects;
mod pages;
mod pod;
mod probes;
mod process;
mod removals;
mod repeat;
mod scheduling;

pub use access::{ApiAccess, Credentials};
pub use bootstrap_token::BootstrapToken;
pub use component::{ComponentHealth, component_health};
pub use config_map::{config_map_entry, config_map_path};
pub use dns::{ClusterDns, DnsDeployment};
pub use error::ApiError;
pub use health::{
    NotReady, accepts_credentials, ensure_ready, ensure_ready_with_retries, readiness, version,
};
pub use kube_proxy::{KubeProxy, ProxySync};
pub use kubeadm_config::KubeadmConfigMap;
pub use kubeconfig::Kubeconfig;
pub use lease::Lease;
pub use node_list::{ListedNode, list_nodes};
pub use nodes::NodeState;
pub use objects::{ProbeObject, StoredForm};
pub use pages::Pages;
pub use pod::Pod;
pub use probes::{ProbeResult, kubernetes_service_addresses, reaches_kubelet, reads_secrets};
pub use process::{EtcdFlags, ProcessIdentity, RunningApiserver};
pub use removals::NodeRemoval;
pub use repeat::with_quick_reads;
pub use scheduling::{has_stopped_reporting, nodes_that_take, some_nodes_that_take};
