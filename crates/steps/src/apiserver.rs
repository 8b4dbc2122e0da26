//! How steps refer to a kube-apiserver and its etcd: by addresses and file paths, never by file
//! contents.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use etcdha_model::kubernetes::{EtcdFlags, ProcessIdentity};
use etcdha_model::{ApiserverUrl, ClientUrl, EtcdUrl, Host, NodeName};
use serde::{Deserialize, Serialize};

/// An apiserver for requests about objects, with credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiClient {
    pub url: ApiserverUrl,
    /// The CA to trust and the client's credentials.
    pub credentials: CredentialFiles,
}

impl ApiClient {
    /// Timeout of one request, unless `--timeout` is longer.
    pub const TIMEOUT: Duration = Duration::from_secs(15);
}

/// A kube-apiserver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ApiserverTarget {
    /// The node it runs on.
    pub name: NodeName,
    pub url: ApiserverUrl,
    /// What distinguishes its process from others.
    pub process: ProcessIdentity,
    /// The CA to trust and the client's credentials.
    pub credentials: CredentialFiles,
}

/// The location of credentials for an apiserver. `on` is the node that has the files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum CredentialFiles {
    Kubeconfig {
        /// The node.
        on: String,
        path: PathBuf,
    },
    /// In separate files.
    Files {
        /// The node.
        on: String,
        /// The CA's certificate.
        ca: PathBuf,
        /// Client certificate and key; without them requests are anonymous.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pair: Option<(PathBuf, PathBuf)>,
    },
}

impl CredentialFiles {
    /// The node that has the files.
    pub fn on(&self) -> &str {
        let (Self::Kubeconfig { on, .. } | Self::Files { on, .. }) = self;
        on
    }
}

/// The etcd that a kube-apiserver uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EtcdUse {
    /// Its flags, with paths as seen inside the pod.
    pub flags: EtcdFlags,
    /// `--etcd-prefix`.
    pub prefix: String,
    /// Its servers' URLs as reachable from here: loopback is replaced with the node's address.
    pub dial: Vec<ClientUrl>,
    /// The trusted CA on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    /// The client certificate on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert_file: Option<PathBuf>,
    /// Its key on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_file: Option<PathBuf>,
}

impl EtcdUse {
    /// The only server of an apiserver that reaches it at a loopback address, as kubeadm's does.
    pub fn loopback_server(&self) -> Option<(EtcdUrl, SocketAddr)> {
        let [server] = &self.flags.servers[..] else {
            return None;
        };
        let ClientUrl(url) = server.parse().ok()?;
        let address = match url.host {
            Host::Ip(ip) if ip.is_loopback() => SocketAddr::new(ip, url.port),
            _ => return None,
        };
        Some((url, address))
    }
}
