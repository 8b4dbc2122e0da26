//! Refuses changes that would rely on a member list which is disputed, or proven wrong.
//!
//! The fault tolerance is that of the least favourable list. A member's own list is disregarded only
//! for its own restart or removal, which is how a disagreement ends. etcd 3.6 crashes on the removal
//! of an entry that raft lacks, so that is refused.

use etcdha_inventory::Inventory;
use etcdha_inventory::matching::node_of_member;
use etcdha_model::etcd::{ClusterView, EntryFlaw, MemberView};
use etcdha_model::request::{Backup, Query, SnapshotRequest, WorkflowRequest};
use etcdha_model::{Fix, Refusal, RefusalId, advice, counted};

use super::known::require_cluster;
use super::releases::releases;

fn see_status() -> Fix {
    advice!(
        "end that first: {} names the cause and the command",
        Query::Status
    )
}

/// A restore writes a new member list.
fn restore_advice() -> Fix {
    advice!(
        "stop the clients, then: {}, then: {}",
        SnapshotRequest::Save("etcd.db".into()),
        WorkflowRequest::restore_over_running(Backup::in_file("etcd.db"))
    )
}

/// Describes how a member's idea of the cluster differs from the view.
pub(crate) fn describe_dissent(view: &ClusterView, member: &MemberView) -> String {
    let name = member.info.display_name();
    let Some(own) = &member.evidence.own_list else {
        return format!("{name} takes itself for a learner, although it has a vote");
    };
    let mut differences = Vec::new();
    for entry in own {
        let other = entry.display_name();
        match view.member(entry.id) {
            None => differences.push(format!("also lists {} ({other})", entry.id)),
            Some(listed) if listed.info.is_learner == entry.is_learner => {}
            Some(_) if entry.is_learner => differences.push(format!("calls {other} a learner")),
            Some(_) => differences.push(format!("calls {other} a voter")),
        }
    }
    let missing = view
        .members
        .iter()
        .filter(|listed| own.iter().all(|entry| entry.id != listed.info.id));
    differences.extend(missing.map(|listed| format!("lacks {}", listed.info.display_name())));
    let voters = own.iter().filter(|entry| !entry.is_learner).count();
    format!(
        "{name} has its own member list, with {}: it {}",
        counted(voters, "voter"),
        differences.join(", ")
    )
}

/// Describes what is wrong with an entry of the member list.
pub(crate) fn describe_flaw(member: &MemberView) -> Option<String> {
    let id = member.info.id;
    let name = member.info.display_name();
    Some(match member.evidence.flaw? {
        EntryFlaw::ReplacedBy(successor) => format!(
            "the entry {id} ({name}) has no process, because that host is member {successor} by now"
        ),
        EntryFlaw::UnknownToRaft => {
            format!("the entry {id} ({name}) has no process, and raft has removed it already")
        }
        EntryFlaw::HasNoVote => format!(
            "etcd lists {name} as a voter, but it has no vote, as after `etcdctl member update` of a learner"
        ),
        EntryFlaw::HasVote => format!("etcd lists {name} as a learner, but raft counts its vote"),
    })
}

/// Refuses a change of members while one of them, unless it `is_exempt`, has another list. Each
/// member checks a change against its own list, so they would not all apply it.
///
/// # Errors
/// `members-disagree`.
pub(crate) fn ensure_lists_agree(
    view: &ClusterView,
    is_exempt: impl Fn(&MemberView) -> bool,
) -> Result<(), Refusal> {
    match view
        .members
        .iter()
        .find(|member| member.disagrees() && !is_exempt(member))
    {
        Some(member) => Err(Refusal::new(
            RefusalId::MembersDisagree,
            describe_dissent(view, member),
            see_status(),
        )),
        None => Ok(()),
    }
}

/// Returns the refusal for an entry that is proven wrong.
pub(crate) fn flaw_refusal(member: &MemberView) -> Option<Refusal> {
    Some(Refusal::new(
        RefusalId::MembersDisagree,
        describe_flaw(member)?,
        see_status(),
    ))
}

/// Refuses to remove an entry from etcd 3.6 that may exist only in the databases.
///
/// That release also deletes the entry from its v2 store, and panics if it is not there
/// (`RemoveMember` in etcd's `server/etcdserver/api/membership/cluster.go`, v3.6.14). All members
/// apply the removal, and do so again at each start.
///
/// # Errors
/// `members-disagree`.
pub(crate) fn ensure_removal_is_survived(
    inventory: &Inventory,
    entry: &MemberView,
) -> Result<(), Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    let id = entry.info.id;
    let is_stranger = entry.status.is_err() && node_of_member(spec, entry).is_none();
    let may_be_only_stored = match inventory.is_in_raft(id) {
        Some(is_in_raft) => !is_in_raft,
        None => entry.is_leftover() || (is_stranger && inventory.has_members_from_3_4()),
    };
    if !may_be_only_stored
        || releases(view)
            .iter()
            .all(|release| release.minor() != (3, 6))
    {
        return Ok(());
    }
    Err(Refusal::new(
        RefusalId::MembersDisagree,
        format!(
            "the entry {id} may exist only in the databases, and etcd 3.6 crashes on all members when such an entry is removed"
        ),
        restore_advice(),
    ))
}

/// Refuses a removal after which another member, or raft, would count too few working voters.
///
/// # Errors
/// `members-disagree`.
pub(crate) fn ensure_all_lists_can_spare(
    view: &ClusterView,
    leaving: &MemberView,
) -> Result<(), Refusal> {
    // Removing a member that disagrees is how a disagreement ends.
    if !leaving.disagrees() {
        ensure_lists_agree(view, |_| false)?;
    }
    let id = leaving.info.id;
    for mut voters in view.all_voters().into_iter().skip(1) {
        voters.ids.remove(&id);
        let after = voters.status(|other| view.member(other).is_some_and(MemberView::is_healthy));
        if voters.according_to != Some(id)
            && after.fault_tolerance().is_none()
            && !leaving.is_leftover()
        {
            let holder = voters.according_to.and_then(|holder| view.member(holder));
            let what = format!(
                "without {}, {} would count only {} of {} voters as working",
                leaving.info.display_name(),
                holder.map_or("raft".to_owned(), |holder| holder.info.display_name()),
                after.healthy,
                after.voters
            );
            return Err(Refusal::new(RefusalId::MembersDisagree, what, see_status()));
        }
    }
    Ok(())
}
