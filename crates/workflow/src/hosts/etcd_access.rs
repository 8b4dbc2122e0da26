//! Resolves how a command connects to etcd: from flags first, then from the cluster file and
//! kubeadm's default paths.
//!
//! Invariant: a named file that can't be read is an error; a missing file on the search path is
//! skipped.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Credentials, TlsMaterial};
use etcdha_host::client_key::KeyFile;
use etcdha_host::files::{self, FileError};
use etcdha_host::{HostPath, parallel_map};
use etcdha_inventory::Part;
use etcdha_model::{ClientUrl, PkiLayout, PkiSpec, Scheme};
use etcdha_pki::inspect::{self, key_matches};
use etcdha_pki::{PairPaths, ca_paths, leaf_paths};
use etcdha_planner::member_files::{CLIENT_KINDS, ca_in, pair_in};

use super::files_in_use::with_files_in_use;
use super::identity;
use crate::Cluster;
use crate::hosts::survey::Survey;

/// The operator's etcd connection options; empty and absent fields are looked up.
#[derive(Clone, Debug)]
pub struct AccessRequest {
    /// Client URLs.
    pub endpoints: Vec<ClientUrl>,
    /// CA file.
    pub cacert: Option<PathBuf>,
    /// Client certificate and key files.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// User of etcd's own authentication.
    pub credentials: Option<Credentials>,
    /// Timeout of each call.
    pub timeout: Duration,
}

/// Why etcd can't be reached.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// A named file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// No CA was named and none was found.
    #[error("no CA certificate to verify etcd with; looked for {}", .looked.join(", "))]
    NoCa {
        /// Where it was looked for.
        looked: Vec<String>,
    },
}

/// Resolves flags and cluster file.
pub fn cluster_access(
    request: AccessRequest,
    spec: Option<&Cluster>,
) -> Result<ClusterAccess, AccessError> {
    let endpoints = endpoints(request.endpoints, spec);
    let needs_tls = endpoints.iter().any(|url| url.0.scheme == Scheme::Https);
    let tls = if needs_tls {
        Some(tls(
            request.cacert.as_ref(),
            request.identity.as_ref(),
            spec,
        )?)
    } else {
        None
    };
    Ok(ClusterAccess {
        endpoints,
        tls,
        credentials: request.credentials,
        hosts: spec.map(|spec| spec.hosts.clone()).unwrap_or_default(),
        timeout: request.timeout,
    })
}

/// Returns settings with which no member is asked, for work on files that needs no running one.
/// Returns `None` if the operator has named members, or if there is a CA to verify them with.
pub fn without_members(request: AccessRequest, spec: &Cluster) -> Option<ClusterAccess> {
    let access = ClusterAccess {
        endpoints: Vec::new(),
        tls: None,
        credentials: None,
        hosts: spec.hosts.clone(),
        timeout: request.timeout,
    };
    let lacks_ca = request.endpoints.is_empty()
        && matches!(
            cluster_access(request, Some(spec)),
            Err(AccessError::NoCa { .. })
        );
    lacks_ca.then_some(access)
}

fn endpoints(named: Vec<ClientUrl>, spec: Option<&Cluster>) -> Vec<ClientUrl> {
    if !named.is_empty() {
        // An operator who names a loopback address means this machine, for example a tunnel.
        let names_loopback = named.iter().any(|url| url.0.host.is_loopback());
        if let Some(spec) = spec.filter(|_| names_loopback) {
            spec.hosts.forget_loopback_owners();
        }
        return named;
    }
    match spec {
        Some(spec) => spec
            .etcd_members()
            .map(|member| spec.client_url(member))
            .collect(),
        None => {
            let loopback = etcdha_model::Host::Ip(std::net::Ipv4Addr::LOCALHOST.into());
            vec![ClientUrl::https(loopback, 2379)]
        }
    }
}

fn tls(
    cacert: Option<&PathBuf>,
    identity: Option<&(PathBuf, PathBuf)>,
    spec: Option<&Cluster>,
) -> Result<TlsMaterial, AccessError> {
    let _observation = spec.map(|spec| Survey::of(&[Part::Etcd]).begin(spec));
    let is_looked_up = cacert.is_none() && identity.is_none();
    let search = |spec: Option<&Cluster>| {
        let search_paths = SearchPaths::of(spec);
        let ca = match cacert {
            Some(path) => files::read(path)?,
            None => search_paths.first_ca()?,
        };
        let identity = match identity {
            Some((cert, key)) => Some((files::read(cert)?, KeyFile::read(key)?)),
            None => search_paths.first_identity()?,
        };
        let found = TlsMaterial { ca, identity };
        Ok(if is_looked_up {
            search_paths.most_trusted(found)?
        } else {
            found
        })
    };
    match (search(spec), spec) {
        (Err(AccessError::NoCa { .. }) | Ok(TlsMaterial { identity: None, .. }), Some(spec)) => {
            search(Some(&with_files_in_use(spec.clone())))
        }
        (found, _) => found,
    }
}

/// Makes the reads of the search for certificates, for a [`Survey`].
pub(crate) fn read_ahead(spec: &Cluster) {
    let paths = SearchPaths::of(Some(spec));
    let _ = (paths.first_ca(), paths.first_identity());
}

/// A client certificate and its key, PEM.
type Identity = (Vec<u8>, KeyFile);

/// The search path for certificates, best first.
#[derive(Default)]
struct SearchPaths {
    cas: Vec<HostPath>,
    identities: Vec<(HostPath, HostPath)>,
}

impl SearchPaths {
    fn of(spec: Option<&Cluster>) -> Self {
        let mut paths = Self::default();
        let layout = spec.map_or(PkiLayout::Kubeadm, |spec| spec.pki.layout);
        if let Some(spec) = spec {
            paths
                .cas
                .extend(spec.pki.ca.as_ref().map(|ca| spec.hosts.resolve(&ca.cert)));
            paths
                .cas
                .push(spec.pki.dir.join(ca_paths(layout).cert).into());
            for member in spec.etcd_members() {
                let directory = spec.pki.dir.join("nodes").join(member.name.as_str());
                let pairs = CLIENT_KINDS.map(|kind| pair_in(&directory, spec, member, kind));
                paths.add(HostPath::from, ca_in(&directory, spec), pairs);
            }
            // With another host's CA, every server would be rejected, or another cluster's trusted.
            let own = parallel_map(spec.etcd_members(), |member| {
                let is_its_own = !member.is_elsewhere() || identity::ensure(spec, [member]).is_ok();
                is_its_own.then_some(member)
            });
            for member in own.into_iter().flatten() {
                let (host, directory) = (spec.host(member), &spec.pki.host_dir);
                let pairs = CLIENT_KINDS.map(|kind| pair_in(directory, spec, member, kind));
                paths.add(|file| host.path(file), ca_in(directory, spec), pairs);
            }
        }
        let pairs = CLIENT_KINDS.map(|kind| leaf_paths(layout, kind, 1));
        paths.add(
            |file| HostPath::from(PkiSpec::KUBEADM_DIR).join(file),
            ca_paths(layout).cert,
            pairs,
        );
        paths
    }

    fn add(&mut self, locate: impl Fn(PathBuf) -> HostPath, ca: PathBuf, pairs: [PairPaths; 2]) {
        self.cas.push(locate(ca));
        self.identities
            .extend(pairs.map(|pair| (locate(pair.cert), locate(pair.key))));
    }

    fn first_ca(&self) -> Result<Vec<u8>, AccessError> {
        for path in &self.cas {
            if let Some(bytes) = read_if_available(path)? {
                return Ok(bytes);
            }
        }
        let mut looked = Vec::new();
        for path in self.cas.iter().map(ToString::to_string) {
            if !looked.contains(&path) {
                looked.push(path);
            }
        }
        Err(AccessError::NoCa { looked })
    }

    /// Returns what was found first, unless its parts don't fit together. One host may have damaged
    /// files, or another cluster's, so the CA that has signed most of the pairs is taken then.
    fn most_trusted(&self, first: TlsMaterial) -> Result<TlsMaterial, FileError> {
        if first
            .identity
            .as_ref()
            .is_none_or(|pair| is_signed_pair(pair, &first.ca))
        {
            return Ok(first);
        }
        let mut cas = Vec::new();
        for path in &self.cas {
            let Some(ca) = read_if_available(path)? else {
                continue;
            };
            // A CA on the operator's own machine says which cluster is meant.
            if cas.is_empty() && path.remote().is_none() {
                return Ok(first);
            }
            cas.push(ca);
        }
        let mut pairs = Vec::new();
        for (cert, key) in &self.identities {
            let files = read_if_available(cert)?.zip(read_if_available(key)?);
            pairs.extend(files.map(|(cert, pem)| (cert, KeyFile::of(key, pem))));
        }
        let signed = |ca: &Vec<u8>| pairs.iter().filter(|pair| is_signed_pair(pair, ca)).count();
        // Of equal ones, this takes the last, which is the first on the search path.
        let Some(ca) = cas.into_iter().rev().max_by_key(signed) else {
            return Ok(first);
        };
        Ok(
            match pairs.into_iter().find(|pair| is_signed_pair(pair, &ca)) {
                Some(pair) => TlsMaterial {
                    ca,
                    identity: Some(pair),
                },
                None => first,
            },
        )
    }

    fn first_identity(&self) -> Result<Option<Identity>, AccessError> {
        for (cert, key) in &self.identities {
            if let (Some(cert), Some(pem)) = (read_if_available(cert)?, read_if_available(key)?) {
                return Ok(Some((cert, KeyFile::of(key, pem))));
            }
        }
        Ok(None)
    }
}

/// Returns true if a certificate belongs to its key, and one of these CAs has issued it.
fn is_signed_pair((cert, key): &Identity, ca: &[u8]) -> bool {
    let (Ok(chain), Ok(bundle)) = (inspect::certificates(cert), inspect::certificates(ca)) else {
        return false;
    };
    let key_file = inspect::read(&key.pem);
    let pair = chain.split_first().zip(key_file.private_keys().next());
    pair.is_some_and(|((leaf, intermediates), key)| {
        key_matches(leaf, key) != Some(false) && leaf.is_trusted_by(&bundle, intermediates)
    })
}

/// Reads a file if it exists. An unreachable host is skipped: another may have the same files.
fn read_if_available(path: &HostPath) -> Result<Option<Vec<u8>>, FileError> {
    match files::read_optional(path) {
        Err(error) if error.source.kind() == ErrorKind::NotConnected => Ok(None),
        read => read,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(endpoint: &str) -> AccessRequest {
        AccessRequest {
            endpoints: vec![endpoint.parse().unwrap()],
            cacert: None,
            identity: None,
            credentials: None,
            timeout: Duration::from_secs(1),
        }
    }

    #[test]
    fn clear_text_endpoints_need_no_certificates() {
        assert!(
            cluster_access(request("http://127.0.0.1:2379"), None)
                .unwrap()
                .tls
                .is_none()
        );
    }

    #[test]
    fn a_named_file_must_be_there() {
        let request = AccessRequest {
            cacert: Some("/none/ca.crt".into()),
            ..request("https://127.0.0.1:2379")
        };
        let error = cluster_access(request, None).unwrap_err();
        assert_eq!(error.to_string(), "read /none/ca.crt");
    }
}
