//! Corrects the member list with what the members' own data says.
//!
//! The id in a member's log says which of two entries it is, and `confState` in its database says who
//! votes. `etcdutl snapshot restore` leaves an outdated `confState`, so that counts only if it has
//! every member that answers, and no unlisted one. An entry without a process belongs to no node, so
//! removing it touches no host.

use std::collections::BTreeSet;

use etcdha_formats::datadir::schema::ConfState;
use etcdha_formats::snapshot::StoredCluster;
use etcdha_model::MemberId;
use etcdha_model::etcd::{ClusterView, EntryFlaw, MemberView};

use crate::{HostFacts, Inventory};

impl Inventory {
    /// Returns the view with the flaws that the hosts prove, if they add anything to it.
    ///
    /// A running member writes its database up to a tenth of a second after a change. So the caller
    /// should read the databases a second time before it believes the result.
    pub fn corrected_view(&self) -> Option<ClusterView> {
        let view = self.etcd.known()?;
        let raft = raft_members(view, &self.hosts);
        let mut corrected = view.clone();
        let mut is_changed = false;
        for member in &mut corrected.members {
            let flaw = successor(view, &self.hosts, member)
                .map(EntryFlaw::ReplacedBy)
                .or_else(|| difference_from_raft(member, raft?));
            if flaw.is_some() && member.evidence.flaw.is_none() {
                member.evidence.flaw = flaw;
                member.info.is_learner |= flaw == Some(EntryFlaw::HasNoVote);
                is_changed = true;
            }
        }
        is_changed.then_some(corrected)
    }

    /// Returns whether raft has a member, as voter or as learner, if the databases show that.
    pub fn is_in_raft(&self, id: MemberId) -> Option<bool> {
        let raft = raft_members(self.etcd.known()?, &self.hosts)?;
        Some(raft.voters.contains(&id.0) || raft.learners.contains(&id.0))
    }

    /// Returns true if the members have not changed since the cluster ran etcd 3.4.
    pub fn has_members_from_3_4(&self) -> bool {
        let mut databases = self
            .hosts
            .iter()
            .filter_map(|host| host.database.known())
            .peekable();
        databases.peek().is_some() && databases.all(|stored| stored.raft.is_none())
    }
}

/// Returns the listed member whose data a host has.
fn owner<'v>(view: &'v ClusterView, host: &HostFacts) -> Option<&'v MemberView> {
    let (id, cluster) = host.log_owner.known()?;
    view.member(*id).filter(|_| *cluster == view.cluster_id)
}

/// Returns the member whose data is on the host of this entry, if that is another one.
fn successor(view: &ClusterView, hosts: &[HostFacts], entry: &MemberView) -> Option<MemberId> {
    let owners: Vec<_> = hosts.iter().filter_map(|host| owner(view, host)).collect();
    if owners.iter().any(|owner| owner.info.id == entry.info.id) {
        return None;
    }
    let successor = owners
        .iter()
        .find(|owner| entry.may_be_predecessor_of(&owner.info))?;
    Some(successor.info.id)
}

/// Returns raft's members, from the databases of those that have applied all changes.
///
/// `etcdutl snapshot restore` keeps the old cluster's value until the members change again. That
/// shows in an id that is not listed, or in a member that answers and is missing.
fn raft_members<'a>(view: &ClusterView, hosts: &'a [HostFacts]) -> Option<&'a ConfState> {
    let mut states = hosts.iter().filter_map(|host| {
        let stored = host.database.known()?;
        stored
            .raft
            .as_ref()
            .filter(|_| owner(view, host).is_some_and(|member| is_current(view, member, stored)))
    });
    let state = states.next()?;
    let ids: BTreeSet<_> = state
        .voters
        .iter()
        .chain(&state.learners)
        .copied()
        .collect();
    let are_listed = ids.iter().all(|id| view.member(MemberId(*id)).is_some());
    let has_all_that_run = view.members.iter().all(|member| {
        let runs = member.status.is_ok() || member.rejection().is_some();
        !runs || ids.contains(&member.info.id.0)
    });
    (are_listed && has_all_that_run && states.all(|other| other == state)).then_some(state)
}

/// Returns true if a member's database has every change of members. Up to 3.5.19 a promotion writes
/// nothing, so an idle member's file may lack it for any length of time.
fn is_current(view: &ClusterView, member: &MemberView, stored: &StoredCluster) -> bool {
    let (Ok(status), Ok(_)) = (&member.status, &member.read) else {
        return false;
    };
    let stored_roles = stored
        .members
        .iter()
        .map(|entry| (entry.id, entry.is_learner));
    let listed_roles = view.members.iter().map(|entry| {
        let is_corrected = entry.evidence.flaw == Some(EntryFlaw::HasNoVote);
        (entry.info.id.0, entry.info.is_learner && !is_corrected)
    });
    stored.index >= status.applied_index
        || BTreeSet::from_iter(stored_roles) == BTreeSet::from_iter(listed_roles)
}

fn difference_from_raft(member: &MemberView, raft: &ConfState) -> Option<EntryFlaw> {
    let id = member.info.id.0;
    if raft.voters.contains(&id) {
        member.info.is_learner.then_some(EntryFlaw::HasVote)
    } else if raft.learners.contains(&id) {
        (!member.info.is_learner).then_some(EntryFlaw::HasNoVote)
    } else {
        Some(EntryFlaw::UnknownToRaft)
    }
}
