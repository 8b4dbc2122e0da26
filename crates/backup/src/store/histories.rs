//! Sorts the snapshots of a listing into histories, by their records.

use etcdha_formats::snapshot::history::{Evidence, Placement, Relation, place};
use etcdha_formats::snapshot::segments::Period;
use etcdha_model::RefusalId;
use jiff::Timestamp;

use super::list::{SnapshotListing, State, StoredSnapshot};
use etcdha_model::Refusal;

/// Returns where each snapshot belongs. One that lacks a record, or is dated in the future, belongs
/// nowhere. A placement's `history` is an index into `snapshots`, which are in ascending order.
pub(super) fn placements(snapshots: &[StoredSnapshot], now: Timestamp) -> Vec<Option<Placement>> {
    let recorded = snapshots.iter().enumerate().filter_map(|(index, stored)| {
        let record = stored.record.as_ref()?;
        (!stored.is_future_dated(now)).then(|| (index, Evidence::of_record(record)))
    });
    let (indices, evidence): (Vec<_>, Vec<_>) = recorded.unzip();
    let mut all = vec![None; snapshots.len()];
    for (index, placement) in indices.iter().zip(place(&evidence)) {
        all[*index] = Some(Placement {
            history: indices[placement.history],
            ..placement
        });
    }
    all
}

/// Refuses to restore the newest backup unasked. `last` names the last one with the lost data.
pub fn choice_needed_after_empty_start(last: &str) -> Refusal {
    let what = format!(
        "the cluster has started empty, and the newest backups have only what it has got since\n\
         the last snapshot from before that is {last}"
    );
    let fix = "to get the lost data back, add --before-empty-start; for the newest backup, add --at latest";
    Refusal::new(RefusalId::ClusterStartedEmpty, what, fix)
}

impl SnapshotListing {
    /// Returns how each snapshot relates to the newest one that has a record.
    pub fn relations(&self, now: Timestamp) -> Vec<Relation> {
        let placements = placements(&self.snapshots, now).into_iter();
        placements
            .map(|it| it.map_or(Relation::Unknown, |it| it.relation))
            .collect()
    }

    /// Returns the last intact snapshot of data that the cluster has lost to an empty start. If it has
    /// started empty more than once, the data with the highest revision is taken.
    pub fn last_before_empty_start(&self, now: Timestamp) -> Option<&StoredSnapshot> {
        let related = self.snapshots.iter().zip(self.relations(now));
        let lost = related.filter(|(stored, relation)| {
            *relation == Relation::BeforeEmptyStart && !matches!(stored.state, State::Damaged(_))
        });
        lost.map(|(stored, _)| stored)
            .max_by_key(|stored| stored.record.as_ref().map(|record| record.revision))
    }

    /// Returns a listing with only the snapshots and segments of one snapshot's history.
    #[must_use]
    pub fn history_of(&self, chosen: &StoredSnapshot, now: Timestamp) -> Self {
        let histories = Vec::from_iter(
            placements(&self.snapshots, now)
                .into_iter()
                .map(|placement| Some(placement?.history)),
        );
        let position = self
            .snapshots
            .iter()
            .position(|it| it.location == chosen.location);
        let Some(history) = position.and_then(|index| histories[index]) else {
            return self.clone();
        };
        let is_own = |index: usize| histories[index] == Some(history);
        let next_begins = self.snapshots.get(history + 1).map(|it| it.taken_at);
        let mut periods = self.periods(now);
        periods.retain(|period| match period.bases.first() {
            Some(base) => is_own(base.index),
            None => next_begins.is_none_or(|time| period.end().time < time),
        });
        let names = Vec::from_iter(periods.iter().flat_map(Period::segments).map(|it| it.0));
        let snapshots = self.snapshots.iter().enumerate();
        let timelines = self.timelines.iter();
        Self {
            snapshots: snapshots
                .filter(|(index, _)| is_own(*index))
                .map(|(_, stored)| stored.clone())
                .collect(),
            timelines: timelines
                .filter(|it| names.contains(&&it.name))
                .cloned()
                .collect(),
            ..Self::default()
        }
    }
}
