//! Tests of periods, of the choice of a moment, and of what a pruning keeps.

use etcdha_model::RefusalId;
use jiff::Timestamp;
use proptest::prelude::*;

use super::*;

fn moment(revision: i64, second: i64) -> Moment {
    let time = Timestamp::from_second(second).unwrap();
    Moment { revision, time }
}

/// Snapshots of one cluster, by revision and time.
fn bases(moments: &[(i64, i64)]) -> Vec<Base> {
    let base = |(index, (revision, second)): (usize, &(i64, i64))| Base {
        index,
        cluster: "a".into(),
        moment: moment(*revision, *second),
    };
    moments.iter().enumerate().map(base).collect()
}

/// Segments of ten revisions each, which arrive at one a second.
fn timeline(origin: i64, begun: i64, count: i64) -> ListedTimeline {
    let segment = |number: i64| ListedSegment {
        name: SegmentName {
            after: origin + number * 10,
            last: origin + number * 10 + 10,
            until: moment(0, begun + number * 10 + 10).time,
            is_encrypted: false,
        },
        size: 1,
    };
    ListedTimeline {
        name: TimelineName {
            cluster: "a".into(),
            origin,
            begun: moment(0, begun).time,
        },
        segments: (0..count).map(segment).collect(),
    }
}

/// Returns the best snapshot and the revision that must be reached.
fn chosen(periods: &[Period<'_>], at: At) -> Result<(usize, i64), RefusalId> {
    let choice = choose(periods, at).map_err(|refusal| refusal.id)?;
    Ok((choice.bases()[0].index, choice.stop.revision))
}

fn time(second: i64) -> At {
    At::Time(moment(0, second).time)
}

#[test]
fn followers_that_overlap_make_one_period_whose_revisions_are_read_once() {
    let timelines = [timeline(100, 100, 5), timeline(103, 103, 9)];
    let found = periods(bases(&[(101, 101), (150, 150)]), &timelines);
    assert_eq!(found.len(), 1);
    assert_eq!(chosen(&found, At::Latest), Ok((1, 193)));
    assert_eq!(chosen(&found, At::Revision(149)), Ok((0, 149)));
    assert_eq!(chosen(&found, time(125)), Ok((0, 123)));
    assert_eq!(found[0].chain(101, |_, _| true).len(), 10);
    // The other follower's segments replace a damaged one, as far as it has any.
    for (damaged, reached) in [(123, 193), (173, 163)] {
        let chain = found[0].chain(101, |_, segment| segment.name.last != damaged);
        assert_eq!(chain.last().unwrap().1.name.last, reached);
    }
}

#[test]
fn a_gap_is_never_bridged_and_its_edges_are_named() {
    let timelines = [timeline(100, 100, 2), timeline(300, 300, 2)];
    let found = periods(bases(&[(100, 100), (200, 200), (302, 302)]), &timelines);
    let (after, until) = (moment(120, 120), moment(302, 302));
    assert_eq!(gaps(&found), [Gap { after, until }]);
    assert_eq!(chosen(&found, time(200)), Ok((1, 200)));
    for at in [At::Revision(301), time(250)] {
        let refusal = choose(&found, at).unwrap_err();
        assert_eq!(refusal.id, RefusalId::MomentNotRestorable);
        assert!(refusal.fix.ends_with("--at 200 or --at 302"), "{refusal:?}");
    }
}

#[test]
fn the_latest_moment_is_refused_if_a_segment_before_it_is_missing() {
    let mut timelines = [timeline(100, 100, 5)];
    timelines[0].segments.remove(2);
    let found = periods(bases(&[(100, 100)]), &timelines);
    let refusal = choose(&found, At::Latest).unwrap_err();
    assert!(refusal.fix.ends_with("--at 120"), "{refusal:?}");
    assert_eq!(gaps(&found).len(), 1);
}

#[test]
fn a_restore_that_repeats_the_cluster_id_and_the_revisions_is_another_history() {
    let timelines = [timeline(100, 100, 40), timeline(200, 505, 5)];
    let found = periods(bases(&[(100, 100), (200, 200), (200, 506)]), &timelines);
    assert_eq!(found.len(), 2);
    assert_eq!(chosen(&found, At::Latest), Ok((2, 250)));
    assert_eq!(chosen(&found, time(220)), Ok((1, 220)));
    let ambiguous = chosen(&found, At::Revision(220));
    assert_eq!(ambiguous, Err(RefusalId::MomentAmbiguous));
}

#[test]
fn a_follower_that_was_away_during_a_restore_continues_only_its_own_history() {
    // One follower stops at revision 90, and the other goes on to 300. Revision 100 is restored, and
    // the first follower finds its revision 90 unchanged.
    let timelines = [
        timeline(10, 10, 8),
        timeline(20, 20, 28),
        timeline(90, 500, 6),
    ];
    let all = bases(&[(20, 20), (100, 100), (200, 200), (120, 501)]);
    let found = periods(all, &timelines);
    assert_eq!(found.len(), 2);
    assert_eq!(chosen(&found, At::Latest), Ok((3, 150)));
    assert_eq!(chosen(&found, time(150)), Ok((1, 150)));
    let retained = retain(&found, |_| Some(moment(200, 200)));
    assert_eq!(retained.bases, [2, 3]);
    assert!(retained.obsolete.contains(&(&timelines[2].name, 120)));
}

#[test]
fn followers_that_were_all_away_leave_no_gap() {
    // They stop at different revisions, and go on under new names.
    let timelines = [
        timeline(100, 100, 2),
        timeline(103, 103, 2),
        timeline(120, 900, 5),
        timeline(123, 901, 5),
    ];
    let found = periods(bases(&[(100, 100), (160, 902)]), &timelines);
    assert_eq!(found.len(), 1);
    assert_eq!(chosen(&found, At::Revision(140)), Ok((0, 140)));
}

#[test]
fn a_time_is_not_built_from_a_later_snapshot_of_the_same_revision() {
    let timelines = [timeline(100, 100, 2), timeline(120, 900, 1)];
    let found = periods(bases(&[(100, 100), (120, 400), (120, 800)]), &timelines);
    for (second, base) in [(399, 0), (400, 1), (799, 1), (800, 2)] {
        assert_eq!(chosen(&found, time(second)), Ok((base, 120)));
    }
}

#[test]
fn a_snapshot_with_more_revisions_is_later_than_the_segments_around_its_start() {
    let timelines = [timeline(100, 100, 2)];
    let found = periods(bases(&[(100, 100), (125, 119)]), &timelines);
    assert_eq!(chosen(&found, At::Latest), Ok((1, 125)));
}

#[test]
fn a_cluster_that_was_idle_has_no_gap() {
    let timelines = [timeline(100, 100, 2), timeline(120, 900, 1)];
    let found = periods(bases(&[(100, 100), (120, 901)]), &timelines);
    assert_eq!(chosen(&found, time(500)).map(|it| it.1), Ok(120));
}

#[test]
fn pruning_cuts_timelines_at_the_oldest_snapshot_that_is_kept() {
    let timelines = [timeline(10, 10, 2), timeline(100, 100, 9)];
    let found = periods(bases(&[(10, 10), (100, 100), (135, 135)]), &timelines);
    let retained = retain(&found, |_| Some(moment(135, 135)));
    assert_eq!(retained.bases, [2]);
    let obsolete = [(&timelines[0].name, 30), (&timelines[1].name, 130)];
    assert_eq!(retained.obsolete, obsolete);
    assert!(retain(&found, |_| None).obsolete.is_empty());
}

#[test]
fn moments_are_parsed_as_they_are_printed() {
    assert_eq!("latest".parse(), Ok(At::Latest));
    assert_eq!("1,081,004".parse(), Ok(At::Revision(1_081_004)));
    assert_eq!("1970-01-01 00:01:00Z".parse(), Ok(time(60)));
    for wrong in ["", "0", "14:05", "2026-02-03T14:05:00"] {
        assert!(wrong.parse::<At>().is_err(), "{wrong}");
    }
}

proptest! {
    #[test]
    fn what_could_be_restored_after_the_horizon_can_still_be_after_a_pruning(
        followers in proptest::collection::vec((1..200_i64, 1..9_i64, 0..12_usize), 1..5),
        snapshots in proptest::collection::btree_set(1..250_i64, 1..6),
        horizon in any::<prop::sample::Index>(),
    ) {
        let mut timelines = Vec::new();
        for (origin, count, lost) in followers {
            let mut one = timeline(origin, origin, count);
            if lost < one.segments.len() {
                one.segments.remove(lost);
            }
            if timelines.iter().all(|it: &ListedTimeline| it.name != one.name) {
                timelines.push(one);
            }
        }
        let all = bases(&Vec::from_iter(snapshots.iter().map(|it| (*it, *it))));
        let horizon = horizon.get(&all).moment;
        let before = periods(all.clone(), &timelines);
        let retained = retain(&before, |_| Some(horizon));
        let (mut kept, mut left) = (all.clone(), timelines.clone());
        kept.retain(|base| base.moment >= horizon || retained.bases.contains(&base.index));
        for (name, up_to) in &retained.obsolete {
            let timeline = left.iter_mut().find(|it| it.name == **name).unwrap();
            timeline.segments.retain(|segment| segment.name.last > *up_to);
        }
        let after = periods(kept, &left);
        for revision in horizon.revision..300 {
            if choose(&before, At::Revision(revision)).is_ok() {
                let choice = choose(&after, At::Revision(revision)).unwrap();
                let base = choice.bases()[0].moment.revision;
                let chain = choice.period.chain(base, |_, _| true);
                prop_assert!(chain.last().map_or(base, |last| last.1.name.last) >= revision);
            }
        }
    }
}
