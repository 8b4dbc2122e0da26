//! Joins the backups that several hosts keep in the same directory into one listing.
//!
//! Invariant: what a host has saved from another cluster, or after it has started empty by itself,
//! is left out. It would otherwise count as the latest state of the cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_formats::snapshot::history::{Evidence, Relation, relation};
use etcdha_formats::snapshot::is_in_future;
use etcdha_formats::snapshot::segments::{ListedTimeline, Moment, SEGMENTS};
use etcdha_host::Host;
use etcdha_model::SnapshotLocation;
use jiff::Timestamp;

use super::list::{SnapshotListing, State, StoredSnapshot};
use crate::source::SourceRequest;

/// The host of each snapshot and each timeline that was added to a listing, by its path.
#[derive(Clone, Debug, Default)]
pub struct Holders(Arc<BTreeMap<PathBuf, Host>>);

impl Holders {
    /// Returns the host of a snapshot or a segment, if it was added.
    pub fn of(&self, location: &SnapshotLocation) -> Option<&Host> {
        location.path()?.ancestors().find_map(|it| self.0.get(it))
    }
}

impl SourceRequest {
    /// Returns the request for one file of this directory, on the host that has it.
    #[must_use]
    pub fn for_location(&self, location: &SnapshotLocation) -> Self {
        Self {
            location: location.clone(),
            host: self.holders.of(location).unwrap_or(&self.host).clone(),
            holders: Holders::default(),
            ..self.clone()
        }
    }
}

/// True if the cluster was beyond this moment's revision before its time. Clocks differ a little, so a
/// small lag within a short time proves nothing.
fn is_left_behind(moment: Moment, known: &[Moment]) -> bool {
    known.iter().any(|ahead| {
        let is_certain =
            is_in_future(moment.time, ahead.time) || moment.revision <= ahead.revision / 2;
        ahead.time < moment.time && ahead.revision > moment.revision && is_certain
    })
}

fn is_damaged(stored: &StoredSnapshot) -> bool {
    matches!(stored.state, State::Damaged(_))
}

impl SnapshotListing {
    /// Adds the backups in a directory of another host, which must not have come further than this
    /// listing, and notes them in `holders`. Returns true if anything was added.
    pub fn merge(
        &mut self,
        mut other: Self,
        (host, directory): (&Host, &Path),
        holders: &mut Holders,
        now: Timestamp,
    ) -> bool {
        let mut known = Vec::new();
        for period in self.periods(now) {
            known.extend(period.bases.iter().map(|base| base.moment));
            known.push(period.end());
        }
        other.snapshots.retain(|it| self.can_take(it, &known));
        let mut paths = Vec::new();
        for stored in other.snapshots {
            self.snapshots.retain(|it| it.location != stored.location);
            paths.extend(stored.location.path().map(Path::to_owned));
            self.snapshots.push(stored);
        }
        for timeline in other.timelines {
            if self.can_take_timeline(&timeline, &known) {
                paths.push(directory.join(SEGMENTS).join(timeline.name.to_string()));
                self.timelines.push(timeline);
            }
        }
        self.sort(now);
        let has_added = !paths.is_empty();
        Arc::make_mut(&mut holders.0).extend(paths.into_iter().map(|path| (path, host.clone())));
        has_added
    }

    fn can_take(&self, stored: &StoredSnapshot, known: &[Moment]) -> bool {
        let mut own = self.snapshots.iter();
        let same_name = own.find(|it| it.location == stored.location);
        if same_name.is_some_and(|own| !is_damaged(own) || is_damaged(stored)) {
            return false;
        }
        let Some(record) = &stored.record else {
            // Nothing shows whose data it has, so it must not become the newest.
            let newest = self.snapshots.last();
            return newest.is_some_and(|newest| stored.taken_at <= newest.taken_at);
        };
        let mut records = self.snapshots.iter().filter_map(|it| it.record.as_ref());
        let is_foreign = records.next_back().is_some_and(|newest| {
            let (backup, later) = (Evidence::of_record(record), Evidence::of_record(newest));
            relation(&backup, &later) == Relation::OtherCluster
        });
        let moment = Moment {
            revision: record.revision,
            time: record.taken_at,
        };
        !is_foreign && !is_left_behind(moment, known)
    }

    fn can_take_timeline(&self, timeline: &ListedTimeline, known: &[Moment]) -> bool {
        let mut records = self.snapshots.iter().filter_map(|it| it.record.as_ref());
        let end = timeline.segments.last().map(|last| Moment {
            revision: last.name.last,
            time: last.name.until,
        });
        records.any(|record| record.cluster.id == timeline.name.cluster)
            && self.timelines.iter().all(|it| it.name != timeline.name)
            && end.is_some_and(|end| !is_left_behind(end, known))
    }
}
