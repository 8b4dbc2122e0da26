//! What the cluster lists about a member, and what the member says about itself.

use serde::{Deserialize, Serialize};

use crate::{ClientUrl, ClusterId, MemberId, PeerUrl, Revision};

/// A member as the cluster lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberInfo {
    pub id: MemberId,
    /// Its name; empty until it has started once.
    pub name: String,
    /// Where other members reach it.
    pub peer_urls: Vec<PeerUrl>,
    /// Where clients reach it; empty until it has started once.
    pub client_urls: Vec<ClientUrl>,
    /// True for a learner.
    pub is_learner: bool,
}

impl MemberInfo {
    /// True once the member has started and published its name.
    pub fn has_started(&self) -> bool {
        !self.name.is_empty()
    }

    /// The name, or the hex id while there is none (as `kubeadm` writes it).
    pub fn display_name(&self) -> String {
        if self.has_started() {
            self.name.clone()
        } else {
            self.id.to_string()
        }
    }
}

/// What a member says about itself: `etcdctl endpoint status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// The cluster it belongs to.
    pub cluster_id: ClusterId,
    /// The member that answered.
    pub member_id: MemberId,
    /// Its release, such as `3.5.16`.
    pub version: String,
    /// Size of the database file in bytes.
    pub db_size: u64,
    /// Bytes of it that are in use.
    pub db_in_use: u64,
    /// The leader it follows; none while there is no leader.
    pub leader: Option<MemberId>,
    /// True for a learner.
    pub is_learner: bool,
    /// Last raft index it knows of.
    pub raft_index: u64,
    /// Last raft index it applied.
    pub applied_index: u64,
    pub raft_term: u64,
    /// Revision of its key space.
    pub revision: Revision,
    /// Errors it reports, such as `NOSPACE` or `CORRUPT`.
    pub errors: Vec<String>,
    /// The release that an enabled downgrade leads to, such as `3.5.0`; reported from 3.6 on.
    pub downgrade: Option<String>,
}
