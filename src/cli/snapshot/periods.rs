//! The part of `snapshot list` that shows what a continuous backup can restore.

use etcdha_backup::store::SnapshotListing;
use etcdha_formats::snapshot::segments::{Gap, Moment, gaps};
use jiff::Timestamp;

use super::list::time;
use crate::cli::output::json::v1;
use crate::cli::output::{Page, Style, Table, bytes, count};

/// A time in which every revision can be restored.
struct Restorable {
    start: Moment,
    end: Moment,
    segments: u64,
    bytes: u64,
}

/// The periods of a location, and the gaps between them.
pub(super) struct Periods {
    restorable: Vec<Restorable>,
    gaps: Vec<Gap>,
}

impl Periods {
    pub(super) fn of(found: &SnapshotListing, now: Timestamp) -> Self {
        let periods = found.periods(now);
        let restorable = periods.iter().filter_map(|period| {
            let sizes = period.segments().map(|(_, segment)| segment.size);
            Some(Restorable {
                start: period.start()?,
                end: period.end(),
                segments: period.segments().count() as u64,
                bytes: sizes.fold(0, u64::saturating_add),
            })
        });
        Self {
            restorable: restorable.filter(|it| it.segments > 0).collect(),
            gaps: gaps(&periods),
        }
    }

    pub(super) fn periods(&self) -> Vec<v1::RestorablePeriod> {
        let item = |period: &Restorable| v1::RestorablePeriod {
            start: moment(period.start),
            end: moment(period.end),
            segments: period.segments,
            size_bytes: period.bytes,
        };
        self.restorable.iter().map(item).collect()
    }

    pub(super) fn gaps(&self) -> Vec<v1::BackupGap> {
        let item = |gap: &Gap| v1::BackupGap {
            after: moment(gap.after),
            until: moment(gap.until),
        };
        self.gaps.iter().map(item).collect()
    }

    pub(super) fn page(&self, page: &mut Page) {
        if self.restorable.is_empty() {
            return;
        }
        let periods = self.restorable.iter().map(|it| {
            let state = Style::Good.paint("restorable");
            (it.start, it.end, state, bytes(it.bytes))
        });
        let gap = |it: &Gap| (it.after, it.until, Style::Warn.paint("gap"), String::new());
        let mut rows: Vec<_> = periods.chain(self.gaps.iter().map(gap)).collect();
        rows.sort_by_key(|(start, end, ..)| (start.time, end.time));
        let mut table = Table::new(["FROM", "UNTIL", "FIRST", "LAST", "SIZE", "PERIOD"]);
        for (start, end, state, size) in rows {
            let [first, last] = [start, end].map(|it| count(it.revision.unsigned_abs()));
            table.row([
                time(start.time),
                exact_time(end.time),
                first,
                last,
                size,
                state,
            ]);
        }
        page.blank();
        page.table(&table);
        page.hint("To restore a moment of a period: --at TIME, or --at REVISION");
    }
}

fn moment(moment: Moment) -> v1::BackupMoment {
    v1::BackupMoment {
        revision: moment.revision,
        time: moment.time.to_string(),
    }
}

/// Keeps the fraction of the second, so that `--at` with the end of a period includes its last write.
fn exact_time(at: Timestamp) -> String {
    at.strftime("%Y-%m-%d %H:%M:%S%.fZ").to_string()
}
