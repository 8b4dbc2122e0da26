//! Static pod manifests of etcd and kube-apiserver: read, render, patch, lint; kubeadm's files.
//!
//! Pure: text in, text out. Nothing here opens a file.

pub mod apiserver;
mod attempt;
pub mod bootstrap;
pub mod cluster_file_edit;
pub mod encryption_config;
pub mod encryption_keys;
mod error;
mod etcd_address;
pub mod etcd_declared;
pub mod etcd_edit;
mod etcd_flags;
mod etcd_health;
mod etcd_pod;
pub mod etcd_release;
mod etcd_service;
pub mod etcd_tls;
mod etcd_values;
pub mod flags;
pub mod frontend;
pub mod frontend_job;
pub mod kubeadm;
pub mod lint;
pub mod node_address;
pub mod patch;
pub mod pod;
pub mod proxy_pod;
pub mod proxy_variables;
pub mod snapshot_job;
mod systemd;
mod yaml;

pub use attempt::{another_attempt, is_attempt_of};
pub use error::ManifestError;
pub use etcd_address::{
    AddressError, EtcdAddresses, dropped_client_urls, readdress, readdress_service,
};
pub use etcd_flags::{files_in_flag, knows as is_etcd_flag, names_a_file};
pub use etcd_pod::{
    ATTEMPT_ANNOTATION, ClusterState, EtcdConfig, EtcdPkiPaths, EtcdPodConfig, EtcdPorts,
    RenderError, UrlForms, attempt_of, check_release, holds_etcd_pod, is_default_flag,
    is_derived_flag, render,
};
pub use etcd_service::{EtcdService, EtcdSettings, MEMBER_FILES, settings_of_process};
pub use systemd::{UnitConfig, UnitError, UnitFiles, is_unit_of, render_unit};
pub use yaml::Position;
