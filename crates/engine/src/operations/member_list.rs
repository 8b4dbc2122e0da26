//! Checks on a joining member in the member list.

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Membership};
use etcdha_model::MemberId;
use etcdha_model::etcd::MemberInfo;
use etcdha_steps::JoinTarget;
use tokio::time::sleep;

use crate::error::StepError;

/// How often the member list is polled while waiting for a member.
const LIST_INTERVAL: Duration = Duration::from_secs(1);

/// Fails if the member votes, or if that can't be determined.
pub(crate) async fn ensure_not_voting(
    access: &ClusterAccess,
    member: &JoinTarget,
) -> Result<(), StepError> {
    let members = Membership::new(access).list().await?;
    learner_of(&members, member).map(drop)
}

/// Returns the learner with this peer URL; `None` if no member has it.
pub(super) fn learner_of(
    members: &[MemberInfo],
    member: &JoinTarget,
) -> Result<Option<MemberId>, StepError> {
    let mut listed = members.iter();
    match listed.find(|listed| listed.peer_urls.contains(&member.peer_url)) {
        None => Ok(None),
        Some(listed) if listed.is_learner => Ok(Some(listed.id)),
        Some(_) => Err(StepError::PreconditionFailed {
            what: member.name.to_string(),
            expected: "a learner".into(),
            found: "a voting member".into(),
        }),
    }
}

/// Runs `wait`, but fails immediately if the member leaves the member list, because the wait could
/// then never succeed.
pub(crate) async fn while_listed<T>(
    access: &ClusterAccess,
    member: &JoinTarget,
    wait: impl Future<Output = Result<T, StepError>>,
) -> Result<T, StepError> {
    tokio::select! {
        ended = wait => ended,
        gone = removal(access, member) => Err(gone),
    }
}

/// Completes once the member is no longer in the member list, which is read through consensus.
async fn removal(access: &ClusterAccess, member: &JoinTarget) -> StepError {
    loop {
        sleep(LIST_INTERVAL).await;
        let listed = Membership::new(access).list().await;
        let is_member = |it: &MemberInfo| it.peer_urls.contains(&member.peer_url);
        if listed.is_ok_and(|members| !members.iter().any(is_member)) {
            return StepError::PreconditionFailed {
                what: member.name.to_string(),
                expected: format!("a member with {}", member.peer_url),
                found: "none: it was removed from the cluster meanwhile".into(),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_votes_by_now_is_not_removed_as_a_learner() {
        let member = JoinTarget {
            name: "m2".parse().unwrap(),
            peer_url: "https://10.0.0.2:2380".parse().unwrap(),
            client_url: "https://10.0.0.2:2379".parse().unwrap(),
        };
        let listed = |address: &str, is_learner| MemberInfo {
            id: MemberId(7),
            name: String::new(),
            peer_urls: vec![format!("https://{address}:2380").parse().unwrap()],
            client_urls: vec![],
            is_learner,
        };
        let found = |members: &[MemberInfo]| learner_of(members, &member).map_err(|_| ());
        assert_eq!(found(&[listed("10.0.0.1", true)]), Ok(None));
        let first = listed("10.0.0.1", false);
        assert_eq!(
            found(&[first, listed("10.0.0.2", true)]),
            Ok(Some(MemberId(7)))
        );
        assert_eq!(found(&[listed("10.0.0.2", false)]), Err(()));
    }
}
