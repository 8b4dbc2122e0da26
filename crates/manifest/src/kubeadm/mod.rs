//! Renders kubeadm's configuration files for the declared cluster, in every API version since 1.15.
//!
//! Invariant: the same cluster gives the same bytes, and the etcd that kubeadm sets up from them
//! has the cluster file's settings. What kubeadm's format can't express is refused, never omitted.
//! kubeadm keeps this configuration across upgrades, so its own flags and image are never repeated
//! in it.
//!
//! Formats: the types of kubeadm's API groups v1beta2, v1beta3 and v1beta4, and of kube-proxy.

mod api;
mod args;
mod cluster;
mod combine;
pub mod component;
mod error;
mod etcd;
mod etcd_servers;
pub mod external_endpoints;
mod init;
mod join;
pub mod kube_proxy;
mod kubeconfig;
mod kubelet;
mod merge;
mod node;
mod proxy;
mod release;
pub mod repository;
#[cfg(test)]
mod tests;
mod user_config;

pub use api::KubeadmApi;
pub use error::KubeadmError;
pub use etcd::{KubeadmEtcd, check_stacked_release};
use etcdha_model::{ClusterSpec, MemberSpec};
pub use init::{InitConfig, NewMaster, RestoredSettings};
pub use join::{JoinConfig, JoiningNode, render_join};
pub use kubeconfig::{KubeconfigServerError, embedded_certificates, server_of, with_server};
pub use kubelet::KubeletConfiguration;
pub use merge::ClusterConfiguration;
pub use user_config::{UserConfig, check_objects, objects};

use crate::yaml::{Yaml, write};

/// The input for rendering.
#[derive(Clone, Debug)]
pub struct KubeadmConfig<'a> {
    /// The declared cluster.
    pub spec: &'a ClusterSpec,
    /// The API version to write.
    pub api: KubeadmApi,
    /// The etcd that kubeadm sets up or uses.
    pub etcd: KubeadmEtcd,
}

/// Which file to render.
#[derive(Clone, Copy, Debug)]
pub enum KubeadmFile<'a> {
    /// What all nodes share.
    Cluster,
    /// `kubeadm init --config` on this node: its own part, then what all nodes share.
    Init(&'a MemberSpec),
    /// `kubeadm join --config` on this node, which becomes a control plane.
    Join(&'a MemberSpec),
}

/// Renders a file as a sequence of YAML documents.
pub fn render_kubeadm(
    config: &KubeadmConfig<'_>,
    file: KubeadmFile<'_>,
) -> Result<String, KubeadmError> {
    api::check(config)?;
    let mut documents = Vec::new();
    match file {
        KubeadmFile::Join(member) => documents.push(node::join(config, member)?),
        KubeadmFile::Init(member) => {
            documents.push(node::init(config, member));
            documents.push(cluster::cluster(config)?);
            documents.extend(proxy::proxy(config.spec));
        }
        KubeadmFile::Cluster => {
            documents.push(cluster::cluster(config)?);
            documents.extend(proxy::proxy(config.spec));
        }
    }
    let documents: Vec<_> = documents.iter().map(write).collect();
    Ok(documents.join("---\n"))
}

/// A key and its value.
type Field = (&'static str, Yaml);

/// The fields that every kubeadm document starts with.
fn head(config: &KubeadmConfig<'_>, kind: &str) -> Vec<Field> {
    let version = format!("kubeadm.k8s.io/{}", config.api.as_str());
    vec![
        ("apiVersion", Yaml::text(version)),
        ("kind", Yaml::text(kind)),
    ]
}

fn comment(text: impl Into<String>) -> Field {
    ("", Yaml::Comment(text.into()))
}

fn texts<T: ToString>(items: impl IntoIterator<Item = T>) -> Yaml {
    let items = items.into_iter();
    Yaml::List(items.map(|item| Yaml::text(item.to_string())).collect())
}
