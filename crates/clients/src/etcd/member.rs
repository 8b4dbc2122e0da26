//! Membership changes: add a learner, promote it, remove a member.
//!
//! Each change is tried at the endpoints in turn. One whose outcome is unknown (the connection was
//! lost after sending) is never resent blindly: the member list is read first.

use std::time::Duration;

use etcd_client::MemberAddOptions;
use etcdha_model::etcd::{ClusterError, MemberInfo};
use etcdha_model::{ClusterId, MemberId, PeerUrl};

use super::access::ClusterAccess;
use super::connect::{checked_member_list, connect_all};
use super::connection::Connection;

/// The server's text while a learner may not vote yet (etcd's `api/v3rpc/rpctypes/error.go`).
pub const LEARNER_NOT_READY: &str =
    "can only promote a learner member which is in sync with leader";

/// How often a change is tried again while the cluster has no leader or a connection fails.
const ATTEMPTS: u32 = 20;

/// Pause between two attempts. With [`ATTEMPTS`] it outlasts several elections.
const PAUSE: Duration = Duration::from_millis(500);

/// Makes changes of membership through whichever endpoint answers.
#[derive(Clone, Copy, Debug)]
pub struct Membership<'a> {
    access: &'a ClusterAccess,
}

enum Change<'a> {
    AddLearner(&'a PeerUrl),
    Promote(MemberId),
    Remove(MemberId),
    Update(MemberId, &'a PeerUrl),
}

impl<'a> Membership<'a> {
    /// Membership of the cluster behind `access`.
    pub fn new(access: &'a ClusterAccess) -> Self {
        Self { access }
    }

    /// Reads the member list through consensus.
    ///
    /// # Errors
    /// [`ClusterError::NoEndpointAnswers`], or [`ClusterError::SeveralClusters`] if the endpoints belong
    /// to different clusters.
    pub async fn list(&self) -> Result<Vec<MemberInfo>, ClusterError> {
        Ok(self.identified_list().await?.1)
    }

    /// Like `list`, but also returns the cluster's id.
    ///
    /// # Errors
    /// As [`Membership::list`].
    pub async fn identified_list(&self) -> Result<(ClusterId, Vec<MemberInfo>), ClusterError> {
        checked_member_list(self.access).await
    }

    /// Adds a learner (`etcdctl member add --learner`), or finds the member that has the URL.
    pub async fn add_learner(&self, peer_url: &PeerUrl) -> Result<MemberId, ClusterError> {
        self.apply(&Change::AddLearner(peer_url)).await?;
        let members = self.list().await?;
        let added = members
            .iter()
            .find(|member| member.peer_urls.contains(peer_url));
        added
            .map(|member| member.id)
            .ok_or_else(|| ClusterError::Incomplete {
                endpoint: self.access.endpoints[0].clone(),
                call: "MemberAdd",
                missing: "the new member in the member list",
            })
    }

    /// Promotes a learner (`etcdctl member promote`). It is not an error if it already votes.
    ///
    /// # Errors
    /// A [`ClusterError::Call`] with [`LEARNER_NOT_READY`] while it has not caught up.
    pub async fn promote(&self, id: MemberId) -> Result<(), ClusterError> {
        self.apply(&Change::Promote(id)).await
    }

    /// Removes a member (`etcdctl member remove`). It is not an error if it does not exist.
    pub async fn remove(&self, id: MemberId) -> Result<(), ClusterError> {
        self.apply(&Change::Remove(id)).await
    }

    /// Changes a member's peer URL (`etcdctl member update`). Up to 3.5.30, etcd then lists a
    /// learner as a voter, although it has no vote.
    pub async fn update(&self, id: MemberId, peer_url: &PeerUrl) -> Result<(), ClusterError> {
        self.apply(&Change::Update(id, peer_url)).await
    }

    /// Retries until the change is applied or fails permanently.
    async fn apply(&self, change: &Change<'_>) -> Result<(), ClusterError> {
        // Send nothing before checking which cluster the endpoints belong to.
        match self.list().await {
            Ok(members) if change.is_applied(&members) => return Ok(()),
            Err(error @ ClusterError::SeveralClusters { .. }) => return Err(error),
            _ => {}
        }
        let mut attempt = 0;
        loop {
            let error = match self.try_once(change).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            attempt += 1;
            // Whatever the error says, the list tells whether the change was made.
            if let Ok(members) = self.list().await
                && change.is_applied(&members)
            {
                return Ok(());
            }
            if attempt >= ATTEMPTS || !(error.is_transient() || change.is_retryable(&error)) {
                return Err(error);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Sends the change to the first reachable endpoint. With authentication enabled, a follower up
    /// to 3.5.27 and 3.6.5 does not forward a promotion, so the others are tried as well (etcd's
    /// pull requests 20874 and 21494).
    async fn try_once(&self, change: &Change<'_>) -> Result<(), ClusterError> {
        let connections = connect_all(self.access).await?;
        let mut first = None;
        for connection in connections {
            match change.send(&connection).await {
                Ok(()) => return Ok(()),
                Err(error) if !change.is_worth_another_member(&error) => return Err(error),
                Err(error) => drop(first.get_or_insert(error)),
            }
        }
        Err(first.unwrap_or(ClusterError::NoEndpointAnswers { tried: Vec::new() }))
    }
}

/// Transient errors: an election, or the five seconds for which etcd wants every voter to have been
/// connected before it accepts a change. A learner's refusal counts too: it was asked because
/// nobody else answered, and the voters may be back in a moment.
const TRANSIENT_ERRORS: &[&str] = &[
    "unhealthy cluster",
    "no leader",
    "leader changed",
    "not started",
    "timed out",
    "not supported for learner",
];

/// What etcd answers to an addition whose member ID was removed before. The ID is a digest of the
/// peer URLs, the cluster token and the second on the server's clock (`NewMember` in etcd's
/// `server/etcdserver/api/membership/member.go`), so a member that was removed and is added again
/// within that second meets its own tombstone. A second later it gets another ID.
const ID_WAS_REMOVED: &str = "member not found";

/// A follower's error for a promotion that the leader rejected because it came without the user.
const NEEDS_LEADER: &[&str] = &["member promote: unknown error"];

/// Errors that depend on which member is asked. A follower of etcd 3.4 that once failed to send to
/// another follower may count it as disconnected for good, because it has nothing more to send.
const LOCAL_REFUSALS: &[&str] = &["unhealthy cluster", "not supported for learner"];

impl Change<'_> {
    async fn send(&self, connection: &Connection) -> Result<(), ClusterError> {
        let mut client = connection.client.cluster_client();
        match self {
            Self::AddLearner(url) => {
                let options = Some(MemberAddOptions::new().with_is_learner());
                let call = client.member_add([url.to_string()], options);
                connection.call("MemberAdd", call).await.map(drop)
            }
            Self::Promote(id) => connection
                .call("MemberPromote", client.member_promote(id.0))
                .await
                .map(drop),
            Self::Remove(id) => connection
                .call("MemberRemove", client.member_remove(id.0))
                .await
                .map(drop),
            Self::Update(id, url) => connection
                .call(
                    "MemberUpdate",
                    client.member_update(id.0, [url.to_string()]),
                )
                .await
                .map(drop),
        }
    }

    /// Returns true if another member may accept what this one rejected.
    fn is_worth_another_member(&self, error: &ClusterError) -> bool {
        let texts = match self {
            Self::Promote(_) if error.is_denial() => return true,
            Self::Promote(_) => NEEDS_LEADER,
            Self::AddLearner(_) => LOCAL_REFUSALS,
            // One member's doubts about a removal may be the only sign of a partition.
            Self::Remove(_) | Self::Update(..) => &[],
        };
        let message = error.server_message().unwrap_or_default();
        texts.iter().any(|text| message.contains(text))
    }

    /// Returns true if the server's error is transient.
    fn is_retryable(&self, error: &ClusterError) -> bool {
        error.server_message().is_some_and(|message| {
            let tombstone = matches!(self, Self::AddLearner(_)) && message.contains(ID_WAS_REMOVED);
            tombstone
                || TRANSIENT_ERRORS
                    .iter()
                    .any(|transient| message.contains(transient))
        })
    }

    fn is_applied(&self, members: &[MemberInfo]) -> bool {
        match self {
            Self::AddLearner(url) => members.iter().any(|member| member.peer_urls.contains(url)),
            Self::Promote(id) => members
                .iter()
                .any(|member| member.id == *id && !member.is_learner),
            Self::Remove(id) => members.iter().all(|member| member.id != *id),
            Self::Update(id, url) => members
                .iter()
                .any(|member| member.id == *id && member.peer_urls == [(*url).clone()]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whether_a_change_was_made_is_read_from_the_list() {
        let url: PeerUrl = "https://10.0.0.2:2380".parse().unwrap();
        let learner = MemberInfo {
            id: MemberId(2),
            name: String::new(),
            peer_urls: vec![url.clone()],
            client_urls: vec![],
            is_learner: true,
        };
        let members = [learner.clone()];
        assert!(Change::AddLearner(&url).is_applied(&members));
        assert!(!Change::Promote(MemberId(2)).is_applied(&members));
        assert!(!Change::Remove(MemberId(2)).is_applied(&members));
        assert!(Change::Promote(MemberId(2)).is_applied(&[MemberInfo {
            is_learner: false,
            ..learner
        }]));
        assert!(Change::Remove(MemberId(2)).is_applied(&[]));
        assert!(Change::Update(MemberId(2), &url).is_applied(&members));
        assert!(!Change::Update(MemberId(3), &url).is_applied(&members));
    }
}
