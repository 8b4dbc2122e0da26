//! The revocation lists of a cluster: the one beside its CA, and those of its members' ports.
//!
//! etcd reads a list for each new connection, and compares only serial numbers. So a list counts
//! whoever has signed it.

use std::collections::BTreeSet;
use std::path::PathBuf;

use etcdha_model::{EtcdUrl, NodeName};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_pki::{Revocation, RevocationList, Serial};
use jiff::Timestamp;

pub const CLIENT_LIST_FLAG: &str = "client-crl-file";
pub const PEER_LIST_FLAG: &str = "peer-crl-file";

#[derive(Clone, Debug, Default)]
pub struct RevocationLists {
    /// The list beside the CA's certificate.
    pub of_ca: Option<RevocationList>,
    /// The ports that ask for a certificate, except for those of peers that have a CA of their own.
    pub ports: Vec<PortList>,
}

/// The list of one port of a member, or the place for it.
#[derive(Clone, Debug)]
pub struct PortList {
    pub node: NodeName,
    pub url: EtcdUrl,
    /// The CAs that the port trusts.
    pub trusted: Vec<CertificateFacts>,
    pub flag: &'static str,
    /// The value that the flag has to get, if the member lacks it.
    pub missing_value: Option<String>,
    /// The file's path on the host.
    pub path: PathBuf,
    /// It is `None` if the file is missing or damaged.
    pub list: Option<RevocationList>,
    /// When the file was written, by its host's clock.
    pub modified: Option<Timestamp>,
}

impl PortList {
    /// Returns true if the file exists, and has all of these.
    pub fn has_all<'a>(&self, serials: impl IntoIterator<Item = &'a Serial>) -> bool {
        let list = self.list.as_ref();
        list.is_some_and(|list| serials.into_iter().all(|serial| list.contains(serial)))
    }
}

impl RevocationLists {
    pub fn all(&self) -> impl Iterator<Item = &RevocationList> {
        let of_ports = self.ports.iter().filter_map(|port| port.list.as_ref());
        self.of_ca.iter().chain(of_ports)
    }

    /// The entries of all lists, with repetitions.
    pub fn entries(&self) -> impl Iterator<Item = &Revocation> {
        self.all().flat_map(RevocationList::entries)
    }

    pub fn is_revoked(&self, certificate: &CertificateFacts) -> bool {
        self.all().any(|list| list.contains(&certificate.serial))
    }

    /// Returns the ports that accept a certificate which one of the lists revokes.
    pub fn unenforced(&self) -> Vec<&PortList> {
        let revoked = BTreeSet::from_iter(self.entries().map(|entry| &entry.serial));
        let accepts_one = |port: &&PortList| {
            !revoked.is_empty()
                && (port.missing_value.is_some() || !port.has_all(revoked.iter().copied()))
        };
        self.ports.iter().filter(accepts_one).collect()
    }
}
