//! How to connect to an etcd cluster: endpoints, TLS material, credentials and timeout.

use std::fmt;
use std::time::Duration;

use etcdha_host::Hosts;
use etcdha_host::client_key::KeyFile;
use etcdha_host::dial::TlsClient;
use etcdha_host::http::request::HttpTls;
use etcdha_model::ClientUrl;
use zeroize::Zeroizing;

/// Everything needed to talk to a cluster.
#[derive(Clone, Debug)]
pub struct ClusterAccess {
    /// The endpoints to try first; the member list supplies the rest.
    pub endpoints: Vec<ClientUrl>,
    /// The hosts through which they are dialled.
    pub hosts: Hosts,
    /// Absent for clear-text clusters.
    pub tls: Option<TlsMaterial>,
    /// For clusters with authentication switched on.
    pub credentials: Option<Credentials>,
    /// The timeout for connecting and for a single call.
    pub timeout: Duration,
}

/// A user of etcd's own authentication.
#[derive(Clone)]
pub struct Credentials {
    /// The user's name.
    pub user: String,
    /// The password; wiped when dropped.
    pub password: Zeroizing<String>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// PEM contents of the trusted CA and of the client pair.
#[derive(Clone)]
pub struct TlsMaterial {
    /// One or more CA certificates.
    pub ca: Vec<u8>,
    /// The client certificate and key, for servers that ask for one.
    pub identity: Option<(Vec<u8>, KeyFile)>,
}

impl fmt::Debug for TlsMaterial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsMaterial").finish_non_exhaustive()
    }
}

impl TlsMaterial {
    /// Returns the TLS client for any member. gRPC servers require ALPN.
    pub(super) fn client(&self) -> Result<TlsClient, String> {
        TlsClient::new(&self.into(), &[b"h2"])
    }
}

impl ClusterAccess {
    /// The same access with other endpoints.
    pub fn with_endpoints(&self, endpoints: Vec<ClientUrl>) -> Self {
        Self {
            endpoints,
            ..self.clone()
        }
    }
}

impl<'a> From<&'a TlsMaterial> for HttpTls<'a> {
    fn from(tls: &'a TlsMaterial) -> Self {
        let identity = tls.identity.as_ref();
        Self {
            ca: &tls.ca,
            identity: identity.map(|(certificate, key)| (certificate.as_slice(), key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_do_not_show_in_debug_output() {
        let access = ClusterAccess {
            hosts: Hosts::default(),
            endpoints: vec![],
            tls: Some(TlsMaterial {
                ca: b"ca".to_vec(),
                identity: Some((b"cert".to_vec(), b"hush".to_vec().into())),
            }),
            credentials: Some(Credentials {
                user: "root".into(),
                password: Zeroizing::new("hush".into()),
            }),
            timeout: Duration::from_secs(1),
        };
        let text = format!("{access:?}");
        assert!(
            !text.contains("hush") && !text.contains("104, 117"),
            "{text}"
        );
    }
}
