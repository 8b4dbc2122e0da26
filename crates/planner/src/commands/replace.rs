//! Decides for `member replace` whether the old member leaves before or after the new one joins.
//!
//! Invariant: the cluster never tolerates fewer failures than when the command began.

use etcdha_inventory::matching::MatchBy;
use etcdha_inventory::{Inventory, PendingRemovals};
use etcdha_model::etcd::{ClusterView, EntryFlaw, MemberView, Quorum};
use etcdha_model::{ClusterSpec, EtcdVersion, MemberSpec, NodeName, Refusal, RefusalId, advice};

use super::add::check_can_join;
use crate::Request;
use crate::damage::files::{Remedy, damaged_files};
use crate::guards::health::{ensure_can_add_member, require_quorum};
use crate::guards::known::require_cluster;
use crate::request::{AddRequest, RemoveRequest};

/// The command's name in plans and receipts.
pub const COMMAND: &str = "member replace";

/// Returns the additions and removals by which `new` takes the place of `old`, which may be the same
/// node. `add` and `remove` supply their options.
///
/// # Errors
/// The replacement is not needed, or the new member could not join.
pub fn phases(
    inventory: &Inventory,
    (old, new): (&NodeName, &NodeName),
    add: &AddRequest,
    remove: &RemoveRequest,
) -> Result<Vec<Request>, Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    let node = |name: &NodeName| {
        spec.member(name).ok_or_else(|| {
            let what = format!("{name} is not in the cluster file");
            Refusal::new(
                RefusalId::UnknownMember,
                what,
                "add it under members: with its name and address",
            )
        })
    };
    let earlier = inventory
        .runs
        .known()
        .map(|runs| runs.removals.clone())
        .unwrap_or_default();
    let mut add = AddRequest {
        names: vec![new.clone()],
        // The cluster had as many members before.
        allow_two: true,
        ..add.clone()
    };
    add.existing.replaced = Some(old.clone());
    let add = Request::Add(add);
    let installed = inventory.releases_of(new).installed;
    let removal = |who: String| RemoveRequest {
        who,
        rejoins: old == new,
        ..remove.clone()
    };
    let strategy = if old == new && works_on_lost_data(inventory, old) {
        check_can_join(spec, node(new)?, installed, view)?;
        ensure_can_add_member(view, |_| false)?;
        ReplaceStrategy::RemoveThenJoin(old.to_string())
    } else {
        choose_strategy(spec, view, (node(old)?, node(new)?), installed, &earlier)?
    };
    tracing::info!(%old, %new, ?strategy, "chose the order; only a healthy voter stays until its successor votes");
    Ok(match strategy {
        ReplaceStrategy::Join => vec![add],
        ReplaceStrategy::CleanThenJoin => vec![Request::Clean(removal(old.to_string())), add],
        ReplaceStrategy::JoinThenRemove(who) => vec![add, Request::Remove(removal(who))],
        ReplaceStrategy::RemoveThenJoin(who) => vec![Request::Remove(removal(who)), add],
    })
}

/// Returns true for a member that serves from files which are gone, and so would not start again.
fn works_on_lost_data(inventory: &Inventory, name: &NodeName) -> bool {
    damaged_files(inventory)
        .iter()
        .any(|it| it.node.name() == name && it.remedy == Remedy::ReplaceMember { is_healthy: true })
}

/// The order of phases in a replacement. The string names the old member for `member remove`.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ReplaceStrategy {
    /// The old member has left already.
    Join,
    /// The old member has left, but its host still has its files.
    CleanThenJoin,
    /// The old member is healthy, and keeps its vote until the new one has one.
    JoinThenRemove(String),
    /// The old member is unhealthy, is a learner, or has its own member list.
    RemoveThenJoin(String),
}

/// Decides how `new` takes the place of `old`, which may be the same node. `installed` is the release
/// that the files of `new` start, if it has any.
///
/// # Errors
/// `member-lives`, `already-member`, or a refusal that the addition would get once the old member
/// is gone.
fn choose_strategy(
    spec: &ClusterSpec,
    view: &ClusterView,
    (old, new): (&MemberSpec, &MemberSpec),
    installed: Option<EtcdVersion>,
    earlier: &PendingRemovals,
) -> Result<ReplaceStrategy, Refusal> {
    let quorum_status = require_quorum(view)?;
    check_can_join(spec, new, installed, view)?;
    let at = |node: &MemberSpec| MatchBy::PeerUrl.find(spec, node, &view.members);
    // If the cluster file has given its name to another host, only its ID identifies it.
    let namesake = || {
        let mut members = view.members.iter();
        let former =
            members.find(|member| member.info.name == old.etcd_name() && !member.is_leftover())?;
        Some((former, former.info.id.to_string()))
    };
    let listed = at(old).map(|member| (member, old.name.to_string()));
    let Some((leaving, who)) = listed.or_else(namesake) else {
        return Ok(if earlier.uncleaned.contains(&old.name) {
            ReplaceStrategy::CleanThenJoin
        } else {
            ReplaceStrategy::Join
        });
    };
    let joining = at(new);
    let is_joining = |member: &MemberView| joining.is_some_and(|new| new.info.id == member.info.id);
    let has_no_vote = leaving.evidence.flaw == Some(EntryFlaw::HasNoVote);
    if leaving.info.is_learner && is_joining(leaving) && !has_no_vote {
        return Ok(ReplaceStrategy::Join);
    }
    let votes = joining.is_some_and(|member| !member.info.is_learner);
    let was_added_for_it = earlier.superseded.contains(&old.name);
    if leaving.info.is_learner || !leaving.is_healthy() || leaving.disagrees() {
        if votes && !is_joining(leaving) && !was_added_for_it {
            return Err(already_member(&old.name, &new.name));
        }
        ensure_can_add_member(view, |member| {
            member.info.id == leaving.info.id || is_joining(member)
        })?;
        return Ok(ReplaceStrategy::RemoveThenJoin(who));
    }
    if old.name == new.name {
        return if earlier.replaced.as_ref() == Some(&old.name) {
            Ok(ReplaceStrategy::Join)
        } else {
            Err(still_healthy(&old.name))
        };
    }

    let left = Quorum {
        voters: quorum_status.voters - 1,
    };
    let is_weaker = left.tolerates() < quorum_status.quorum().tolerates();
    if votes && is_weaker && !was_added_for_it {
        Err(already_member(&old.name, &new.name))
    } else {
        Ok(ReplaceStrategy::JoinThenRemove(who))
    }
}

fn still_healthy(name: &NodeName) -> Refusal {
    let what = format!("{name} is healthy, and no other host was named to take its place");
    let fix = advice!(
        "name one with --with NAME; to rebuild its data anyway: {}, then {}",
        Request::remove(&name),
        Request::add(vec![name.clone()])
    );
    Refusal::new(RefusalId::MemberLives, what, fix)
}

fn already_member(old: &NodeName, new: &NodeName) -> Refusal {
    let what = format!(
        "{new} is a voting member already: without {old}, the cluster would tolerate fewer failures"
    );
    let fix = advice!(
        "name a host that is not a member; to do without {old}: {}",
        Request::remove(old)
    );
    Refusal::new(RefusalId::AlreadyMember, what, fix)
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcdha_examples::{spec_of, view};

    /// Each letter is a voter that is up or down.
    fn strategy_for(voters: &str, old: &str, new: &str, earlier: &PendingRemovals) -> String {
        let members: Vec<_> = (1..)
            .zip(voters.chars().map(|state| state == 'u'))
            .collect();
        let spec = spec_of(7);
        let node = |name: &str| spec.member(&name.parse().unwrap()).unwrap();
        match choose_strategy(
            &spec,
            &view(&members),
            (node(old), node(new)),
            None,
            earlier,
        ) {
            Ok(strategy) => format!("{strategy:?}").replace('"', ""),
            Err(refusal) => refusal.id.to_string(),
        }
    }

    #[test]
    fn unhealthy_members_leave_first_and_healthy_ones_last() {
        for (voters, old, new, expected) in [
            ("udu", "m2", "m2", "RemoveThenJoin(m2)"),
            ("udu", "m2", "m4", "RemoveThenJoin(m2)"),
            ("uuu", "m2", "m4", "JoinThenRemove(m2)"),
            ("uuu", "m2", "m2", "member-lives"),
            ("uu", "m3", "m3", "Join"),
            ("udd", "m2", "m2", "no-quorum"),
            // Nobody could join afterwards.
            ("uuudd", "m4", "m4", "member-unhealthy"),
            // A typo in one digit, and the same request after `member add m6`.
            ("uuuuu", "m2", "m5", "already-member"),
            ("udu", "m2", "m3", "already-member"),
            ("uuuuuu", "m2", "m6", "JoinThenRemove(m2)"),
        ] {
            let found = strategy_for(voters, old, new, &PendingRemovals::default());
            assert_eq!(found, expected, "{voters}: {old} by {new}");
        }
    }

    #[test]
    fn a_run_goes_on_where_an_earlier_one_ended() {
        let name = |text: &str| text.parse::<NodeName>().unwrap();
        let earlier = PendingRemovals {
            uncleaned: vec![name("m4")],
            replaced: Some(name("m3")),
            superseded: vec![name("m2")],
            ..PendingRemovals::default()
        };
        assert_eq!(strategy_for("uuu", "m4", "m4", &earlier), "CleanThenJoin");
        assert_eq!(strategy_for("uuu", "m3", "m3", &earlier), "Join");
        assert_eq!(
            strategy_for("uuuuu", "m2", "m5", &earlier),
            "JoinThenRemove(m2)"
        );
    }

    #[test]
    fn nobody_is_removed_for_a_successor_that_could_not_join() {
        let refusal_for = |declared: &str, running: &str, flag: &str| {
            let mut spec = spec_of(3);
            spec.etcd = etcdha_model::EtcdSpec::for_version(declared.parse().unwrap());
            let name = flag.to_owned();
            let value = "1h".to_owned();
            spec.etcd
                .extra_args
                .push(etcdha_model::ExtraArg { name, value });
            let mut view = view(&[(1, true), (2, false), (3, true)]);
            for status in view
                .members
                .iter_mut()
                .flat_map(|member| &mut member.status)
            {
                status.version = running.into();
            }
            let m2 = &spec.members[1];
            let found = choose_strategy(&spec, &view, (m2, m2), None, &PendingRemovals::default());
            found.err().map(|refusal| refusal.id.as_str())
        };
        let any = "auto-compaction-retention";
        let old = "experimental-corrupt-check-time";
        for (declared, running, flag, expected) in [
            ("3.7.1", "3.7.1", any, None),
            ("3.6.14", "3.7.1", any, Some("version-mismatch")),
            ("3.5.30", "3.6.14", any, Some("version-mismatch")),
            ("3.8.0", "3.8.0", any, Some("version-mismatch")),
            ("3.6.14", "3.5.16", any, Some("promotions-forgotten")),
            ("3.7.1", "3.7.1", old, Some("manifest-impossible")),
        ] {
            assert_eq!(
                refusal_for(declared, running, flag),
                expected,
                "{declared} to {running}"
            );
        }
    }
}
