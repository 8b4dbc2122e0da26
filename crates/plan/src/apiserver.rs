//! How steps refer to a kube-apiserver and its etcd: by addresses and file paths, never by file
//! contents.

use std::path::{Path, PathBuf};
use std::time::Duration;

use etcdha_clients::apiserver::{ApiAccess, Credentials, EtcdFlags, Kubeconfig, ProcessIdentity};
use etcdha_clients::etcd::{ClusterAccess, TlsMaterial};
use etcdha_host::Hosts;
use etcdha_host::client_key::KeyFile;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_model::{ApiserverUrl, ClientUrl, NodeName, Scheme, decode_text};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::context::Context;
use super::step::StepError;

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

    pub(crate) fn access(&self, context: &Context) -> Result<ApiAccess, StepError> {
        Ok(ApiAccess {
            hosts: context.hosts.clone(),
            url: self.url.clone(),
            credentials: self.credentials.load(&context.nodes)?,
            timeout: context.request_timeout(Self::TIMEOUT),
        })
    }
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

impl CredentialFiles {
    /// Reads the credentials from their node.
    ///
    /// # Errors
    /// A file is missing or can't be read.
    pub fn load(&self, nodes: &[Node]) -> Result<Credentials, StepError> {
        let (Self::Kubeconfig { on, .. } | Self::Files { on, .. }) = self;
        let node = nodes.iter().find(|node| node.name.as_str() == on);
        let node =
            node.ok_or_else(|| StepError::Missing(format!("node {on} is not known to this run")))?;
        match self {
            Self::Kubeconfig { path, .. } => {
                let bytes = Zeroizing::new(read_required(node, path)?);
                let directory = path.parent().unwrap_or(Path::new("/"));
                let unusable = |error: &dyn std::error::Error| {
                    StepError::Missing(format!("{} on {on}: {error}", path.display()))
                };
                // It may hold a key.
                let text = decode_text(&bytes).map_err(|error| unusable(&error))?;
                let text = Zeroizing::new(text.into_owned());
                let config =
                    Kubeconfig::parse(&text, directory).map_err(|error| unusable(&error))?;
                let credentials = config.credentials(&node.host, |file| read_required(node, file));
                credentials.map_err(|error| unusable(&error))
            }
            Self::Files { ca, pair, .. } => Ok(Credentials {
                ca: read_required(node, ca)?,
                identity: match pair {
                    Some((cert, key)) => Some((read_required(node, cert)?, read_key(node, key)?)),
                    None => None,
                },
                token: None,
            }),
        }
    }
}

impl ApiserverTarget {
    /// Returns the connection settings for this apiserver.
    ///
    /// # Errors
    /// Its credentials can't be read.
    pub fn access(
        &self,
        hosts: &Hosts,
        nodes: &[Node],
        timeout: Duration,
    ) -> Result<ApiAccess, StepError> {
        Ok(ApiAccess {
            hosts: hosts.clone(),
            url: self.url.clone(),
            credentials: self.credentials.load(nodes)?,
            timeout,
        })
    }
}

impl EtcdUse {
    /// Returns the connection settings for this etcd, from the apiserver's own files on its node.
    ///
    /// # Errors
    /// A file is missing or can't be read.
    pub fn access(
        &self,
        hosts: &Hosts,
        node: &Node,
        timeout: Duration,
    ) -> Result<ClusterAccess, FileError> {
        let is_tls = self.dial.iter().any(|url| url.0.scheme == Scheme::Https);
        let tls = match (&self.ca_file, is_tls) {
            (Some(ca), true) => Some(TlsMaterial {
                ca: read_required(node, ca)?,
                identity: match (&self.cert_file, &self.key_file) {
                    (Some(cert), Some(key)) => {
                        Some((read_required(node, cert)?, read_key(node, key)?))
                    }
                    _ => None,
                },
            }),
            _ => None,
        };
        Ok(ClusterAccess {
            hosts: hosts.clone(),
            endpoints: self.dial.clone(),
            tls,
            credentials: None,
            timeout,
        })
    }
}

fn read_required(node: &Node, path: &Path) -> Result<Vec<u8>, FileError> {
    let missing = || {
        node.path(path)
            .error("read", std::io::ErrorKind::NotFound.into())
    };
    node.read(path)?.ok_or_else(missing)
}

fn read_key(node: &Node, path: &Path) -> Result<KeyFile, FileError> {
    Ok(KeyFile::of(&node.path(path), read_required(node, path)?))
}
