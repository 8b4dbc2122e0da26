//! Chooses the next leader, and annotates steps with the voters after them.

use std::cmp::Reverse;

use etcdha_model::MemberId;
use etcdha_model::etcd::{ClusterView, MemberView, QuorumStatus};
use etcdha_steps::{Action, MoveLeader, Step, Target, VotersAfter};

pub(crate) fn voters(quorum_status: QuorumStatus) -> VotersAfter {
    VotersAfter {
        voters: quorum_status.voters,
        tolerates: quorum_status.fault_tolerance().unwrap_or(0),
    }
}

/// Says how many voters work, for the checks that a plan lists.
pub fn working_voters(quorum_status: QuorumStatus) -> String {
    let QuorumStatus { voters, healthy } = quorum_status;
    format!("{healthy} of {voters} voting members work")
}

/// Creates a step, annotated with the voters after it.
pub fn with_voters(quorum_status: QuorumStatus, on: impl Into<Target>, action: Action) -> Step {
    Step::new(on, action).with_voters(voters(quorum_status))
}

/// Returns the best member to follow `leader`: a healthy voter, if possible not at risk, with the
/// highest raft index. Among equals, the first one in the list is chosen.
pub fn successor<'v>(
    view: &'v ClusterView,
    leader: Option<MemberId>,
    at_risk: &[MemberId],
) -> Option<&'v MemberView> {
    let others = view
        .voters()
        .filter(|member| Some(member.info.id) != leader && member.is_healthy());
    others.min_by_key(|member| {
        let index = member.status.as_ref().map_or(0, |status| status.raft_index);
        (at_risk.contains(&member.info.id), Reverse(index))
    })
}

/// The step that moves leadership away from `leaving`, if it is the leader.
pub fn move_leader_away(
    view: &ClusterView,
    leaving: &MemberView,
    at_risk: &[MemberId],
) -> Option<Action> {
    let leads = view.leader()?.info.id == leaving.info.id;
    let next = successor(view, Some(leaving.info.id), at_risk)?;
    leads.then(|| {
        Action::MoveLeader(MoveLeader {
            to: Some(next.info.id),
            name: next.info.display_name(),
            away_from: Some(leaving.info.id),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcdha_examples::view;

    #[test]
    fn leadership_goes_to_a_cordoned_node_only_where_there_is_no_other() {
        let view = view(&[(1, true), (2, true), (3, true)]);
        let [two, three] = [1, 2].map(|index| view.members[index].info.id);
        let next = |at_risk: &[MemberId]| {
            successor(&view, Some(MemberId(1)), at_risk).map(|member| member.info.id)
        };
        assert_eq!(next(&[two]), Some(three));
        assert_eq!(next(&[three]), Some(two));
        assert!(next(&[two, three]).is_some());
    }
}
