//! `restore`: restores every member of a cluster from one snapshot, in one plan.
//!
//! `preflight.rs` and `loss.rs` have the refusals, `stages.rs` defines what is built on each host, and
//! `plan.rs` orders the steps.
//!
//! A restore is identified by the IDs of its cluster, which derive from the snapshot, the first
//! revision and the members. On every host they show whether the data there belongs to this
//! restore. Once the members' data is verified, every node gets a marker file. From then on the old
//! data is not put back, and the snapshot is not restored again under the same IDs.

mod access;
mod bootstrap_guard;
mod encryption;
mod kubelets;
mod late_writes;
mod loss;
mod members;
mod notes;
mod plan;
mod preflight;
mod retired_cas;
mod retired_keys;
mod stages;
#[cfg(test)]
pub(crate) mod tests;
mod undeclared;
pub mod urls;

use std::path::PathBuf;

use etcdha_inventory::restoring::BackupDetails;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName};
pub use late_writes::LastWrites;
pub use plan::{PlannedRestore, plan};
pub use preflight::bump_after_earlier_restores;
pub use undeclared::unknown_left_out;

/// The `command` of its plans in receipts, which tells them from those of a rebuild.
pub const COMMAND: &str = "restore data";

/// The default revision bump. It is what etcd recommends, exceeds what any cluster writes between
/// two snapshots, and allows for nine billion such restores.
pub const DEFAULT_BUMP: u64 = 1_000_000_000;

/// The operator's options.
#[derive(Clone, Debug)]
pub struct ClusterRestore {
    /// The cluster file.
    pub spec: ClusterSpec,
    /// The snapshot file, on this machine.
    pub snapshot: PathBuf,
    /// What else is known of that backup.
    pub backup: BackupDetails,
    /// Members that are lost for good: they do not belong to the new cluster.
    pub without: Vec<NodeName>,
    /// How much is added to the revision.
    pub bump: u64,
    /// Whether to accept a snapshot without a correct digest.
    pub skip_hash_check: bool,
    /// Whether to accept a snapshot of a newer release.
    pub allow_newer: bool,
    /// Whether to replace a running cluster.
    pub replace_running: bool,
    /// Whether to accept the data of another cluster, or data that is from other keys.
    pub from_other_cluster: bool,
    /// The members' last writes at the time the snapshot was built from their disks. If `None`,
    /// they are read during planning.
    pub last_writes: Option<LastWrites>,
    /// Timeout in seconds for processes to exit, for members to serve, and for each apiserver.
    pub wait_seconds: u64,
}

impl ClusterRestore {
    /// True for a member that is lost for good.
    pub fn is_left_out(&self, name: &NodeName) -> bool {
        self.without.contains(name)
    }

    /// True if the snapshot was built from the members' own disks.
    fn is_recovery(&self) -> bool {
        self.last_writes.is_some()
    }

    /// The members of the new cluster, in the file's order.
    pub fn members(&self) -> impl Iterator<Item = &MemberSpec> {
        let members = self.spec.etcd_members();
        members.filter(|member| !self.is_left_out(&member.name))
    }
}
