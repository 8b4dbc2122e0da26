//! The facts for a move from addresses that are gone. They are never saved.

use std::net::IpAddr;
use std::path::PathBuf;

use etcdha_manifest::EtcdService;
use etcdha_model::etcd::ClusterView;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{Endpoint, MemberId, MemberSpec, NodeName};
use etcdha_steps::LeafIssue;

/// Holds the former address while a move is unfinished.
pub const MARKER: &str = "/var/lib/etcdha/former-address";

/// The members whose addresses are gone, and the files that name those.
#[derive(Clone, Debug)]
pub struct LostAddress {
    pub moves: Vec<Move>,
    /// The cluster, if a member answers.
    pub view: Option<ClusterView>,
    /// Whether a member may still be where the others look for it.
    pub has_unmoved: bool,
    pub nodes: Vec<NodeFiles>,
    pub unreachable: Vec<NodeName>,
}

/// A member whose address is gone.
#[derive(Clone, Debug)]
pub struct Move {
    /// The member, with its new address.
    pub member: MemberSpec,
    pub old: IpAddr,
    pub id: MemberId,
    /// Its manifest, or the files of its service.
    pub files: Vec<ServiceFile>,
    pub service: Option<EtcdService>,
    pub certificates: Vec<LeafIssue>,
}

/// The files of Kubernetes on a node.
#[derive(Clone, Debug)]
pub struct NodeFiles {
    pub member: MemberSpec,
    pub has_systemd: bool,
    pub can_run: bool,
    pub settings: Vec<ServiceFile>,
    pub kubeconfigs: Vec<(PathBuf, Endpoint)>,
    pub apiserver: Option<ServiceFile>,
    /// The controller manager and the scheduler, which read their kubeconfigs once.
    pub controllers: Vec<ServiceFile>,
}

impl LostAddress {
    /// True if no member can find another, so that only a recovery gives them a new member list.
    pub fn needs_recovery(&self) -> bool {
        let is_listed_by_address = self
            .moves
            .iter()
            .all(|moved| moved.member.peer_host.is_none());
        self.moves.len() > 1
            && is_listed_by_address
            && !self.has_unmoved
            && !self.view.as_ref().is_some_and(|view| view.has_quorum)
    }
}
