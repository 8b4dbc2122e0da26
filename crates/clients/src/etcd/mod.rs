//! etcd over gRPC: member lists, status and membership changes.
//!
//! Invariant: one connection is one endpoint. The client library spreads calls over endpoints and
//! does not fail over, so which member answers is always decided here. There is no fake: the real
//! server takes part in every test of this folder's callers.

mod access;
mod agreement;
mod availability;
mod changes;
mod channel;
mod connect;
mod connection;
mod consistency;
mod error;
mod hash_kv;
mod inventory;
mod keys;
mod lag;
mod maintenance;
mod member;
mod member_list;
mod observe;
mod queries;
mod quorum;
mod rejection;
mod snapshot;
mod split;
mod token;
mod v2_api;
mod versions;
mod view;
mod watch;
mod watch_stream;

pub use access::{ClusterAccess, Credentials, TlsMaterial};
pub use agreement::{EntryFlaw, Evidence, Voters};
pub use availability::{AvailabilityProbe, AvailabilityReport};
pub use changes::Changes;
pub use connect::connect_all;
pub use connection::{Connection, MemberStatus};
pub use consistency::{Consistency, verify_consistency};
pub use error::{ClusterError, NO_CLIENT_CERTIFICATE};
pub use inventory::KeyAt;
pub use lag::{Lag, LagLimit};
pub use member::{LEARNER_NOT_READY, Membership};
pub use member_list::MemberInfo;
pub use observe::{observe, observe_all, observe_all_settled, observe_settled};
pub use quorum::{MembershipChange, Quorum, QuorumRisk, QuorumStatus};
pub use rejection::Rejection;
pub use split::OtherCluster;
pub use v2_api::{V2Contents, v2_contents};
pub use versions::Versions;
pub use view::{Alarm, ClusterView, MemberView, NOSPACE};
pub use watch::Watch;
pub use watch_stream::Watched;
