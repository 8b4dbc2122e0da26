//! Decides whether an entry of etcd's member list is a certain member of the cluster file.
//!
//! The two can differ in ways that matter to one command and not to another. A learner has no name
//! until it starts, a peer URL may use a DNS name, and a member that moves is listed at its former
//! address. So each caller says what has to agree.

use etcdha_model::etcd::{MemberInfo, MemberView};
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{ClientUrl, ClusterSpec, Endpoint, Host, MemberSpec};

/// What has to agree between the cluster file and the member list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MatchBy {
    /// The peer URL has to agree. etcd itself keeps it unique among the members.
    PeerUrl,
    /// The name is enough, too. This finds a member whose host is spelled differently in the list.
    PeerUrlOrName,
    /// Both have to agree, unless the member has not started and therefore has no name yet. This
    /// rules out another member that has taken over the address.
    PeerUrlAndName,
    /// The client URL is enough, too. Apiservers know a member only by that.
    PeerOrClientUrl,
    /// The peer URL may also be at one of the member's `extraAddresses`, as during a move.
    AnyAddress,
}

impl MatchBy {
    pub fn matches(self, spec: &ClusterSpec, declared: &MemberSpec, listed: &MemberInfo) -> bool {
        let has_peer_url = |member: &MemberSpec| listed.peer_urls.contains(&spec.peer_url(member));
        let has_name = listed.name == declared.etcd_name();
        match self {
            Self::PeerUrl => has_peer_url(declared),
            Self::PeerUrlOrName => has_peer_url(declared) || has_name,
            Self::PeerUrlAndName => has_peer_url(declared) && (has_name || !listed.has_started()),
            Self::PeerOrClientUrl => {
                has_peer_url(declared) || listed.client_urls.contains(&spec.client_url(declared))
            }
            Self::AnyAddress => declared.addresses().any(|address| {
                has_peer_url(&MemberSpec {
                    address,
                    ..declared.clone()
                })
            }),
        }
    }

    /// Returns the first of the `listed` members that is the declared one. An entry without a process
    /// may have its name and URLs, but is nobody's.
    pub fn find<'v>(
        self,
        spec: &ClusterSpec,
        declared: &MemberSpec,
        listed: impl IntoIterator<Item = &'v MemberView>,
    ) -> Option<&'v MemberView> {
        listed
            .into_iter()
            .find(|member| !member.is_leftover() && self.matches(spec, declared, &member.info))
    }
}

/// Matches by [`MatchBy::PeerUrlOrName`], which suits every command that keeps the members as they
/// are.
pub fn is_listed_as(spec: &ClusterSpec, declared: &MemberSpec, listed: &MemberView) -> bool {
    MatchBy::PeerUrlOrName
        .find(spec, declared, [listed])
        .is_some()
}

/// Returns the node of the cluster file that a listed member belongs to.
pub fn node_of_member<'s>(spec: &'s ClusterSpec, listed: &MemberView) -> Option<&'s MemberSpec> {
    let mut nodes = spec.etcd_members();
    nodes.find(|node| is_listed_as(spec, node, listed))
}

/// The control plane node whose own address or name an endpoint is.
pub fn endpoint_owner<'s>(spec: &'s ClusterSpec, endpoint: &Endpoint) -> Option<&'s MemberSpec> {
    let is_its = |member: &&MemberSpec| match &endpoint.host {
        Host::Ip(address) => member.addresses().any(|ip| ip == *address),
        Host::Dns(name) => member.name.as_str() == name,
    };
    let absent = spec.absent.iter().filter(|absent| !absent.is_worker());
    spec.control_planes().chain(absent).find(is_its)
}

/// True if a Node has the member's name or one of its addresses.
pub fn is_node_of(member: &MemberSpec, node: &ListedNode) -> bool {
    member.name.as_str() == node.name || member.addresses().any(|ip| Some(ip) == node.address)
}

/// Formats servers for display: members by name, others by URL.
pub fn server_names(spec: &ClusterSpec, dial: &[ClientUrl]) -> String {
    let name = |url: &ClientUrl| {
        let mut members = spec.etcd_members();
        let member = members.find(|member| {
            url.0.port == spec.etcd.client_port
                && member
                    .addresses()
                    .any(|address| url.0.host == Host::Ip(address))
        });
        member.map_or_else(|| url.to_string(), |member| member.name.to_string())
    };
    dial.iter().map(name).collect::<Vec<_>>().join(" ")
}
