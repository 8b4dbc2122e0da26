//! Decides which snapshots to remove. Pure, except for the callback that verifies a file.

use std::collections::{BTreeMap, BTreeSet};

use etcdha_formats::snapshot::history::{Placement, Relation};
use etcdha_formats::snapshot::segments::{
    ListedTimeline, Moment, Period, SegmentName, periods, retain_by_period,
};
use etcdha_formats::snapshot::{Reason, Retention};
use etcdha_model::{RefusalId, SnapshotLocation, counted};
use etcdha_steps::{Action, Plan, RemoveSegments, RemoveSnapshot, RemoveUpload, Step, Target};
use jiff::{SignedDuration, Timestamp};

use super::histories::placements;
use super::list::{SnapshotListing, State, StoredSnapshot};
use super::named::is_of_follower;
use super::segments::bases;
use etcdha_model::Refusal;

/// The parameters of `snapshot prune`.
#[derive(Clone, Debug)]
pub struct PruneRequest {
    /// The directory, or the prefix of a store.
    pub directory: SnapshotLocation,
    /// The retention rules.
    pub retention: Retention,
    /// The snapshots that this run has just saved. They are kept regardless of rules and clocks.
    pub saved: Vec<SnapshotLocation>,
    /// Whether to remove the backups of data that the cluster has lost to an empty start.
    pub removes_lost_data: bool,
    /// The age at which an unfinished upload counts as abandoned.
    pub upload_age: SignedDuration,
    /// The current time.
    pub now: Timestamp,
}

/// A snapshot and the decision about it.
#[derive(Clone, Debug)]
pub struct PruneDecision {
    /// The snapshot.
    pub stored: StoredSnapshot,
    /// Why it is kept; if empty, it is removed.
    pub reasons: Vec<Reason>,
    /// False for one that etcdha did not save, or that is damaged: it is left alone.
    pub is_ours: bool,
    placement: Option<Placement>,
}

impl PruneDecision {
    /// Returns how it relates to the newest snapshot.
    pub fn relation(&self) -> Relation {
        self.placement.map_or(Relation::Unknown, |it| it.relation)
    }

    fn history(&self) -> Option<usize> {
        self.placement.map(|it| it.history)
    }
}

/// The result of planning a prune.
#[derive(Clone, Debug)]
pub struct Pruning {
    /// Every snapshot, oldest first.
    pub decisions: Vec<PruneDecision>,
    /// The plan that removes those that are not kept.
    pub plan: Plan,
}

/// Decides what to remove. `is_good` verifies a file, and is called as rarely as possible.
///
/// # Errors
/// No retention rule was given, so everything would be removed.
pub async fn plan(
    request: &PruneRequest,
    found: SnapshotListing,
    is_good: impl AsyncFnMut(&StoredSnapshot) -> bool,
) -> Result<Pruning, Refusal> {
    if request.retention.is_empty() {
        return Err(Refusal::new(
            RefusalId::NothingToKeep,
            "no rule says what to keep, so every snapshot would be removed",
            "say how many to keep: --keep-last 7 --keep-daily 14 --keep-weekly 8",
        ));
    }
    let mut decisions = apply_retention(request, found.snapshots, is_good).await;
    let segments = prune_segments(request, &mut decisions, &found.timelines);
    let to_remove: Vec<_> = decisions
        .iter()
        .filter(|one| one.is_ours && one.reasons.is_empty())
        .collect();
    let headline = format!(
        "remove {} of {} in {}",
        to_remove.len(),
        counted(decisions.len(), "snapshot"),
        request.directory
    );
    let to_remove = to_remove
        .iter()
        .map(|one| (one.stored.location.clone(), one.stored.taken_at));
    let removals = found.orphans.into_iter().chain(to_remove);
    let removals = removals.map(|(path, taken_at)| {
        // A store makes each request wait. On a disk, many syncs at once would slow etcd down.
        let overlaps = matches!(path, SnapshotLocation::Object(_));
        let removal = Action::RemoveSnapshot(RemoveSnapshot { path, taken_at });
        let step = Step::new(Target::Operator, removal);
        if overlaps { step.unordered() } else { step }
    });
    let abandoned = found.uploads.into_iter();
    let abandoned =
        abandoned.filter(|upload| request.now.duration_since(upload.begun) >= request.upload_age);
    let sweeps = abandoned.map(|upload| {
        Action::RemoveUpload(RemoveUpload {
            path: upload.location,
            id: upload.id,
            begun: upload.begun,
        })
    });
    let others = segments.into_iter().chain(sweeps);
    let steps = removals.chain(others.map(|action| Step::new(Target::Operator, action)));
    let plan = Plan {
        command: "snapshot prune".to_owned(),
        headline,
        steps: steps.collect(),
        checked: Vec::new(),
        notes: notes(&decisions),
        ..Plan::default()
    };
    Ok(Pruning { decisions, plan })
}

/// Applies the rules to each history separately. So neither another cluster nor one that has started
/// empty displaces a snapshot, and those from before a restore give way to the later ones.
async fn apply_retention(
    request: &PruneRequest,
    found: Vec<StoredSnapshot>,
    mut is_good: impl AsyncFnMut(&StoredSnapshot) -> bool,
) -> Vec<PruneDecision> {
    let placements = placements(&found, request.now);
    let mut decisions: Vec<PruneDecision> = found
        .into_iter()
        .zip(placements)
        .map(|(stored, placement)| PruneDecision {
            is_ours: stored.record.is_some() && !matches!(stored.state, State::Damaged(_)),
            stored,
            reasons: Vec::new(),
            placement,
        })
        .collect();
    let mut histories: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (index, one) in decisions.iter_mut().enumerate() {
        let is_given_up = request.removes_lost_data && one.relation() == Relation::BeforeEmptyStart;
        if !one.is_ours || is_given_up {
            continue;
        }
        match one.history() {
            Some(history) => histories.entry(history).or_default().push(index),
            None => one.reasons.push(Reason::InFuture),
        }
    }
    for indices in histories.into_values() {
        let times: Vec<Timestamp> = indices
            .iter()
            .map(|at| decisions[*at].stored.taken_at)
            .collect();
        let snapshots = indices.iter().map(|at| &decisions[*at].stored);
        let retention = Retention {
            last: count_with_followers(request.retention.last, snapshots),
            ..request.retention
        };
        for (index, reasons) in indices.iter().zip(retention.evaluate(&times)) {
            let one = &mut decisions[*index];
            one.reasons = reasons;
            if one.reasons.is_empty() {
                one.reasons.extend(reason_beyond_rules(request, one));
            }
        }
        let is_removed = |index: &usize| decisions[*index].reasons.is_empty();
        // If nothing is removed, nothing needs to be verified.
        if indices.iter().any(is_removed) {
            keep_newest_valid(&mut decisions, &indices, &mut is_good).await;
            // A schedule whose files have become incomplete must not prune the last full backup.
            let is_complete = |index: &usize| {
                let record = decisions[*index].stored.record.as_ref();
                let files = record.and_then(|record| record.files.as_ref());
                files.is_some_and(|files| files.missing.is_empty())
            };
            if !indices.last().is_some_and(is_complete) {
                let complete: Vec<_> = indices.iter().copied().filter(is_complete).collect();
                keep_newest_valid(&mut decisions, &complete, &mut is_good).await;
            }
        }
    }
    decisions
}

fn reason_beyond_rules(request: &PruneRequest, one: &PruneDecision) -> Option<Reason> {
    let placement = one.placement?;
    if request.saved.contains(&one.stored.location) {
        Some(Reason::JustSaved)
    } else if placement.shows_empty_start && !request.removes_lost_data {
        Some(Reason::AfterEmptyStart)
    } else {
        placement
            .is_last_of_its_members
            .then_some(Reason::LastOfItsMembers)
    }
}

/// Returns how many of these snapshots, which are in ascending order, `--keep-last` keeps.
///
/// A follower saves one for each change of a setting. If those counted, a few changes would shorten
/// the time that can be restored. So they are kept in addition, unless there are no others.
fn count_with_followers<'a>(
    last: usize,
    snapshots: impl DoubleEndedIterator<Item = &'a StoredSnapshot>,
) -> usize {
    let newest_first = snapshots.rev().zip(1..);
    let others = newest_first.filter(|(stored, _)| !is_of_follower(&stored.location.name()));
    let counts: Vec<usize> = others.map(|(_, count)| count).collect();
    if last == 0 || counts.is_empty() {
        return last;
    }
    counts.get(last - 1).copied().unwrap_or(usize::MAX)
}

/// Keeps the snapshots that the remaining periods begin with, and removes the segments before them.
fn prune_segments(
    request: &PruneRequest,
    decisions: &mut [PruneDecision],
    timelines: &[ListedTimeline],
) -> Vec<Action> {
    let bases = bases(decisions.iter().map(|one| &one.stored), request.now);
    let periods = periods(bases, timelines);
    let retained = retain_by_period(&periods, |period| horizon(request, decisions, period));
    for index in retained.bases {
        if decisions[index].reasons.is_empty() {
            decisions[index].reasons.push(Reason::Continued);
        }
    }
    let removals = retained.obsolete.into_iter().map(|(name, up_to)| {
        let timeline = timelines.iter().filter(|timeline| timeline.name == *name);
        let names = timeline.flat_map(|it| &it.segments).map(|it| it.name);
        let names: Vec<_> = names.filter(|name| name.last <= up_to).collect();
        let hours: BTreeSet<_> = names.iter().map(SegmentName::hour).collect();
        Action::RemoveSegments(RemoveSegments {
            path: request.directory.join(&name.path()),
            hours: hours.into_iter().collect(),
            up_to,
            count: names.len(),
        })
    });
    removals.collect()
}

/// Returns from when on every moment of a period's history is kept: from the oldest snapshot that is
/// kept for being recent, or else from the newest one. Those of earlier hours and days are single
/// moments.
fn horizon(
    request: &PruneRequest,
    decisions: &[PruneDecision],
    period: &Period<'_>,
) -> Option<Moment> {
    let has_its_id = |one: &&PruneDecision| {
        let base = one.stored.as_base(request.now);
        base.is_some_and(|(cluster, _)| cluster == period.cluster)
    };
    let member = match period.bases.first() {
        Some(base) => &decisions[base.index],
        None => decisions.iter().find(has_its_id)?,
    };
    let is_given_up = request.removes_lost_data && member.relation() == Relation::BeforeEmptyStart;
    if is_given_up && !period.bases.is_empty() {
        return Some(Moment {
            revision: i64::MAX,
            time: Timestamp::MAX,
        });
    }
    let kept = decisions.iter().filter(|one| !one.reasons.is_empty());
    let kept = kept.filter_map(|one| {
        let (_, moment) = one.stored.as_base(request.now)?;
        let recent = [Reason::Last, Reason::LastGood, Reason::JustSaved];
        let is_recent = one.reasons.iter().any(|reason| recent.contains(reason));
        (one.history() == member.history()).then_some((moment, is_recent))
    });
    let kept: Vec<_> = kept.collect();
    let oldest_recent = kept.iter().find(|(_, is_recent)| *is_recent);
    oldest_recent.or(kept.last()).map(|(moment, _)| *moment)
}

/// Keeps the newest valid snapshot, regardless of the rules.
async fn keep_newest_valid(
    decisions: &mut [PruneDecision],
    indices: &[usize],
    is_good: &mut impl AsyncFnMut(&StoredSnapshot) -> bool,
) {
    for index in indices.iter().rev() {
        if is_good(&decisions[*index].stored).await {
            if decisions[*index].reasons.is_empty() {
                decisions[*index].reasons.push(Reason::LastGood);
            }
            return;
        }
    }
}

fn notes(decisions: &[PruneDecision]) -> Vec<String> {
    let mut notes = Vec::new();
    for one in decisions.iter().filter(|one| !one.is_ours) {
        let path = &one.stored.location;
        notes.push(format!("{path} is left alone: {}", one.stored.state));
    }
    for one in decisions {
        if one.reasons.contains(&Reason::InFuture) {
            let path = &one.stored.location;
            notes.push(format!(
                "{path} is kept and counts for no rule: it is dated in the future"
            ));
        }
        if one.reasons.contains(&Reason::LastGood) {
            let path = &one.stored.location;
            notes.push(format!(
                "{path} is kept: none of the newer ones is good and complete"
            ));
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use etcdha_formats::snapshot::example_record as record;

    use super::*;
    use crate::store::StoredUpload;

    fn block_on<T>(work: impl Future<Output = T>) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(work)
    }

    fn stored(day: i8, cluster: &str) -> StoredSnapshot {
        let taken_at: Timestamp = format!("2026-02-{day:02}T00:00:00Z").parse().unwrap();
        let mut record = record();
        record.taken_at = taken_at;
        cluster.clone_into(&mut record.cluster.id);
        StoredSnapshot {
            location: SnapshotLocation::Path(format!("/backups/{cluster}-{day:02}.db").into()),
            size: record.stored_bytes(),
            taken_at,
            record: Some(record),
            state: State::Proven,
        }
    }

    fn request() -> PruneRequest {
        PruneRequest {
            directory: SnapshotLocation::Path("/backups".into()),
            retention: Retention::default(),
            saved: Vec::new(),
            removes_lost_data: false,
            upload_age: SignedDuration::from_hours(24),
            now: "2026-03-01T00:00:00Z".parse().unwrap(),
        }
    }

    #[test]
    fn an_old_upload_is_removed() {
        let upload = |begun: &str| StoredUpload {
            location: SnapshotLocation::parse("s3://etcd/x.db".as_ref()).unwrap(),
            id: begun.to_owned(),
            begun: begun.parse().unwrap(),
        };
        let found = SnapshotListing {
            uploads: vec![
                upload("2026-02-28T00:00:00Z"),
                upload("2026-02-28T00:00:01Z"),
            ],
            ..SnapshotListing::default()
        };
        let request = PruneRequest {
            retention: Retention {
                last: 1,
                ..Retention::default()
            },
            ..request()
        };
        let pruning = block_on(plan(&request, found, async |_: &StoredSnapshot| true)).unwrap();
        let steps: Vec<_> = pruning.plan.steps.iter().collect();
        assert_eq!(steps.len(), 1);
        assert_eq!(
            steps[0].action.to_string(),
            "remove the unfinished upload to s3://etcd/x.db of 2026-02-28T00:00:00Z"
        );
    }

    fn removed(
        found: Vec<StoredSnapshot>,
        last: usize,
        mut is_good: impl FnMut(&StoredSnapshot) -> bool,
    ) -> Vec<String> {
        let request = PruneRequest {
            retention: Retention {
                last,
                ..Retention::default()
            },
            ..request()
        };
        let found = SnapshotListing {
            snapshots: found,
            ..SnapshotListing::default()
        };
        let pruning = block_on(plan(&request, found, async |one: &StoredSnapshot| {
            is_good(one)
        }))
        .unwrap();
        let steps = pruning.plan.steps.iter();
        steps.map(|step| step.action.to_string()).collect()
    }

    #[test]
    fn each_cluster_has_its_own_count() {
        let found = vec![
            stored(1, "a"),
            stored(2, "a"),
            stored(3, "b"),
            stored(4, "a"),
        ];
        let removed = removed(found, 2, |_| true);
        assert_eq!(removed, ["remove snapshot /backups/a-01.db"]);
    }

    fn at_revision(day: i8, cluster: &str, revision: i64) -> StoredSnapshot {
        let mut stored = stored(day, cluster);
        stored.record.as_mut().unwrap().revision = revision;
        stored
    }

    #[test]
    fn the_last_snapshots_before_an_empty_start_stay_until_they_are_given_up() {
        let revisions = (1..).zip([700, 800, 900, 3, 500, 1000, 2000]);
        let found = Vec::from_iter(revisions.map(|(day, it)| at_revision(day, "a", it)));
        let gone = ["01", "05"].map(|day| format!("remove snapshot /backups/a-{day}.db"));
        assert_eq!(removed(found.clone(), 2, |_| true), gone);

        let mut request = request();
        (request.retention.last, request.removes_lost_data) = (2, true);
        let found = SnapshotListing {
            snapshots: found,
            ..SnapshotListing::default()
        };
        let pruning = block_on(plan(&request, found, async |_: &StoredSnapshot| true)).unwrap();
        assert_eq!(pruning.plan.steps.len(), 5);
    }

    #[test]
    fn the_snapshots_from_before_restores_age_out() {
        let restored = |day: i8| at_revision(day, &day.to_string(), i64::from(day) * 1_000_000_000);
        assert_eq!(
            removed([1, 2, 3, 4].map(restored).into(), 1, |_| true).len(),
            3
        );
    }

    #[test]
    fn the_snapshots_of_a_follower_do_not_use_up_the_count() {
        let name = |day: i8| format!("/backups/a-202602{day:02}T000000Z-follow2of3.db");
        let followed = |day| StoredSnapshot {
            location: SnapshotLocation::Path(name(day).into()),
            ..stored(day, "a")
        };
        let mut found = [1, 2, 3, 4, 5, 6].map(followed).to_vec();
        assert_eq!(removed(found.clone(), 2, |_| true).len(), 4);
        (found[1], found[3]) = (stored(2, "a"), stored(4, "a"));
        let gone = removed(found.clone(), 2, |_| true);
        assert_eq!(gone, [format!("remove snapshot {}", name(1))]);
        assert!(removed(found, 3, |_| true).is_empty());
    }

    #[test]
    fn the_newest_good_one_stays_whatever_the_rules_say() {
        let found = || vec![stored(1, "a"), stored(2, "a"), stored(3, "a")];
        let mut asked = 0;
        let gone = removed(found(), 1, |one| {
            asked += 1;
            one.location.name() == "a-02.db"
        });
        assert_eq!(gone, ["remove snapshot /backups/a-01.db"]);
        assert_eq!(asked, 2);
        let none_good = removed(found(), 1, |_| false);
        assert_eq!(none_good.len(), 2);
    }

    #[test]
    fn the_newest_one_with_all_files_stays() {
        let mut found = vec![stored(1, "a"), stored(2, "a"), stored(3, "a")];
        for one in &mut found[..2] {
            one.record.as_mut().unwrap().files = Some(Default::default());
        }
        let gone = removed(found, 1, |_| true);
        assert_eq!(gone, ["remove snapshot /backups/a-01.db"]);
    }

    #[test]
    fn what_is_not_ours_is_left_alone() {
        let mut foreign = stored(1, "a");
        foreign.record = None;
        foreign.state = State::Unrecorded;
        let mut damaged = stored(2, "a");
        damaged.state = State::Damaged("12 bytes".into());
        let found = vec![foreign, damaged, stored(3, "a"), stored(4, "a")];
        let removed = removed(found, 1, |_| true);
        assert_eq!(removed, ["remove snapshot /backups/a-03.db"]);
    }

    #[test]
    fn a_future_dated_snapshot_is_kept_and_displaces_none() {
        let mut ahead = stored(1, "a");
        ahead.taken_at = "2031-01-01T00:00:00Z".parse().unwrap();
        let found = vec![ahead, stored(2, "a"), stored(3, "a"), stored(4, "a")];
        // Keep two, so that the rule about the last valid snapshot can't mask a mistake.
        let removed = removed(found, 2, |_| true);
        assert_eq!(removed, ["remove snapshot /backups/a-02.db"]);
    }

    #[test]
    fn what_was_just_saved_stays_though_another_host_s_is_newer() {
        let found = || SnapshotListing {
            snapshots: vec![stored(1, "a"), stored(2, "a"), stored(3, "a")],
            ..SnapshotListing::default()
        };
        let request = PruneRequest {
            retention: Retention {
                last: 1,
                ..Retention::default()
            },
            saved: vec![stored(2, "a").location],
            ..request()
        };
        let pruning = block_on(plan(&request, found(), async |_: &StoredSnapshot| true)).unwrap();
        let steps: Vec<_> = pruning.plan.steps.iter().collect();
        assert_eq!(steps.len(), 1, "{steps:?}");
        assert_eq!(
            steps[0].action.to_string(),
            "remove snapshot /backups/a-01.db"
        );
        assert_eq!(pruning.decisions[1].reasons, [Reason::JustSaved]);
    }

    #[test]
    fn without_a_rule_nothing_is_removed() {
        let found = SnapshotListing {
            snapshots: vec![stored(1, "a")],
            ..SnapshotListing::default()
        };
        assert_eq!(
            block_on(plan(&request(), found, async |_: &StoredSnapshot| true))
                .unwrap_err()
                .id
                .as_str(),
            "nothing-to-keep"
        );
    }
}
