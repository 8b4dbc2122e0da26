//! A client for kube-apiservers: connecting, health checks, writing small objects, reading the
//! running command line, and decoding what they store in etcd.
//!
//! Invariant: an apiserver's response counts only if it came over TLS verified against the cluster's CA.
//! The exception is `cluster_info.rs`, with which a joining host finds that CA.

mod access;
mod admission;
mod aggregation;
mod bootstrap_token;
mod cluster_info;
mod component;
mod config_map;
mod discovery;
mod dns;
mod error;
mod health;
mod key_users;
mod kube_proxy;
mod kubeadm_config;
mod kubeconfig;
mod live_pods;
mod node_list;
mod nodes;
mod objects;
mod pages;
mod pod;
mod probes;
mod process;
mod removals;
mod repeat;
mod reported;
mod rewrite;
mod saved_labels;
mod scheduling;
mod tokens;
mod upgrade;
mod whole_objects;

pub use access::{ApiAccess, Credentials};
pub use admission::{admits, webhooks_for};
pub use aggregation::{aggregated_apis, reaches_aggregated};
pub use bootstrap_token::BootstrapToken;
pub use cluster_info::unverified_cluster_info;
pub use component::{component_health, url_of as component_url};
pub use config_map::config_map_entry;
pub use discovery::{find_resource, resources_of};
pub use dns::cluster_dns;
pub use error::ApiError;
pub use health::{
    NotReady, accepts_credentials, ensure_ready, ensure_ready_with_retries, readiness, version,
};
pub use key_users::{MountedToken, daemon_set_images, has_seen_stale_tokens, mounted_tokens};
pub use kube_proxy::{KubeProxy, sync_in_metrics, sync_with_log};
pub use kubeadm_config::KubeadmConfigMap;
pub use kubeconfig::Kubeconfig;
pub use live_pods::{
    LivePod, evict, live_pods, pods_in_namespace, pods_older_than_root_ca, pods_on_node,
};
pub use node_list::list_nodes;
pub use nodes::node_state;
pub use objects::{ProbeObject, StoredForm};
pub use pages::Pages;
pub use probes::{
    answers_anonymously, has_network_policies, has_stale_cache, kubernetes_service_addresses,
    kubernetes_service_url, lapsed_node_leases, reaches_kubelet, reads_secrets,
};
pub use process::RunningApiserver;
pub use removals::{CONFIG_MAP as REMOVALS, read_removals, removal_beginning_now, store_removal};
pub use repeat::{with_quick_reads, with_usual_reads};
pub use reported::{bad_conditions, failing_system_pods};
pub use rewrite::{Writing, rewrite_all, rewrite_object};
pub use saved_labels::{
    CONFIG_MAP as SAVED_LABELS, nodes_with_saved_labels, restore_labels, save_labels,
};
pub use scheduling::{has_stopped_reporting, nodes_that_take, some_nodes_that_take};
pub use tokens::{empty_token_secret, key_id_of, request_token, token_secrets};
pub use upgrade::{
    UPGRADE_MARK, exhausted_budgets, marked_nodes, remove_from_service, removed_apis_in_use,
};
pub use whole_objects::ObjectRequest;
