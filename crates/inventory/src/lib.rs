//! One picture of a cluster, as plain values: its members, hosts, certificates and control plane.
//!
//! The collector in the crate `workflow` fills the parts that a command asks for. Findings and plans
//! are functions of the result, so all commands judge the same facts in the same way.
//!
//! Invariant: a saved inventory holds no secret. The texts that planners edit are never saved.
//!
//! Some facts depend on the request, such as the hosts that are to join, the keys that sign, the
//! nodes of `apply` and the snapshot of a restore. They are not in the [`Inventory`]: the command
//! collects them, and gives them to its planner as an argument. They are never saved.
//! The values of flags that may be secret are withheld from a saved inventory. The rules of `certs
//! check` and `node check` read keys and whole files, so the collector applies them and records their
//! results.

mod apiserver;
pub mod apiserver_manifest;
pub mod applied;
pub mod backup_files;
mod backups;
mod ca_copy;
pub mod certificate_files;
mod certificates;
pub mod control_plane;
mod crosscheck;
pub mod drift;
mod etcd_setup;
mod fact;
mod host;
pub mod host_check;
pub mod host_files;
mod inventory;
pub mod issuance;
pub mod joining;
pub mod keys;
mod kubernetes_view;
pub mod lost_address;
pub mod matching;
mod member_config;
pub mod moving;
pub mod needed_files;
pub mod node_setup;
pub mod nodes;
mod part;
pub mod pods;
pub mod programs;
pub mod rebuilding;
pub mod recovering;
mod releases;
pub mod remains;
pub mod repairing;
pub mod repointing;
pub mod restoring;
pub mod revocation_lists;
mod runs;
mod saved;
pub mod supervisor;
pub mod tls_files;
pub mod trials;
pub mod undeleting;
pub mod wiping;

pub use apiserver::{ApiserverPod, ApiserverRow, EtcdServers, HeldLease, LeaseRow};
pub use backups::{Follower, JobRun, Schedule};
pub use ca_copy::CaCopy;
pub use certificates::{
    Certificates, ClientCertificate, Expiring, Expiry, OwnKubeconfig, PairState, PeerCa,
};
pub use etcd_setup::{EtcdSetup, MANIFEST_DIR};
pub use fact::{Fact, Unknown};
pub use host::{
    Access, CertificateFault, DataDirectory, EtcdProcess, HostFacts, InstalledMember, KubeletNames,
    PortSecurity, RestartedBy, StartFile, Trouble,
};
pub use inventory::{ClusterFile, EtcdDetails, History, Inventory, OperatorFacts};
pub use kubernetes_view::KubernetesView;
pub use member_config::{ConfigError, MemberConfig, joining_edit, read_pod};
pub use part::Part;
pub use releases::Releases;
pub use runs::{PendingRemovals, Runs, UnfinishedRun};
pub use saved::SavedInventoryError;
