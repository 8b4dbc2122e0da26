//! What keeps members from being changed, whichever command asks. Pure.

use crate::cluster::{Alarm, ClusterView, MemberView, Standing};
use crate::model::NO_ADDITION_WITH_ONE_DOWN;

use super::Refusal;
use super::release_notes::fault_of;

/// Returns how the voting members stand.
///
/// # Errors
/// `alarm-raised`, `no-quorum`.
pub(super) fn demand_quorum(view: &ClusterView) -> Result<Standing, Refusal> {
    demand_no_alarm(view)?;
    let standing = view.standing();
    match standing.spare() {
        Some(_) => Ok(standing),
        None => Err(no_quorum(standing)),
    }
}

pub(super) fn no_quorum(standing: Standing) -> Refusal {
    let what = format!(
        "the cluster has no quorum: {} of {} voting members work, {} are needed",
        standing.healthy,
        standing.voters,
        standing.quorum().needed()
    );
    let fix = "start the missing members; if their data is lost: etcdha cluster recover";
    Refusal::new("no-quorum", what, fix)
}

/// Every member reports an alarm as its own error, so without this it would look like a lost quorum.
///
/// # Errors
/// `alarm-raised`.
pub(super) fn demand_no_alarm(view: &ClusterView) -> Result<(), Refusal> {
    let Some(Alarm { member, kind }) = view.alarms.first() else {
        return Ok(());
    };
    let listed = view.members.iter().find(|it| it.info.id == *member);
    let name = listed.map(|it| it.info.display_name());
    let fix = match (kind.as_str(), &name) {
        ("NOSPACE", _) => "compact, defragment, then `etcdctl alarm disarm`".to_owned(),
        (_, Some(name)) => format!(
            "its data is damaged: stop the etcd on {name}, run `etcdctl alarm disarm`, then etcdha member replace {name}"
        ),
        (_, None) => "if that member was replaced already: `etcdctl alarm disarm`; else etcd's log names the damaged one"
            .to_owned(),
    };
    let name = name.unwrap_or_else(|| member.to_string());
    let what = format!("member {name} has raised the alarm {kind}");
    Err(Refusal::new("alarm-raised", what, fix))
}

/// A member may join only beside voters that all work. `is_exempt` tells those that join or leave themselves.
///
/// # Errors
/// `learner-limit`, `member-unhealthy`.
pub(super) fn demand_room(
    view: &ClusterView,
    is_exempt: impl Fn(&MemberView) -> bool,
) -> Result<(), Refusal> {
    for member in view.members.iter().filter(|member| !is_exempt(member)) {
        let name = member.info.display_name();
        // A learner by hand that never started is not healthy either, but this says more.
        if member.info.is_learner {
            let what = format!("{name} is a learner already, and etcd allows one at a time");
            let fix = "finish or remove it first: etcdha member promote, or etcdha member remove";
            return Err(Refusal::new("learner-limit", what, fix));
        }
        if let Some(why) = member.complaint() {
            let rule = fault_of(view, NO_ADDITION_WITH_ONE_DOWN)
                .unwrap_or_else(|| "a member joins only while all others work".to_owned());
            let what = format!("{name} is not healthy: {why}\n{rule}");
            let fix = format!("repair it first, or remove it: etcdha member remove {name}");
            return Err(Refusal::new("member-unhealthy", what, fix));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::MemberId;
    use crate::ops::member_remove::tests::view;

    #[test]
    fn an_alarm_is_not_taken_for_a_lost_quorum() {
        let mut view = view(&[(1, false), (2, false), (3, false)]);
        assert_eq!(demand_quorum(&view).unwrap_err().id, "no-quorum");
        view.alarms.push(Alarm {
            member: MemberId(2),
            kind: "CORRUPT".into(),
        });
        let refusal = demand_quorum(&view).unwrap_err();
        assert_eq!(refusal.id, "alarm-raised");
        assert!(refusal.fix.ends_with("member replace m2"), "{refusal:?}");
    }

    #[test]
    fn only_a_release_that_refuses_an_addition_is_blamed_for_it() {
        let mut view = view(&[(1, true), (2, true), (3, false)]);
        let told = |view: &ClusterView| demand_room(view, |_| false).unwrap_err().what;
        assert!(told(&view).contains("etcd 3.5.16 accepts no new member"));
        for status in view.members.iter_mut().flat_map(|it| &mut it.status) {
            status.version = "3.5.30".into();
        }
        assert!(told(&view).ends_with("only while all others work"));
        demand_room(&view, |member| member.info.name == "m3").unwrap();
    }
}
