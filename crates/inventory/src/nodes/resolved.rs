//! Where a server's name leads, as a node sees it.

use std::net::IpAddr;

use etcdha_model::{ClusterSpec, Endpoint, MemberSpec};

/// A node's way to a server.
#[derive(Clone, Debug)]
pub struct Resolved {
    pub node: MemberSpec,
    pub server: Endpoint,
    /// The server's addresses on that node; empty if it has none.
    pub addresses: Vec<IpAddr>,
}

impl Resolved {
    /// The master that has all of these addresses. A loopback address is the node's own.
    pub fn only_master<'s>(&self, spec: &'s ClusterSpec) -> Option<&'s MemberSpec> {
        let absent = spec.absent.iter().filter(|member| !member.is_worker());
        let mut masters = spec.control_planes().chain(absent);
        masters.find(|master| {
            let is_own = |address: &IpAddr| {
                let is_local = address.is_loopback() && self.server.port == spec.apiserver.port;
                master.addresses().any(|own| own == *address)
                    || (is_local && master.name == self.node.name)
            };
            !self.addresses.is_empty() && self.addresses.iter().all(is_own)
        })
    }
}

/// What a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameUse {
    /// It leads to a load balancer, to several masters, or nowhere.
    Shared,
    /// It was made for the API, and each node finds a single master behind it.
    OneMaster,
    /// It is a master's own host name, which other services need as it is.
    HostName,
}
