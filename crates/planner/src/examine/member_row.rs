//! One member's row in `status` and `member list`.

use std::time::Duration;

use etcdha_model::etcd::{MemberView, Rejection};
use etcdha_model::kubernetes::NodeState;
use etcdha_model::{MemberId, NodeName};

use super::remarks::Remark;

/// A summary of one member's state.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberRow {
    /// Its name, or its id if it has not started or is left over.
    pub name: String,
    /// True if it is only an entry without a process.
    pub is_leftover: bool,
    /// The name that the cluster file gives it.
    pub declared_name: Option<String>,
    /// Its node in the cluster file.
    pub host: Option<NodeName>,
    pub id: MemberId,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub role: MemberRole,
    /// True once it has started and published its name.
    pub started: bool,
    /// The status that it reports, if it responds.
    pub live: Option<LiveMember>,
    /// Raised alarms.
    pub alarms: Vec<String>,
    /// Days until its serving certificate expires.
    pub certificate_days: Option<i64>,
    /// Why it is not healthy.
    pub unhealthy_reason: Option<String>,
    /// Why its health is unknown, if it runs and does not serve this client.
    pub rejection: Option<Rejection>,
    /// True if it answers, and reports nothing but the alarms of the cluster.
    pub has_only_alarms: bool,
    /// The state of its Node, if Kubernetes was queried.
    pub node: Option<NodeState>,
    /// What is unusual about it.
    pub remark: Option<Remark>,
}

impl MemberRow {
    /// Returns the name by which etcdha's commands know it, which is its node's if it has one.
    pub(super) fn name_in_commands(&self) -> &str {
        self.host.as_ref().map_or(&self.name, NodeName::as_str)
    }

    /// Its name in tables. A member that has not started has only an id in etcd.
    pub fn label(&self) -> String {
        match self.declared_name.as_ref().filter(|_| !self.started) {
            Some(declared) => format!("{} ({declared})", self.name),
            None => self.name.clone(),
        }
    }
}

/// A member's role in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberRole {
    /// It leads.
    Leader,
    /// It votes.
    Voter,
    /// It does not vote yet.
    Learner,
}

impl MemberRole {
    /// The name used in tables and JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Voter => "voter",
            Self::Learner => "learner",
        }
    }
}

/// The status of a member that responds.
#[derive(Clone, Debug, PartialEq)]
pub struct LiveMember {
    /// Its release.
    pub version: String,
    /// Size of the database file in bytes.
    pub db_size: u64,
    /// Bytes of it in use.
    pub db_in_use: u64,
    /// Last raft index it knows of.
    pub raft_index: u64,
    pub raft_term: u64,
    /// How many entries it has to apply to catch up with the leader.
    pub lag: u64,
    /// How long a linearizable read through it took; learners serve none.
    pub read: Option<Duration>,
}

impl LiveMember {
    /// Returns how much of the database file is in use.
    pub fn percent_in_use(&self) -> u64 {
        let scaled = self.db_in_use.saturating_mul(100);
        scaled.checked_div(self.db_size).unwrap_or(0)
    }
}

pub(super) fn row(
    member: &MemberView,
    leader: Option<MemberId>,
    leader_index: u64,
    alarms: Vec<String>,
    certificate_days: Option<i64>,
) -> MemberRow {
    let info = &member.info;
    let role = if info.is_learner {
        MemberRole::Learner
    } else if leader == Some(info.id) {
        MemberRole::Leader
    } else {
        MemberRole::Voter
    };
    let live = member.status.as_ref().ok().map(|status| LiveMember {
        version: status.version.clone(),
        db_size: status.db_size,
        db_in_use: status.db_in_use,
        raft_index: status.raft_index,
        raft_term: status.raft_term,
        lag: leader_index.saturating_sub(status.applied_index),
        read: member.read.as_ref().ok().copied(),
    });
    MemberRow {
        name: if member.is_leftover() {
            info.id.to_string()
        } else {
            info.display_name()
        },
        is_leftover: member.is_leftover(),
        declared_name: None,
        host: None,
        id: info.id,
        peer_urls: info.peer_urls.iter().map(ToString::to_string).collect(),
        client_urls: info.client_urls.iter().map(ToString::to_string).collect(),
        role,
        started: info.has_started(),
        live,
        alarms,
        certificate_days,
        unhealthy_reason: if member.serves_other_users() {
            None
        } else {
            member.problem()
        },
        rejection: match &member.status {
            Ok(_) if info.is_learner => None,
            // Its health is known if it reports errors, or has reached a quorum for the read.
            Ok(status) if !status.errors.is_empty() || member.serves_other_users() => None,
            _ => member.rejection(),
        },
        has_only_alarms: member.status.as_ref().is_ok_and(|status| {
            !status.errors.is_empty() && status.errors.iter().all(|error| error.contains("alarm:"))
        }),
        node: None,
        remark: None,
    }
}
