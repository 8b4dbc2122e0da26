//! What etcd has answered, as plain values, and the arithmetic of its quorum.
//!
//! The crate `clients` makes these values. They are here so that the planner can judge them without
//! being able to send a request.

mod agreement;
mod contents;
mod error;
mod member;
mod quorum;
mod rejection;
mod split;
mod view;

pub use agreement::{EntryFlaw, Evidence, Voters, compare_member_lists, most_credible};
pub use contents::{Changes, Consistency, V2Contents};
pub use error::{ClusterError, Failure, NO_CLIENT_CERTIFICATE, NO_TOKEN_PREFIX, UNKNOWN_TOKEN};
pub use member::{MemberInfo, MemberStatus};
pub use quorum::{MembershipChange, Quorum, QuorumRisk, QuorumStatus};
pub use rejection::{ErrorClass, Rejection, TLS_ALERT};
pub use split::{OtherCluster, real_cluster};
pub use view::{Alarm, ClusterView, MemberView, NOSPACE};
