//! etcd over gRPC: what its members are and say, and the changes of membership.
//!
//! Invariant: one connection is one endpoint. The client library spreads calls over endpoints and
//! does not fail over, so which member answers is always decided here. There is no fake: the real
//! server takes part in every test of this folder's callers.

mod access;
mod changes;
mod channel;
mod connection;
mod consistency;
mod error;
mod hash_kv;
mod inventory;
mod keys;
mod lag;
mod member;
mod member_list;
mod observe;
mod pulse;
mod quorum;
mod reach;
mod snapshot;
mod token;
mod view;

pub use access::{ClusterAccess, Credentials, TlsMaterial};
pub use changes::Changes;
pub use connection::{Connection, MemberStatus};
pub use consistency::{Consistency, verify_consistency};
pub use error::ClusterError;
pub use inventory::KeyAt;
pub use lag::{Lag, LagLimit};
pub use member::{LEARNER_NOT_READY, Membership};
pub use member_list::MemberInfo;
pub use observe::{look_around, observe, observe_settled};
pub use pulse::{Pulse, PulseReport};
pub use quorum::{Condition, Danger, Quorum, Shift, Standing};
pub use reach::reach;
pub use snapshot::{SnapshotPiece, SnapshotStream};
pub use view::{Alarm, ClusterView, MemberView, OtherCluster};
