//! Errors from reading a host's configuration.

use std::net::IpAddr;
use std::path::PathBuf;

use etcdha_host::files::FileError;
use etcdha_manifest::ManifestError;

use super::merge::Contradiction;

/// Why a cluster file can't be derived from a host.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// There is no etcd static pod here.
    #[error("{} does not exist: this host runs no etcd as a static pod or a service", path.display())]
    NoManifest {
        /// Where it was looked for.
        path: PathBuf,
    },
    /// k3s or RKE2 runs etcd on this host, and manages its members and certificates itself.
    #[error("this host's etcd belongs to {distribution}, so etcdha does not change it")]
    Rancher {
        /// `k3s` or `rke2`, as in the name of its directory.
        distribution: &'static str,
    },
    /// The host's member has left its cluster.
    #[error("this host's etcd member was removed from its cluster: {} says so", mark.display())]
    Removed {
        /// The marker file that the removal left.
        mark: PathBuf,
    },
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A manifest is not a valid static pod.
    #[error("{}:{error}", path.display())]
    Manifest {
        /// The manifest.
        path: PathBuf,
        /// What is wrong with it.
        error: ManifestError,
    },
    /// A master's manifest is missing, is cut short, or describes another host.
    #[error("{} is missing or damaged", path.display())]
    Damaged { path: PathBuf },
    /// A manifest lacks a setting, or has one that a cluster file can't express.
    #[error("{}: {what}", path.display())]
    Unsupported {
        /// The manifest.
        path: PathBuf,
        /// What is missing or can't be expressed.
        what: String,
        /// What to do about it.
        fixes: Vec<String>,
    },
    /// The host runs neither etcd nor an apiserver.
    #[error("{} holds neither etcd.yaml nor kube-apiserver.yaml, and no service runs etcd", path.display())]
    NoPods {
        /// The manifest directory.
        path: PathBuf,
    },
    /// No host runs etcd.
    #[error("no host that was read runs etcd")]
    NoEtcd,
    /// The name of a control plane node without etcd can't be determined.
    #[error("{} does not identify the node", path.display())]
    NoName {
        /// The apiserver's certificate.
        path: PathBuf,
        /// The address that the apiserver advertises.
        address: Option<IpAddr>,
    },
    /// Hosts contradict each other.
    #[error("the hosts contradict each other")]
    Disagree(Vec<Contradiction>),
}
