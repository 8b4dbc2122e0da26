//! Joins the snapshots and segments of a location into periods, by their names and records alone.
//!
//! Invariant: the segments of a period have every revision from its first snapshot to its end.
//!
//! A cluster id and a revision do not identify a history, because a restore with etcdutl can repeat
//! both. So two parts are joined only if they also overlap in time, or if one begins exactly where
//! the other ends. A follower that was out of touch begins a new timeline, so no part claims a time
//! in which the cluster may have had another history.

use std::fmt;

use jiff::Timestamp;

use super::{ListedSegment, ListedTimeline, TimelineName};

/// A revision, and a time at which it was the cluster's latest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    pub revision: i64,
    pub time: Timestamp,
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.time.strftime("%Y-%m-%dT%H:%M:%SZ");
        write!(f, "revision {} of {time}", self.revision)
    }
}

/// A snapshot that segments may continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Base {
    /// Its place in the caller's list.
    pub index: usize,
    /// The cluster's id in hex.
    pub cluster: String,
    pub moment: Moment,
}

/// Segments of one timeline, with no revision missing between them.
#[derive(Clone, Copy, Debug)]
struct Run<'a> {
    timeline: &'a TimelineName,
    segments: &'a [ListedSegment],
}

/// The revisions and the time that a snapshot or a run covers.
#[derive(Clone, Copy, Debug)]
struct Extent {
    start: Moment,
    end: Moment,
}

/// Snapshots and segments of one history, without a gap.
#[derive(Clone, Debug)]
pub struct Period<'a> {
    /// The cluster's id in hex.
    pub cluster: String,
    /// Its snapshots, in ascending order. Without one, nothing of it can be restored.
    pub bases: Vec<Base>,
    runs: Vec<Run<'a>>,
    extents: Vec<Extent>,
    /// The part that reaches furthest.
    tip: Extent,
}

impl<'a> Period<'a> {
    fn new(cluster: &str, extent: Extent, bases: Vec<Base>, runs: Vec<Run<'a>>) -> Self {
        Self {
            cluster: cluster.to_owned(),
            bases,
            runs,
            extents: vec![extent],
            tip: extent,
        }
    }

    /// The first moment that can be restored.
    pub fn start(&self) -> Option<Moment> {
        self.bases.first().map(|base| base.moment)
    }

    /// The last moment that is recorded.
    pub fn end(&self) -> Moment {
        self.tip.end
    }

    /// Its segments, each with its timeline.
    pub fn segments(&self) -> impl Iterator<Item = (&'a TimelineName, &'a ListedSegment)> {
        self.runs.iter().flat_map(|run| {
            let timeline = run.timeline;
            run.segments.iter().map(move |segment| (timeline, segment))
        })
    }

    /// Returns the fewest segments that lead from a revision to the end, or as far as the usable
    /// ones reach. So the revisions that several followers have stored are read once.
    pub fn chain(
        &self,
        mut revision: i64,
        is_usable: impl Fn(&TimelineName, &ListedSegment) -> bool,
    ) -> Vec<(&'a TimelineName, &'a ListedSegment)> {
        let mut all: Vec<_> = self.segments().collect();
        all.retain(|(timeline, it)| it.name.last > revision && is_usable(timeline, it));
        all.sort_by_key(|(_, segment)| segment.name);
        let (mut all, mut chain) = (all.into_iter().peekable(), Vec::new());
        loop {
            let begun = std::iter::from_fn(|| all.next_if(|(_, it)| it.name.after <= revision));
            match begun.max_by_key(|(_, segment)| segment.name.last) {
                Some(next) if next.1.name.last > revision => {
                    revision = next.1.name.last;
                    chain.push(next);
                }
                _ => return chain,
            }
        }
    }

    /// True if `other` has later revisions of the history with which this period ends. A snapshot's
    /// time is that of its start, so it can seem older than a segment with fewer revisions.
    pub(super) fn is_overtaken_by(&self, other: &Self) -> bool {
        self.cluster == other.cluster
            && other.end().revision > self.end().revision
            && other.end().time >= self.tip.start.time
    }

    /// `next` begins at the same revision as every part of this period, or at a later one.
    fn overlaps(&self, next: Extent) -> bool {
        self.extents.iter().any(|part| {
            next.start.revision <= part.end.revision
                && next.start.time <= part.end.time
                && part.start.time <= next.end.time
        })
    }

    fn ends_at_start_of(&self, next: Extent) -> bool {
        next.start.revision == self.end().revision && next.start.time >= self.tip.start.time
    }

    fn has_base_before(&self, revision: i64) -> bool {
        self.bases.iter().any(|it| it.moment.revision < revision)
    }

    fn join(&mut self, next: Self) {
        self.bases.extend(next.bases);
        self.runs.extend(next.runs);
        self.extents.extend(next.extents);
        if next.tip.end > self.tip.end {
            self.tip = next.tip;
        }
    }
}

/// Returns the periods in the order in which they end. A snapshot that no segment continues is a
/// period of one moment.
pub fn periods(bases: Vec<Base>, timelines: &[ListedTimeline]) -> Vec<Period<'_>> {
    let mut parts: Vec<_> = timelines.iter().flat_map(runs).collect();
    for base in bases {
        let (start, end) = (base.moment, base.moment);
        let cluster = base.cluster.clone();
        let extent = Extent { start, end };
        parts.push(Period::new(&cluster, extent, vec![base], Vec::new()));
    }
    parts.sort_by_key(|part| part.tip.start);
    let mut periods: Vec<Period<'_>> = Vec::new();
    for mut part in parts {
        let (cluster, extent) = (part.cluster.clone(), part.tip);
        for period in periods.extract_if(.., |it| it.cluster == cluster && it.overlaps(extent)) {
            part.join(period);
        }
        // An equal revision is weaker evidence, so it counts only if nothing else leads to the part.
        let is_continued = |it: &Period<'_>| it.cluster == cluster && it.ends_at_start_of(extent);
        while !part.has_base_before(extent.start.revision)
            && let Some(index) = periods.iter().rposition(is_continued)
        {
            part.join(periods.remove(index));
        }
        periods.push(part);
    }
    for period in &mut periods {
        period.bases.sort_by_key(|base| (base.moment, base.index));
    }
    periods.sort_by_key(|period| (period.end().time, period.end().revision));
    periods
}

/// Splits a timeline where a segment is missing.
fn runs(timeline: &ListedTimeline) -> Vec<Period<'_>> {
    let (mut runs, mut rest) = (Vec::new(), timeline.segments.as_slice());
    while let Some(first) = rest.first() {
        let (mut last, mut count) = (first.name, 1);
        while let Some(next) = rest.get(count).filter(|it| it.name.after <= last.last) {
            if next.name.last > last.last {
                last = next.name;
            }
            count += 1;
        }
        let extent = Extent {
            start: Moment {
                revision: first.name.after,
                time: timeline.name.begun,
            },
            end: Moment {
                revision: last.last,
                time: last.until,
            },
        };
        let run = Run {
            timeline: &timeline.name,
            segments: &rest[..count],
        };
        let cluster = &timeline.name.cluster;
        runs.push(Period::new(cluster, extent, Vec::new(), vec![run]));
        rest = &rest[count..];
    }
    runs
}

/// A time in which only the moments of snapshots can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The end of the period before it.
    pub after: Moment,
    /// The start of the next period, or the end of segments that no snapshot comes before.
    pub until: Moment,
}

/// Returns the gaps between the periods that have segments.
pub fn gaps(periods: &[Period<'_>]) -> Vec<Gap> {
    let (mut gaps, mut after) = (Vec::new(), None::<Moment>);
    let mut unusable = None;
    for period in periods.iter().filter(|period| !period.runs.is_empty()) {
        let Some(until) = period.start() else {
            unusable = Some(period.end());
            continue;
        };
        let before = after.filter(|after| after.time < until.time);
        gaps.extend(before.map(|after| Gap { after, until }));
        (after, unusable) = (Some(period.end()), None);
    }
    gaps.extend(
        after
            .zip(unusable)
            .map(|(after, until)| Gap { after, until }),
    );
    gaps
}

/// What a pruning must keep and may remove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Retained<'a> {
    /// The indices of the snapshots with which the remaining periods begin.
    pub bases: Vec<usize>,
    /// Timelines, each with the revision up to which its segments are not needed.
    pub obsolete: Vec<(&'a TimelineName, i64)>,
}

/// Keeps every moment restorable that comes after its cluster's horizon, by revision or by time.
/// A cluster without a horizon keeps everything.
pub fn retain<'a>(
    periods: &[Period<'a>],
    horizon_of: impl Fn(&str) -> Option<Moment>,
) -> Retained<'a> {
    retain_by_period(periods, |period| horizon_of(&period.cluster))
}

/// Like [`retain`], with a horizon for each period. One cluster id can have several histories.
pub fn retain_by_period<'a>(
    periods: &[Period<'a>],
    horizon_of: impl Fn(&Period<'a>) -> Option<Moment>,
) -> Retained<'a> {
    let mut retained = Retained::default();
    let mut runs = Vec::new();
    for period in periods.iter().filter(|period| !period.runs.is_empty()) {
        let (horizon, end) = (horizon_of(period), period.end());
        let is_over = |it: Moment| end.time < it.time && end.revision <= it.revision;
        let mut bases = period.bases.iter();
        let base = bases.rfind(|base| horizon.is_some_and(|it| base.moment.time <= it.time));
        let up_to = match base.or(period.bases.first()) {
            _ if horizon.is_some_and(is_over) => i64::MAX,
            Some(base) => {
                retained.bases.push(base.index);
                horizon.map_or(0, |_| base.moment.revision)
            }
            None => 0,
        };
        runs.extend(period.runs.iter().map(|run| (*run, up_to)));
    }
    for (run, up_to) in &runs {
        // A timeline is only ever cut from its start, and never beyond a segment that is needed.
        let same = runs.iter().filter(|(it, _)| it.timeline == run.timeline);
        let needed = same.flat_map(|(it, up_to)| {
            let lasts = it.segments.iter().map(|segment| segment.name.last);
            lasts.filter(move |last| last > up_to)
        });
        let needed = needed.min().unwrap_or(i64::MAX);
        let lasts = run.segments.iter().map(|segment| segment.name.last);
        let Some(last) = lasts.filter(|last| last <= up_to && *last < needed).max() else {
            continue;
        };
        let mut obsolete = retained.obsolete.iter_mut();
        match obsolete.find(|(timeline, _)| *timeline == run.timeline) {
            Some((_, known)) => *known = last.max(*known),
            None => retained.obsolete.push((run.timeline, last)),
        }
    }
    retained
}
