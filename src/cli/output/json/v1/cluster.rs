//! `etcdha status` and `etcdha member list`.

use serde::Serialize;

use super::{Apiserver, Leader};

/// The cluster at a glance.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// The name in the cluster file.
    pub name: Option<String>,
    /// The cluster's id, hex.
    pub cluster_id: String,
    /// Releases the members run.
    pub versions: Vec<String>,
    /// The target release of an enabled downgrade.
    pub downgrade_target: Option<String>,
    /// Highest revision any member reports.
    pub revision: Option<i64>,
    /// True if nothing is wrong.
    pub healthy: bool,
    /// How many members can fail without stopping writes.
    pub tolerates_failures: usize,
    /// Every member.
    pub members: Vec<Member>,
    /// Whether any one master may die; null if no apiserver was found.
    pub control_plane: Option<ControlPlane>,
    /// The apiservers of the cluster file, if their manifests or their Nodes show that they exist.
    pub apiservers: Vec<Apiserver>,
    /// The leader leases of the scheduler and the controller manager, if there are apiservers.
    pub leases: Vec<Leader>,
    /// What is wrong, one line each.
    pub problems: Vec<String>,
    /// Informational notes, one line each.
    pub notes: Vec<String>,
    /// Members of the cluster file that the cluster does not list.
    pub unlisted: Vec<String>,
    /// Listed members that the cluster file does not name.
    pub undeclared: Vec<String>,
    /// Other clusters that answer at the same endpoints.
    pub other_clusters: Vec<OtherCluster>,
}

/// The result of `apply`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ApplyResult {
    /// `applied`, or `unchanged` if there was nothing to do.
    pub result: &'static str,
    /// The receipt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt: Option<String>,
    /// The control plane afterwards.
    pub control_plane: Option<ControlPlane>,
    /// Why the exit code is 5, one line each.
    pub problems: Vec<String>,
    /// Settings that name a single master, and that `apply` can't change.
    pub warnings: Vec<String>,
    /// The restarts that `--no-restart` has left to a later run.
    pub postponed: Vec<String>,
}

/// The result of `reset`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ResetResult {
    /// `applied`, or `unchanged` if there was nothing to do.
    pub result: &'static str,
    /// The snapshot that was saved first.
    pub snapshot: Option<String>,
    /// The receipt.
    pub receipt: Option<String>,
}

/// Whether the control plane outlives any one master.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ControlPlane {
    /// Null if nothing speaks against it, but something could not be checked.
    pub tolerates_master_failure: Option<bool>,
    /// What speaks against it.
    pub weaknesses: Vec<Weakness>,
    /// What could not be checked, one line each.
    pub unchecked: Vec<String>,
    /// What is missing with or without a master, such as cluster DNS, one line each.
    pub notes: Vec<String>,
}

/// Something that fails when a single master dies.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Weakness {
    /// A stable id.
    pub id: &'static str,
    /// What was found.
    pub message: String,
    /// What to do.
    pub fix: String,
}

/// A cluster that answers instead of the expected one.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct OtherCluster {
    /// Its id, hex.
    pub cluster_id: String,
    /// The members of the cluster file that belong to it.
    pub members: Vec<String>,
    /// The endpoints at which it answers.
    pub endpoints: Vec<String>,
}

/// The members of a cluster.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MemberList {
    /// The cluster's id, hex.
    pub cluster_id: String,
    /// Every member.
    pub members: Vec<Member>,
}

/// One member.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// Its name, or its id while it has not started.
    pub name: String,
    /// Its id, hex.
    pub id: String,
    /// `leader`, `voter` or `learner`.
    pub role: &'static str,
    /// True once it has started.
    pub started: bool,
    /// True if it answers and reaches a quorum.
    pub healthy: bool,
    /// Why it is not healthy.
    pub complaint: Option<String>,
    /// Peer URLs.
    pub peer_urls: Vec<String>,
    /// Client URLs.
    pub client_urls: Vec<String>,
    /// Its release.
    pub version: Option<String>,
    /// Size of the database file in bytes.
    pub db_size_bytes: Option<u64>,
    /// Bytes of it in use.
    pub db_in_use_bytes: Option<u64>,
    /// Last raft index it knows of.
    pub raft_index: Option<u64>,
    /// Raft term.
    pub raft_term: Option<u64>,
    /// Raft entries it is behind the leader.
    pub lag_entries: Option<u64>,
    /// Time of a linearizable read in milliseconds.
    pub read_millis: Option<f64>,
    /// Days until its serving certificate expires.
    pub certificate_days: Option<i64>,
    /// Raised alarms.
    pub alarms: Vec<String>,
    /// The state of its Node, if Kubernetes was queried: `Ready`, `NotReady`, `Cordoned` or
    /// `Missing`.
    pub node: Option<&'static str>,
    /// `leaving`, `unknown-learner` or `no-host`.
    pub remark: Option<&'static str>,
}

/// The requested role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub enum MemberRole {
    /// The leader.
    Leader,
    /// A voting member.
    Voter,
}

/// The result of changing a member's role.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MemberRoleResult<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The member.
    pub member: &'a str,
    /// Its role now.
    pub role: MemberRole,
    /// False if it already had that role.
    pub changed: bool,
    /// The path of the receipt.
    pub receipt: Option<&'a str>,
}

/// The result of removing a member.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MemberRemoveResult<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The member.
    pub member: &'a str,
    /// False if there was nothing to do.
    pub removed: bool,
    /// Voting members now.
    pub voters: usize,
    /// How many members can fail without stopping writes.
    pub tolerates_failures: usize,
    /// Why nothing was changed on its host.
    pub host_left_as_it_is: Option<&'a str>,
    /// Longest time without a committed read in milliseconds.
    pub longest_pause_millis: f64,
    /// The path of the receipt.
    pub receipt: Option<&'a str>,
}

/// The result of adding members.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MemberAddResult<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The members that were added.
    pub added: &'a [String],
    /// Voting members now.
    pub voters: usize,
    /// How many members can fail without stopping writes.
    pub tolerates_failures: usize,
    /// The verification result of the last step.
    pub proof: Option<&'a str>,
    /// Longest time without a committed read in milliseconds.
    pub longest_pause_millis: f64,
    /// The path of the receipt.
    pub receipt: Option<&'a str>,
}
