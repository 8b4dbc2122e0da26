//! Chooses the member to take the snapshot from, and the fallbacks if it fails. Pure.

use std::cmp::Reverse;

use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::request::{Backup, Query, SnapshotRequest};
use etcdha_model::{ClientUrl, MemberId, RefusalId, advice};
use etcdha_planner::guards::health::ensure_user_is_accepted;

use etcdha_model::Refusal;

/// A member that can provide a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub id: MemberId,
    pub name: String,
    /// The endpoint to request it from.
    pub endpoint: ClientUrl,
    /// Size of its database file in bytes: the snapshot has this size at most.
    pub db_size: u64,
    /// Whether it is the leader, for which sending a database delays writes.
    pub is_leader: bool,
}

/// Orders the eligible members: followers first, then by highest applied index.
///
/// # Errors
/// No member is eligible.
pub(super) fn candidates(view: &ClusterView) -> Result<Vec<Candidate>, Refusal> {
    let mut eligible: Vec<_> = view
        .voters()
        .filter(|member| is_eligible(view, member))
        .filter_map(|member| {
            let endpoint = member.info.client_urls.first()?;
            let applied = member.status.as_ref().ok()?.applied_index;
            Some((applied, candidate(view, member, endpoint.clone())?))
        })
        .collect();
    eligible.sort_by_key(|(applied, candidate)| (candidate.is_leader, Reverse(*applied)));
    if eligible.is_empty() {
        ensure_user_is_accepted(view)?;
        return Err(no_candidate(view));
    }
    Ok(eligible
        .into_iter()
        .map(|(_, candidate)| candidate)
        .collect())
}

/// The member at an endpoint that the operator named, which need not be one of its published URLs.
///
/// # Errors
/// It is not an eligible voting member of this cluster.
pub(super) fn pinned(
    view: &ClusterView,
    endpoint: &ClientUrl,
    member: MemberId,
) -> Result<Vec<Candidate>, Refusal> {
    let mut found = view.voters().filter(|voter| voter.info.id == member);
    let found = found.find(|voter| is_eligible(view, voter));
    match found.and_then(|member| candidate(view, member, endpoint.clone())) {
        Some(candidate) => Ok(vec![candidate]),
        None => {
            ensure_user_is_accepted(view)?;
            Err(Refusal::new(
                RefusalId::NoHealthyMember,
                format!(
                    "the member {member} at {endpoint} is not a healthy voting member of this cluster"
                ),
                "leave --endpoint out: etcdha then chooses one that is",
            ))
        }
    }
}

fn candidate(view: &ClusterView, member: &MemberView, endpoint: ClientUrl) -> Option<Candidate> {
    let leader = view.leader().map(|member| member.info.id);
    Some(Candidate {
        id: member.info.id,
        name: member.info.name.clone(),
        endpoint,
        db_size: member.status.as_ref().ok()?.db_size,
        is_leader: Some(member.info.id) == leader,
    })
}

/// A member is eligible if it reaches a quorum. If the cluster has none, any responding member is,
/// since what is left is all the more worth saving. A full member (NOSPACE) is eligible; a corrupt
/// one is not.
fn is_eligible(view: &ClusterView, member: &MemberView) -> bool {
    let is_corrupt = view
        .alarms
        .iter()
        .any(|alarm| alarm.member == member.info.id && alarm.kind == "CORRUPT");
    let reaches = member.read.is_ok() || !view.has_quorum;
    member.status.is_ok() && reaches && !is_corrupt
}

fn no_candidate(view: &ClusterView) -> Refusal {
    let why: Vec<_> = view
        .members
        .iter()
        .map(|member| {
            let why = member
                .problem()
                .unwrap_or_else(|| "it can't be asked".to_owned());
            format!("{}: {why}", member.info.name)
        })
        .collect();
    Refusal::new(
        RefusalId::NoHealthyMember,
        format!(
            "no voting member can provide a snapshot: {}",
            why.join("; ")
        ),
        advice!(
            "check {}; the database of a stopped member can be copied, and {} shows whether the \
             copy is usable",
            Query::Status,
            SnapshotRequest::Verify(Backup::by_default())
        ),
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use etcdha_model::etcd::{Alarm, MemberInfo, MemberStatus};
    use etcdha_model::{ClusterId, Revision};

    use super::*;

    fn member(id: u64, applied: u64, is_up: bool) -> MemberView {
        let down = || "connection refused".to_owned();
        let status = MemberStatus {
            cluster_id: ClusterId(1),
            member_id: MemberId(id),
            version: "3.5.16".into(),
            db_size: 4096,
            db_in_use: 4096,
            leader: Some(MemberId(1)),
            is_learner: false,
            raft_index: applied,
            applied_index: applied,
            raft_term: 2,
            revision: Revision(7),
            errors: vec![],
            downgrade: None,
        };
        MemberView {
            info: MemberInfo {
                id: MemberId(id),
                name: format!("m{id}"),
                peer_urls: vec![],
                client_urls: vec![format!("https://10.0.0.{id}:2379").parse().unwrap()],
                is_learner: false,
            },
            status: is_up.then_some(status).ok_or_else(down),
            read: is_up.then_some(Duration::ZERO).ok_or_else(down),
            seen_at: None,
            evidence: etcdha_model::etcd::Evidence::default(),
        }
    }

    fn view(members: Vec<MemberView>) -> ClusterView {
        ClusterView {
            cluster_id: ClusterId(1),
            members,
            alarms: vec![],
            has_quorum: true,
            ignores_writes: false,
            others: vec![],
        }
    }

    fn names(found: &[Candidate]) -> Vec<&str> {
        found.iter().map(|one| one.name.as_str()).collect()
    }

    #[test]
    fn followers_come_before_the_leader_and_the_furthest_of_them_first() {
        let view = view(vec![
            member(1, 90, true),
            member(2, 80, true),
            member(3, 88, true),
            member(4, 90, false),
        ]);
        assert_eq!(names(&candidates(&view).unwrap()), ["m3", "m2", "m1"]);
    }

    #[test]
    fn a_corrupt_member_is_never_asked_and_a_full_one_is() {
        let mut view = view(vec![member(1, 90, true), member(2, 90, true)]);
        let alarm = |id, kind: &str| Alarm {
            member: MemberId(id),
            kind: kind.into(),
        };
        view.alarms = vec![alarm(1, "NOSPACE"), alarm(2, "CORRUPT")];
        assert_eq!(names(&candidates(&view).unwrap()), ["m1"]);
    }

    #[test]
    fn without_a_quorum_what_answers_is_saved() {
        let mut alone = member(2, 90, true);
        alone.read = Err("no leader".into());
        let mut view = view(vec![member(1, 90, false), alone]);
        assert_eq!(
            candidates(&view).unwrap_err().id.as_str(),
            "no-healthy-member"
        );
        view.has_quorum = false;
        assert_eq!(names(&candidates(&view).unwrap()), ["m2"]);
    }

    #[test]
    fn an_endpoint_is_one_members() {
        let view = view(vec![member(1, 90, true), member(2, 90, false)]);
        let loopback: ClientUrl = "https://127.0.0.1:2379".parse().unwrap();
        let found = pinned(&view, &loopback, MemberId(1)).unwrap();
        assert_eq!(found[0].endpoint, loopback);
        for other in [2, 7] {
            let refusal = pinned(&view, &loopback, MemberId(other)).unwrap_err();
            assert_eq!(refusal.id.as_str(), "no-healthy-member");
        }
    }
}
