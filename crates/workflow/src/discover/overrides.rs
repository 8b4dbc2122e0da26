//! Settings from the operator that fill the gaps in a host's files.

use std::net::IpAddr;
use std::path::PathBuf;

use etcdha_model::{EtcdVersion, NodeName};

/// Settings that the operator supplies.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    /// The release of etcd, for images whose tag names none.
    pub version: Option<EtcdVersion>,
    /// The data directory on the host, if no manifest shows it.
    pub data_dir: Option<PathBuf>,
    /// Nodes with their addresses.
    pub members: Vec<(NodeName, Vec<IpAddr>)>,
}

impl Overrides {
    /// Returns the node that has one of these addresses or, if none are given, the only node.
    pub(super) fn name(&self, addresses: &[IpAddr]) -> Option<&NodeName> {
        if let ([], [(name, _)]) = (addresses, self.members.as_slice()) {
            return Some(name);
        }
        let mut members = self.members.iter();
        let found = members.find(|(_, known)| known.iter().any(|ip| addresses.contains(ip)));
        found.map(|(name, _)| name)
    }

    /// Returns the addresses of a node or, if the name is unknown, of the only node.
    pub(super) fn addresses(&self, name: Option<&NodeName>) -> Vec<IpAddr> {
        let mut members = self.members.iter();
        let found = match name {
            Some(name) => members.find(|(known, _)| known == name),
            None => members.next().filter(|_| self.members.len() == 1),
        };
        found.map_or_else(Vec::new, |(_, addresses)| addresses.clone())
    }
}
