//! Errors for settings that kubeadm's configuration can't express.

use std::path::PathBuf;

use etcdha_model::{EtcdVersion, KubernetesVersion};

use super::KubeadmApi;

/// Why a cluster can't be expressed in kubeadm's configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KubeadmError {
    /// kubeadm of that release does not read this API version.
    #[error("kubeadm {version} does not read {}", api.as_str())]
    Api {
        /// The API version.
        api: KubeadmApi,
        /// The declared release.
        version: KubernetesVersion,
        /// The newest API version that the release reads.
        newest: KubeadmApi,
    },
    /// kubeadm writes flags that this etcd does not know.
    #[error("kubeadm {kubernetes} starts etcd with --feature-gates, on which etcd {etcd} exits")]
    EtcdTooOld {
        /// The declared release of Kubernetes.
        kubernetes: KubernetesVersion,
        /// The declared release of etcd.
        etcd: EtcdVersion,
    },
    /// Several control planes, but no address that all nodes could use.
    #[error("several control planes need one address under which all nodes reach them")]
    NoEndpoint,
    /// kubeadm only sets up etcd on the default ports.
    #[error("etcd.{field} is {port}: a stacked etcd of kubeadm always listens on {usual}")]
    Port {
        /// The field of the cluster file.
        field: &'static str,
        /// Its value.
        port: u16,
        /// kubeadm's port.
        usual: u16,
    },
    /// kubeadm uses fixed file names for a stacked etcd's certificates.
    #[error(
        "pki.layout is cfssl: a stacked etcd of kubeadm reads etcd/server.crt and similar names"
    )]
    Layout,
    /// kubeadm puts `etcd` between repository and tag.
    #[error("etcd.image is {image}: kubeadm can only express REPOSITORY/etcd:TAG")]
    Image { image: String },
    /// A flag is repeated, which a map can't express.
    #[error("--{name} appears several times, which {} can't express", api.as_str())]
    Repeated {
        /// The flag.
        name: String,
        /// The API version.
        api: KubeadmApi,
    },
    /// A path that Kubernetes would alter when kubeadm puts it into a flag.
    #[error(
        "{path}: kubeadm writes it into flags, where Kubernetes reads $$ as $ and fills in $(NAME)"
    )]
    Dollar { path: String },
    /// A path that is not valid UTF-8.
    #[error("{path:?} is not UTF-8")]
    Path { path: PathBuf },
}

impl KubeadmError {
    /// What to do about it.
    pub fn fix(&self) -> String {
        match self {
            Self::Api { newest, .. } => {
                format!("leave --api out, or use --api {}", newest.as_str())
            }
            Self::EtcdTooOld { .. } => {
                "use etcd 3.6 or later; if that runs already, correct etcd.version".to_owned()
            }
            Self::NoEndpoint => {
                "set frontend.vip, or apiserver.controlPlaneEndpoint: HOST:PORT".to_owned()
            }
            Self::Port { field, usual, .. } => format!("set etcd.{field} to {usual}"),
            Self::Layout => "set pki.layout to kubeadm, or topology to external".to_owned(),
            Self::Image { .. } => {
                "name the image in that form, such as registry.k8s.io/etcd:3.5.24-0".to_owned()
            }
            Self::Repeated { .. } => "name it once, or use a Kubernetes from 1.31 on".to_owned(),
            Self::Dollar { .. } => "choose a path without $$ and $(".to_owned(),
            Self::Path { .. } => "name it in UTF-8".to_owned(),
        }
    }
}
