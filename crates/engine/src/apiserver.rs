//! How steps refer to a kube-apiserver and its etcd: by addresses and file paths, never by file
//! contents.

use std::path::Path;
use std::time::Duration;

use etcdha_clients::apiserver::{ApiAccess, Credentials, Kubeconfig};
use etcdha_clients::etcd::{ClusterAccess, TlsMaterial};
use etcdha_host::Hosts;
use etcdha_host::client_key::KeyFile;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_model::{Scheme, decode_text};
use etcdha_steps::{ApiClient, ApiserverTarget, CredentialFiles, EtcdUse};
use zeroize::Zeroizing;

use super::context::Context;
use crate::error::StepError;

pub(crate) fn api_access(client: &ApiClient, context: &Context) -> Result<ApiAccess, StepError> {
    Ok(ApiAccess {
        hosts: context.hosts.clone(),
        url: client.url.clone(),
        credentials: load_credentials(&client.credentials, &context.nodes)?,
        timeout: context.request_timeout(ApiClient::TIMEOUT),
    })
}

/// Reads the credentials from their node.
///
/// # Errors
/// A file is missing or can't be read.
pub fn load_credentials(files: &CredentialFiles, nodes: &[Node]) -> Result<Credentials, StepError> {
    let on = files.on();
    let node = nodes.iter().find(|node| node.name.as_str() == on);
    let node =
        node.ok_or_else(|| StepError::Message(format!("node {on} is not known to this run")))?;
    match files {
        CredentialFiles::Kubeconfig { path, .. } => {
            let bytes = Zeroizing::new(read_required(node, path)?);
            let directory = path.parent().unwrap_or(Path::new("/"));
            let unusable = |error: &dyn std::error::Error| {
                StepError::Message(format!("{} on {on}: {error}", path.display()))
            };
            // It may hold a key.
            let text = decode_text(&bytes).map_err(|error| unusable(&error))?;
            let text = Zeroizing::new(text.into_owned());
            let config = Kubeconfig::parse(&text, directory).map_err(|error| unusable(&error))?;
            let credentials = config.credentials(&node.host, |file| read_required(node, file));
            credentials.map_err(|error| unusable(&error))
        }
        CredentialFiles::Files { ca, pair, .. } => Ok(Credentials {
            ca: read_required(node, ca)?,
            identity: match pair {
                Some((cert, key)) => Some((read_required(node, cert)?, read_key(node, key)?)),
                None => None,
            },
            token: None,
        }),
    }
}

/// Returns the connection settings for this apiserver.
///
/// # Errors
/// Its credentials can't be read.
pub fn apiserver_access(
    target: &ApiserverTarget,
    hosts: &Hosts,
    nodes: &[Node],
    timeout: Duration,
) -> Result<ApiAccess, StepError> {
    Ok(ApiAccess {
        hosts: hosts.clone(),
        url: target.url.clone(),
        credentials: load_credentials(&target.credentials, nodes)?,
        timeout,
    })
}

/// Returns the connection settings for this etcd, from the apiserver's own files on its node.
///
/// # Errors
/// A file is missing or can't be read.
pub fn etcd_access(
    etcd: &EtcdUse,
    hosts: &Hosts,
    node: &Node,
    timeout: Duration,
) -> Result<ClusterAccess, FileError> {
    let is_tls = etcd.dial.iter().any(|url| url.0.scheme == Scheme::Https);
    let tls = match (&etcd.ca_file, is_tls) {
        (Some(ca), true) => Some(TlsMaterial {
            ca: read_required(node, ca)?,
            identity: match (&etcd.cert_file, &etcd.key_file) {
                (Some(cert), Some(key)) => Some((read_required(node, cert)?, read_key(node, key)?)),
                _ => None,
            },
        }),
        _ => None,
    };
    Ok(ClusterAccess {
        hosts: hosts.clone(),
        endpoints: etcd.dial.clone(),
        tls,
        credentials: None,
        timeout,
    })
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
