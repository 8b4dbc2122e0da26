//! What the next release can't take.

use std::collections::BTreeMap;

use etcdha_formats::datadir::schema::MemberJson;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{
    EtcdVersion, FaultScope, Fix, MemberId, NodeName, PROMOTION_REPAIR_RELEASE, Refusal, RefusalId,
    advice,
};

use crate::ReleaseRequest;
use crate::guards::releases::{end_downgrade_advice, pending_downgrade, releases};
use crate::request::{Query, Request, WorkflowRequest};

/// Checks that etcdha knows the target, and that it does not lose data.
pub(super) fn check_target(to: &EtcdVersion) -> Result<(), Refusal> {
    let refuse = |what: String, fix: &str| Err(Refusal::new(RefusalId::VersionMismatch, what, fix));
    if let Some(what) = to.too_new() {
        return refuse(what, "use an etcdha that manages it");
    }
    if let Some(fault) = to.faults().find(|fault| fault.scope == FaultScope::Data) {
        return refuse(
            format!("etcd {to} {}", fault.what),
            "choose a later patch release",
        );
    }
    Ok(())
}

/// Checks that the target is one step away from what each member runs, in the right direction.
pub(crate) fn check_releases(request: &ReleaseRequest, view: &ClusterView) -> Result<(), Refusal> {
    let to = &request.to;
    check_target(to)?;
    let refuse = |what: String, fix: Fix| Err(Refusal::new(RefusalId::VersionMismatch, what, fix));
    let is_other =
        |target: &&str| target.parse().ok().as_ref().map(EtcdVersion::minor) != Some(to.minor());
    if let Some(target) = pending_downgrade(view).filter(is_other) {
        return refuse(
            format!("a downgrade to etcd {target} is enabled"),
            end_downgrade_advice(),
        );
    }
    let running = releases(view);
    for release in &running {
        let (is_downgrade, next) = if release < to {
            (false, release.minor().1 + 1)
        } else {
            (true, release.minor().1 - 1)
        };
        if release.minor().1.abs_diff(to.minor().1) > 1 {
            let what = format!("etcd can't skip a minor release, as from {release} to {to}");
            return refuse(
                what,
                advice!(
                    "first: {}, with a late 3.{next}",
                    WorkflowRequest::ChooseRelease { is_downgrade }
                ),
            );
        }
    }
    // With members on both sides of the target, some go down.
    let goes_down = running.last().is_some_and(|newest| newest > to);
    match running.iter().rfind(|release| *release != to) {
        Some(release) if goes_down != request.is_downgrade => refuse(
            format!("members run etcd {release}"),
            ReleaseRequest::new(to, goes_down).into(),
        ),
        _ => Ok(()),
    }
}

/// From 3.6 on, etcd takes its members from the database. Earlier releases don't keep that list
/// right.
pub(super) fn check_stored(
    stored: &BTreeMap<NodeName, Option<Vec<MemberJson>>>,
    view: &ClusterView,
) -> Result<(), Refusal> {
    for (name, members) in stored {
        let Some(members) = members else {
            let what = format!("the database of {name} can't be read");
            return Err(Refusal::new(
                RefusalId::StoredMembersDiffer,
                what,
                advice!(
                    "run this again; {} shows where its data is expected",
                    Query::Status
                ),
            ));
        };
        let wrong = members
            .iter()
            .find_map(|stored| match view.member(MemberId(stored.id)) {
                None => Some((
                    RefusalId::StoredMembersDiffer,
                    format!("still lists the removed member {:x}", stored.id),
                )),
                Some(listed) if stored.is_learner && !listed.info.is_learner => Some((
                    RefusalId::PromotionsForgotten,
                    format!("still calls {} a learner", listed.info.display_name()),
                )),
                Some(_) => None,
            });
        let missing = view
            .members
            .iter()
            .find(|listed| members.iter().all(|stored| stored.id != listed.info.id.0));
        let missing = missing.map(|listed| {
            (
                RefusalId::StoredMembersDiffer,
                format!("lacks {}", listed.info.display_name()),
            )
        });
        if let Some((id, what)) = wrong.or(missing) {
            let (major, minor, patch) = PROMOTION_REPAIR_RELEASE;
            let fix = if releases(view)
                .iter()
                .all(|release| release.at_least(major, minor, patch))
            {
                advice!("a start of every member repairs that: {}", Request::RESTART)
            } else {
                advice!(
                    "first: {}, with {major}.{minor}.{patch} or a later 3.5",
                    WorkflowRequest::ChooseRelease {
                        is_downgrade: false
                    }
                )
            };
            return Err(Refusal::new(
                id,
                format!("the database of {name} {what}, and the next release believes it"),
                fix,
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcdha_examples::view;

    fn running(releases: [&str; 2]) -> ClusterView {
        let mut view = view(&[(1, true), (2, true)]);
        for (member, release) in view.members.iter_mut().zip(releases) {
            member.status.as_mut().unwrap().version = release.to_owned();
        }
        view
    }

    #[test]
    fn one_step_in_the_named_direction_is_allowed() {
        for (releases, to, is_downgrade, fix) in [
            (["3.4.23", "3.5.16"], "3.5.16", false, None),
            (["3.4.23", "3.5.16"], "3.4.23", true, None),
            (["3.5.9", "3.5.30"], "3.5.16", true, None),
            (["3.5.16"; 2], "3.5.16", true, None),
            (["3.4.23", "3.5.16"], "3.6.5", false, Some("a late 3.5")),
            (["3.7.1"; 2], "3.5.30", true, Some("a late 3.6")),
            (["3.4.23"; 2], "3.5.2", false, Some("later patch release")),
            (
                ["3.5.30"; 2],
                "3.5.16",
                false,
                Some("downgrade --to 3.5.16"),
            ),
            (["3.5.16"; 2], "3.5.30", true, Some("upgrade --to 3.5.30")),
            (["3.7.1"; 2], "3.8.0", false, Some("manages it")),
        ] {
            let request = ReleaseRequest {
                to: to.parse().unwrap(),
                is_downgrade,
                image: None,
                binary: None,
            };
            match (check_releases(&request, &running(releases)), fix) {
                (Ok(()), None) => {}
                (Err(refusal), Some(fix)) if refusal.fix.ends_with(fix) => {}
                found => panic!("{releases:?} to {to}: {found:?}"),
            }
        }
    }

    #[test]
    fn a_database_must_list_the_real_members() {
        let check = |text: &str| {
            let stored = [("m1".parse().unwrap(), serde_json::from_str(text).unwrap())];
            check_stored(&stored.into(), &running(["3.5.16"; 2]))
                .map_err(|refusal| refusal.id.as_str())
        };
        assert_eq!(check(r#"[{"id":1},{"id":2}]"#), Ok(()));
        assert_eq!(
            check(r#"[{"id":1},{"id":2,"isLearner":true}]"#),
            Err("promotions-forgotten")
        );
        for text in [r#"[{"id":1},{"id":2},{"id":3}]"#, r#"[{"id":1}]"#, "null"] {
            assert_eq!(check(text), Err("stored-members-differ"));
        }
    }
}
