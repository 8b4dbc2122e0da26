//! Snapshot files: inspecting them, verifying them, and turning them into a member's database.
//!
//! Invariant: a snapshot is only read, and values are never shown, because it may hold every Secret
//! of a cluster.

mod clock_skew;
mod digest;
mod encrypted_values;
mod error;
mod hash_kv;
pub mod history;
pub mod inspect;
mod keys;
mod kubernetes_object;
mod last_changes;
mod live_keys;
mod meta_bucket;
mod mirror_pods;
mod node_names;
pub mod objects;
pub mod packing;
mod progress;
mod receive;
mod record;
pub mod restore;
mod retention;
pub mod saved_files;
pub mod schedule;
mod sections;
pub mod segments;
mod small_buckets;
mod status;
mod stored_cluster;
mod stored_control_plane;
mod stored_kubernetes;
mod stored_objects;
mod survival;
#[cfg(test)]
mod tests;
pub mod undelete;
pub mod verify;

pub use clock_skew::is_in_future;
pub use digest::{digest, digest_while, ends_with_own_digest};
pub use encrypted_values::{ValueGroup, value_groups};
pub use error::{EntryError, SnapshotError};
pub use hash_kv::{HashKv, hash_kv, hash_kv_compacted_at};
pub use last_changes::has_changes;
pub use meta_bucket::{MetaBucket, MetaValueError, StorageVersion, current_revision};
pub use node_names::node_names;
pub use progress::ProgressFn;
pub use receive::{ReceiveError, Received, Receiver};
pub use record::example_record;
pub use record::{
    RecordError, RecordedCluster, RecordedFile, RecordedHash, RecordedMember, RecordedSignature,
    SnapshotRecord, record_path,
};
pub use retention::{Reason, Retention};
pub use small_buckets::{LeasesAndAuth, leases_and_auth};
pub use status::{Status, status};
pub use stored_cluster::StoredCluster;
pub use stored_control_plane::StoredControlPlane;
pub use stored_kubernetes::StoredKubernetes;
pub use survival::{Survival, survival};
