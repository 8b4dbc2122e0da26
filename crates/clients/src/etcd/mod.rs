//! etcd over gRPC: member lists, status and membership changes.
//!
//! Invariant: one connection is one endpoint. The client library spreads calls over endpoints and
//! does not fail over, so which member answers is always decided here. There is no fake: the real
//! server takes part in every test of this folder's callers.

mod access;
mod availability;
mod changes;
mod channel;
mod connect;
mod connection;
mod consistency;
mod hash_kv;
mod inventory;
mod keys;
mod lag;
mod maintenance;
mod member;
mod member_list;
mod observe;
mod queries;
mod snapshot;
mod token;
mod v2_api;
mod versions;
mod watch;
mod watch_stream;

pub use access::{ClusterAccess, Credentials, TlsMaterial};
pub use availability::{AvailabilityProbe, AvailabilityReport};
pub use connect::connect_all;
pub use connection::Connection;
pub use consistency::{data_fingerprints, verify_consistency};
pub use inventory::KeyAt;
pub use keys::ConditionalPut;
pub use lag::{Lag, LagLimit};
pub use member::{LEARNER_NOT_READY, Membership};
pub use observe::{observe, observe_all, observe_all_settled, observe_settled};
pub use v2_api::v2_contents;
pub use versions::Versions;
pub use watch::Watch;
pub use watch_stream::Watched;
