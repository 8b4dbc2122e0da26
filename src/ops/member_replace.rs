//! `member replace`: whether the old member leaves before or after the new one joins. Pure.
//!
//! Invariant: the cluster never tolerates fewer failures than when the command began.

use crate::cluster::{ClusterView, MemberView, Quorum};
use crate::model::{ClusterSpec, MemberSpec, NodeName};

use super::Refusal;
use super::departures::Departures;
use super::member_health::{demand_quorum, demand_room};

/// The refusals that neither `member add` nor `member remove` has; `docs/refusals.md` explains each.
pub const REFUSALS: [&str; 2] = ["member-lives", "already-member"];

/// The plans of a replacement. A member that leaves is named as `member remove` takes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// The old member has left already.
    Join,
    /// It has left, and its host still has what it ran with.
    CleanThenJoin,
    /// It works, and its vote counts until the new one has one.
    JoinThenRemove(String),
    /// It does not work.
    RemoveThenJoin(String),
}

/// Decides how `new` takes the place of `old`, which may be the same node.
///
/// # Errors
/// One of [`REFUSALS`], or what the cluster would refuse the addition for once the old member is gone.
pub fn order(
    spec: &ClusterSpec,
    view: &ClusterView,
    (old, new): (&MemberSpec, &MemberSpec),
    earlier: &Departures,
) -> Result<Order, Refusal> {
    let standing = demand_quorum(view)?;
    let at = |node: &MemberSpec| {
        let url = spec.peer_url(node);
        let mut members = view.members.iter();
        members.find(|member| member.info.peer_urls.contains(&url))
    };
    // The cluster file may have given its name to another host: then only its id tells it.
    let namesake = || {
        let mut members = view.members.iter();
        let former = members.find(|member| member.info.name == old.etcd_name())?;
        Some((former, former.info.id.to_string()))
    };
    let listed = at(old).map(|member| (member, old.name.to_string()));
    let Some((leaving, who)) = listed.or_else(namesake) else {
        return Ok(match earlier.uncleaned.contains(&old.name) {
            true => Order::CleanThenJoin,
            false => Order::Join,
        });
    };
    let joining = at(new);
    let is_joining = |member: &MemberView| joining.is_some_and(|it| it.info.id == member.info.id);
    if leaving.info.is_learner && is_joining(leaving) {
        return Ok(Order::Join);
    }
    if leaving.info.is_learner || !leaving.is_healthy() {
        demand_room(view, |it| it.info.id == leaving.info.id || is_joining(it))?;
        return Ok(Order::RemoveThenJoin(who));
    }
    if old.name == new.name {
        return match earlier.replaced.as_ref() == Some(&old.name) {
            true => Ok(Order::Join),
            false => Err(lives(&old.name)),
        };
    }
    let votes = joining.is_some_and(|member| !member.info.is_learner);
    let left = Quorum {
        voters: standing.voters - 1,
    };
    let is_weaker = left.tolerates() < standing.quorum().tolerates();
    match votes && is_weaker && !earlier.superseded.contains(&old.name) {
        true => Err(already_member(&old.name, &new.name)),
        false => Ok(Order::JoinThenRemove(who)),
    }
}

fn lives(name: &NodeName) -> Refusal {
    let what = format!("{name} is healthy, and no other host was named to take its place");
    let fix = format!(
        "name one with --with NAME; to rebuild its data anyway: etcdha member remove {name}, then \
         etcdha member add {name}"
    );
    Refusal::new("member-lives", what, fix)
}

fn already_member(old: &NodeName, new: &NodeName) -> Refusal {
    let what = format!(
        "{new} is a voting member already: without {old}, the cluster would tolerate fewer failures"
    );
    let fix = format!(
        "name a host that is not a member; to do without {old}: etcdha member remove {old}"
    );
    Refusal::new("already-member", what, fix)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::member_remove::tests::{spec_of, view};

    /// Each letter is a voter that is up or down.
    fn ordered(voters: &str, old: &str, new: &str, earlier: &Departures) -> String {
        let members: Vec<_> = (1..).zip(voters.chars().map(|it| it == 'u')).collect();
        let spec = spec_of(7);
        let node = |name: &str| spec.member(&name.parse().unwrap()).unwrap();
        match order(&spec, &view(&members), (node(old), node(new)), earlier) {
            Ok(order) => format!("{order:?}").replace('"', ""),
            Err(refusal) => refusal.id.to_owned(),
        }
    }

    #[test]
    fn the_dead_leave_first_and_the_living_last() {
        for (voters, old, new, expected) in [
            ("udu", "m2", "m2", "RemoveThenJoin(m2)"),
            ("udu", "m2", "m4", "RemoveThenJoin(m2)"),
            ("uuu", "m2", "m4", "JoinThenRemove(m2)"),
            ("uuu", "m2", "m2", "member-lives"),
            ("uu", "m3", "m3", "Join"),
            ("udd", "m2", "m2", "no-quorum"),
            // Nobody could join afterwards.
            ("uuudd", "m4", "m4", "member-unhealthy"),
            // A slip of one digit, and the same after `member add m6`.
            ("uuuuu", "m2", "m5", "already-member"),
            ("uuuuuu", "m2", "m6", "JoinThenRemove(m2)"),
        ] {
            let found = ordered(voters, old, new, &Departures::default());
            assert_eq!(found, expected, "{voters}: {old} by {new}");
        }
    }

    #[test]
    fn a_run_goes_on_where_an_earlier_one_ended() {
        let name = |text: &str| text.parse::<NodeName>().unwrap();
        let earlier = Departures {
            uncleaned: vec![name("m4")],
            replaced: Some(name("m3")),
            superseded: vec![name("m2")],
            ..Departures::default()
        };
        assert_eq!(ordered("uuu", "m4", "m4", &earlier), "CleanThenJoin");
        assert_eq!(ordered("uuu", "m3", "m3", &earlier), "Join");
        assert_eq!(ordered("uuuuu", "m2", "m5", &earlier), "JoinThenRemove(m2)");
    }
}
