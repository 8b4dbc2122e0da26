//! Compares what the members believe about who belongs to the cluster, and who votes. No I/O.
//!
//! Up to 3.5 a member builds its list from raft's log. From 3.6 on it reads the list from its
//! database, where earlier releases have left removed members and forgotten promotions.
//!
//! Every member is asked for its own list, and has to answer with its own id. The view gets the most
//! credible list, and each member's `Evidence` records how its own differs. A list from before 3.6 is
//! preferred.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::member::MemberInfo;
use super::quorum::QuorumStatus;
use super::rejection::ErrorClass;
use super::view::{ClusterView, MemberView};
use crate::MemberId;

/// What is known about an entry of the member list, besides what that list says.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Evidence {
    /// The member that has answered at its URL, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answered_by: Option<MemberId>,
    /// The member's own list, if it has other members or other voters than the view.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own_list: Option<Vec<MemberInfo>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flaw: Option<EntryFlaw>,
    /// The class of the error in the member's status or, if it has a status, in its read.
    #[serde(skip_serializing_if = "ErrorClass::is_unclassified")]
    pub error_class: ErrorClass,
}

/// The way in which an entry of the member list is proven wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum EntryFlaw {
    /// It has no process, because its host is this other member by now.
    ReplacedBy(MemberId),
    /// It has no process, and raft has removed it.
    UnknownToRaft,
    /// etcd lists it as a voter, but raft gives it no vote. The view has it as a learner.
    HasNoVote,
    /// etcd lists it as a learner, but raft counts its vote.
    HasVote,
}

/// The members that vote, as somebody believes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voters {
    /// The member whose own list this is. It is `None` for the view's list, and for raft's.
    pub according_to: Option<MemberId>,
    pub ids: BTreeSet<MemberId>,
}

impl Voters {
    /// Counts these voters, and those among them that work.
    pub fn status(&self, works: impl Fn(MemberId) -> bool) -> QuorumStatus {
        QuorumStatus {
            voters: self.ids.len(),
            healthy: self.ids.iter().filter(|id| works(**id)).count(),
        }
    }
}

impl MemberView {
    /// Returns true for an entry that is proven to have no process.
    pub fn is_leftover(&self) -> bool {
        matches!(
            self.evidence.flaw,
            Some(EntryFlaw::ReplacedBy(_) | EntryFlaw::UnknownToRaft)
        )
    }

    /// Returns true if the member has another idea of the voters than the view. A learner gives no
    /// list, but says that it is one.
    pub fn disagrees(&self) -> bool {
        let is_learner = self.status.as_ref().is_ok_and(|status| status.is_learner);
        self.evidence.own_list.is_some() || (is_learner && !self.info.is_learner)
    }

    /// Returns true if this entry does not answer, and may be an earlier life of `other`.
    pub fn may_be_predecessor_of(&self, other: &MemberInfo) -> bool {
        let own = &self.info;
        let has_same_url = own
            .peer_urls
            .iter()
            .any(|url| other.peer_urls.contains(url));
        let has_same_host = own.peer_urls.iter().any(|url| {
            other
                .peer_urls
                .iter()
                .any(|theirs| theirs.0.host == url.0.host)
        });
        let has_same_name = own.has_started() && own.name == other.name;
        self.status.is_err()
            && own.id != other.id
            && (has_same_url || (has_same_host && has_same_name))
    }
}

impl ClusterView {
    /// Returns each set of voters that a member or raft counts on, beginning with the view's own.
    pub fn all_voters(&self) -> Vec<Voters> {
        let listed: BTreeSet<_> = self.voters().map(|voter| voter.info.id).collect();
        let mut of_raft = listed.clone();
        let mut of_members = Vec::new();
        for member in &self.members {
            if member.evidence.flaw == Some(EntryFlaw::HasVote) {
                of_raft.insert(member.info.id);
            }
            if let Some(list) = &member.evidence.own_list {
                let voters = list.iter().filter(|entry| !entry.is_learner);
                of_members.push(Voters {
                    according_to: Some(member.info.id),
                    ids: voters.map(|entry| entry.id).collect(),
                });
            }
        }
        let mut shared = vec![listed, of_raft];
        shared.dedup();
        let shared = shared.into_iter().map(|ids| Voters {
            according_to: None,
            ids,
        });
        shared.chain(of_members).collect()
    }

    /// Returns how many working voters may fail according to the least favourable list, or `None` if
    /// that list has no quorum even now.
    pub fn least_tolerance(&self, works: impl Fn(&MemberView) -> bool) -> Option<usize> {
        let tolerance = |voters: Voters| {
            let status = voters.status(|id| self.member(id).is_some_and(&works));
            status.fault_tolerance()
        };
        self.all_voters().into_iter().map(tolerance).min().flatten()
    }

    /// Returns a member whose own list would have no quorum while `absent` is down.
    pub fn member_that_needs(&self, absent: MemberId) -> Option<&MemberView> {
        let works = |id| id != absent && self.member(id).is_some_and(MemberView::is_healthy);
        self.all_voters().into_iter().find_map(|voters| {
            let holder = voters.according_to.filter(|holder| *holder != absent)?;
            let is_lost = voters.status(works).fault_tolerance().is_none();
            self.member(holder).filter(|_| is_lost)
        })
    }
}

/// Returns what has to be equal in two lists. Names and URLs decide no vote.
fn roles(list: &[MemberInfo]) -> BTreeSet<(MemberId, bool)> {
    list.iter()
        .map(|entry| (entry.id, entry.is_learner))
        .collect()
}

/// Chooses among the lists that these members have given: one from before 3.6, then the one that
/// most members have, then the leader's.
pub fn most_credible<'a>(answers: &[&'a MemberView]) -> Option<&'a [MemberInfo]> {
    let lists = answers
        .iter()
        .filter_map(|member| Some((*member, member.evidence.own_list.as_deref()?)));
    let holders = |list| {
        let equal = lists
            .clone()
            .filter(|(_, other)| roles(other) == roles(list));
        BTreeSet::from_iter(equal.map(|(member, _)| member.info.id)).len()
    };
    let best = lists.clone().max_by_key(|(member, list)| {
        let id = member.info.id;
        let follows_log = member
            .release()
            .is_some_and(|release| !release.at_least(3, 6, 0));
        let leads = member
            .status
            .as_ref()
            .is_ok_and(|status| status.leader == Some(id));
        (follows_log, holders(list), leads, Reverse(id))
    });
    best.map(|(_, list)| list)
}

/// Forgets the members' own lists that equal the view's, and marks the entries at whose URLs their
/// successors answer.
pub fn compare_member_lists(members: &mut [MemberView]) {
    let chosen: Vec<_> = members.iter().map(|member| member.info.clone()).collect();
    for member in members {
        member
            .evidence
            .own_list
            .take_if(|list| roles(list) == roles(&chosen));
        let answering = chosen
            .iter()
            .find(|entry| Some(entry.id) == member.evidence.answered_by);
        if let Some(successor) = answering.filter(|entry| member.may_be_predecessor_of(entry)) {
            member.evidence.flaw = Some(EntryFlaw::ReplacedBy(successor.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::view::tests::{member, status};
    use super::*;
    use crate::ClusterId;

    /// The entries 4 to 6 are former members with the names and hosts of 1 to 3.
    fn entry(id: u64) -> MemberInfo {
        let host = (id - 1) % 3 + 1;
        MemberInfo {
            id: MemberId(id),
            peer_urls: vec![format!("https://10.0.0.{host}:2380").parse().unwrap()],
            ..member(host, false, status(host, 1)).info
        }
    }

    /// Returns a member that runs this release, and lists so many entries.
    fn listing(id: u64, release: &str, entries: u64) -> MemberView {
        let mut member = member(id, false, status(id, 1));
        member.info = entry(id);
        member.status.as_mut().unwrap().version = release.to_owned();
        member.evidence.own_list = Some((1..=entries).map(entry).collect());
        member
    }

    fn compared(mut members: Vec<MemberView>) -> ClusterView {
        compare_member_lists(&mut members);
        ClusterView {
            cluster_id: ClusterId(1),
            members,
            alarms: Vec::new(),
            has_quorum: true,
            ignores_writes: false,
            others: Vec::new(),
        }
    }

    #[test]
    fn a_list_that_follows_the_log_wins_and_then_that_of_the_majority() {
        for (first_release, expected) in [("3.5.16", 3), ("3.6.5", 6)] {
            let members = [
                listing(1, first_release, 3),
                listing(2, "3.6.5", 6),
                listing(3, "3.6.5", 6),
            ];
            let chosen = most_credible(&Vec::from_iter(&members)).unwrap();
            assert_eq!(chosen.len(), expected);
        }
    }

    #[test]
    fn the_least_favourable_list_decides_except_for_the_member_that_has_it() {
        let view = |entries| {
            compared(vec![
                listing(1, "3.5.16", 3),
                listing(2, "3.5.16", 3),
                listing(3, "3.6.5", entries),
            ])
        };
        assert_eq!(view(3).least_tolerance(MemberView::is_healthy), Some(1));
        assert!(!view(3).members.iter().any(MemberView::disagrees));
        assert_eq!(view(4).least_tolerance(MemberView::is_healthy), Some(0));
        assert_eq!(view(6).least_tolerance(MemberView::is_healthy), None);
        let needed_by = |id| {
            view(4)
                .member_that_needs(MemberId(id))
                .map(|member| member.info.id.0)
        };
        assert_eq!((needed_by(1), needed_by(3)), (Some(3), None));
    }

    #[test]
    fn only_an_entry_with_the_url_or_the_name_of_the_answering_member_is_left_over() {
        let answered_by_first = |info| {
            let mut silent = member(9, false, Err("another member answers".to_owned()));
            silent.info = info;
            silent.evidence.answered_by = Some(MemberId(1));
            compared(vec![listing(1, "3.6.5", 1), silent]).members[1].is_leftover()
        };
        assert!(answered_by_first(entry(4)));
        // Two members may advertise one load balancer, or their hosts may have swapped addresses.
        assert!(!answered_by_first(entry(2)));
    }
}
