//! The cluster file `etcdha.yaml`: what the operator declares.
//!
//! Invariant: all defaults are applied here, so the rest of the program never has to interpret a
//! missing value. A file is either accepted as a whole or rejected with all of its diagnostics.

mod backup;
mod check;
mod check_backup;
mod check_components;
mod check_frontend;
mod check_kubernetes;
mod check_members;
mod check_service;
mod cluster;
mod components;
mod diagnostic;
mod etcd;
mod frontend;
mod frontend_file;
mod image;
mod kubernetes;
mod parse;
mod parse_backup;
mod parse_components;
mod parse_frontend;
mod parse_kubernetes;
mod pki;
mod proxy;
mod quantity;
mod reader;
mod render;
mod render_backup;
mod render_frontend;
mod render_kubernetes;
mod reserved_addresses;
mod schema;
mod schema_frontend;
mod sections;
#[cfg(test)]
mod tests;
mod upgrade;
mod written;
mod yaml;

pub use backup::{AddressingStyle, BackupSpec, Interval, KeepSpec, StoreSpec, TimeOfDay};
pub use cluster::{ClusterSpec, MemberSpec, MemberState, Role, SshSpec, Topology, node_path};
pub use components::{ComponentFile, ComponentSpec, ExtraVolume};
pub use diagnostic::{CheckedSpec, Diagnostic, SpecError};
pub use etcd::{EtcdSpec, ExtraArg, ResourceList, Resources, ServiceSpec};
pub use frontend::{
    CheckedFrontend, DEFAULT_VIP, DEFAULT_VIP6, Frontend, FrontendSpec, Probe, ProbeTrust,
};
pub use image::tagged_release;
pub use kubernetes::{ApiserverSpec, KubeadmSpec, KubernetesSpec, NetworkingSpec, ProxyMode};
pub use pki::{CaFiles, PairFiles, PkiFiles, PkiLayout, PkiSpec};
pub use proxy::{OutsideProxy, ProxySpec};
pub use sections::Section;
pub use upgrade::{DrainTimeout, UpgradeSpec};

/// `apiVersion` of the cluster file.
pub(super) const API_VERSION: &str = "etcdha.dev/v1alpha1";
/// `kind` of the cluster file.
pub(super) const KIND: &str = "Cluster";
