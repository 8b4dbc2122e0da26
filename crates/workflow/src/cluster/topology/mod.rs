//! `topology move`: moves etcd between control plane nodes and dedicated hosts, using the steps of
//! `member add` and `apiserver repoint`.
//!
//! Members of the target topology are added and the apiservers are pointed at them. The old members
//! are left alone: they vote until the operator removes them.

mod plan;
#[cfg(test)]
mod tests;

use etcdha_clients::etcd::ClusterAccess;
use jiff::Timestamp;
pub use plan::{plan, still_voting};

use crate::ObserveError;
use crate::apiserver;
use crate::apiserver::repoint::RepointRequest;
use crate::member;
use crate::member::add::MemberAddRequest;

/// The parameters of `topology move`. Both parts refer to the same cluster file.
#[derive(Clone, Debug)]
pub struct TopologyMoveRequest {
    /// The members that stay.
    pub add: MemberAddRequest,
    /// The apiservers that are to use them.
    pub repoint: RepointRequest,
}

/// The facts for both parts.
#[derive(Debug)]
pub struct MoveObservation {
    /// About the members.
    pub members: member::add::AddObservation,
    /// About the apiservers.
    pub apiservers: apiserver::repoint::Observed,
}

/// Collects all facts that the move needs.
///
/// # Errors
/// As `observe` of `member add` and of `apiserver repoint`.
pub async fn observe(
    request: &TopologyMoveRequest,
    access: &ClusterAccess,
    now: Timestamp,
) -> Result<MoveObservation, ObserveError> {
    let members = member::add::observe(
        &request.add,
        access,
        &member::expected::Expected::default(),
        now,
    )
    .await?;
    let apiservers = apiserver::repoint::observe(&request.repoint, access).await?;
    Ok(MoveObservation {
        members,
        apiservers,
    })
}
