//! `--before-delete`: opens the last moment before some keys were lost, or lists the deletions that fit.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use etcdha_backup::continuous::find_deletions;
use etcdha_backup::source::Source;
use etcdha_backup::store::{SnapshotListing, StoredSnapshot};
use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::snapshot::SnapshotError;
use etcdha_formats::snapshot::segments::{
    Choice, Deletion, DeletionSearch, Deletions, KeySelector, Moment, Period, Stop,
};
use etcdha_model::request::SnapshotRequest;
use etcdha_model::{RefusalId, counted};
use jiff::Timestamp;

use super::backups::Backups;
use super::list::time;
use super::moment::{self, Fallback};
use super::source::{OpenError, open_at};
use crate::cli::error::CliError;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;

/// How many parts are searched together. Each costs a snapshot that may have to be fetched, so older
/// ones are searched only if these have none of the keys.
const PARTS_AT_ONCE: usize = 9;

/// How many of the largest deletions are listed, and how many of the latest.
const MAX_LISTED: usize = 5;

pub(super) fn open(
    backups: &Backups,
    found: &SnapshotListing,
    selector: &KeySelector,
    fallback: Fallback,
    output: &Output,
) -> Result<Source, OpenError> {
    let periods = found.periods(Timestamp::now());
    let parts = if found.timelines.is_empty() {
        found.snapshots.iter().map(Part::Snapshot).collect()
    } else {
        let restorable = periods.iter().filter(|it| it.start().is_some());
        restorable.map(Part::Period).collect()
    };
    let search = Search {
        backups,
        found,
        parts,
        selector,
        fallback,
        output,
    };
    let mut range = search.parts.len().saturating_sub(PARTS_AT_ONCE)..search.parts.len();
    loop {
        let searched = search.through(range.clone())?;
        if range.start == 0 || searched.remaining > 0 || !searched.fitting().is_empty() {
            return search.decide(searched);
        }
        range = (range.start + 1).saturating_sub(PARTS_AT_ONCE)..range.start + 1;
    }
}

/// Backups without a gap.
#[derive(Clone, Copy)]
enum Part<'a> {
    Snapshot(&'a StoredSnapshot),
    Period(&'a Period<'a>),
}

/// The result of a search.
struct Searched {
    deletions: Deletions,
    /// The time of the first snapshot that was read.
    since: Option<Timestamp>,
    /// The last part that was read, its last moment, and the number of selected keys then.
    part: usize,
    end: Moment,
    remaining: usize,
    /// False if the backups end with a snapshot or with damage, so that the loss may be later.
    is_followed: bool,
    /// Why the newest segments were not read.
    damage: Option<OpenError>,
}

impl Searched {
    /// Routine deletions count only if there are no others.
    fn fitting(&self) -> &[Deletion] {
        if self.deletions.unusual.is_empty() {
            &self.deletions.routine
        } else {
            &self.deletions.unusual
        }
    }

    fn may_be_later(&self) -> bool {
        !self.is_followed && self.remaining > 0
    }
}

struct Search<'a> {
    backups: &'a Backups,
    found: &'a SnapshotListing,
    /// The oldest comes first.
    parts: Vec<Part<'a>>,
    selector: &'a KeySelector,
    fallback: Fallback,
    output: &'a Output,
}

impl Search<'_> {
    fn through(&self, range: Range<usize>) -> Result<Searched, OpenError> {
        let mut search = DeletionSearch::new(self.selector.clone());
        let (mut since, mut last_read, mut is_followed) = (None, None, false);
        let (mut skipped, mut damage) = (Vec::new(), None);
        for index in range {
            let is_newest = index + 1 == self.parts.len();
            for (stored, revision) in self.snapshots_of(index) {
                if last_read == Some(index) && revision <= search.reached().revision {
                    continue;
                }
                is_followed = false;
                if let Err(failed) = self.read_snapshot(stored, index, &mut search) {
                    let is_excused = failed.is_damage && self.fallback == Fallback::OlderSnapshots;
                    skipped.push(tolerate(failed, is_excused || !is_newest)?.error.one_line());
                    continue;
                }
                (since, last_read, damage) = (since.or(Some(stored.taken_at)), Some(index), None);
                match self.read_segments(index, &mut search) {
                    Ok(has_segments) => is_followed = has_segments,
                    Err(failed) => {
                        let is_excused = failed.is_damage || !is_newest;
                        let failed = tolerate(failed, is_excused)?;
                        skipped.push(failed.error.one_line());
                        damage = Some(failed);
                    }
                }
            }
        }
        for why in skipped {
            self.output.warn(sanitize(&format!("not searched: {why}")));
        }
        if search.may_have_missed_mark() {
            return Err(self.encrypted().into());
        }
        Ok(Searched {
            since,
            part: last_read.unwrap_or_default(),
            end: search.reached(),
            remaining: search.remaining(),
            is_followed,
            damage,
            deletions: search.finish(),
        })
    }

    /// The snapshots at which the search of a part can begin or go on, each with its revision.
    fn snapshots_of(&self, index: usize) -> Vec<(&StoredSnapshot, i64)> {
        match self.parts[index] {
            Part::Snapshot(stored) => vec![(stored, 0)],
            Part::Period(period) => (period.bases.iter())
                .map(|base| (&self.found.snapshots[base.index], base.moment.revision))
                .collect(),
        }
    }

    fn read_snapshot(
        &self,
        stored: &StoredSnapshot,
        index: usize,
        search: &mut DeletionSearch,
    ) -> Result<(), OpenError> {
        let request = self.backups.request.for_location(&stored.location);
        let source = open_at(&request, self.output)?;
        let image = Image::open(&*source.file).map_err(SnapshotError::from);
        let read = image.and_then(|image| search.skip_to(&image, stored.taken_at, index));
        read.map_err(|error| OpenError {
            is_damage: error.is_damage(),
            error: CliError::failed(format!("{} can't be read", source.location)).cause(&error),
        })
    }

    /// Returns whether the part has segments.
    fn read_segments(&self, index: usize, search: &mut DeletionSearch) -> Result<bool, OpenError> {
        let Part::Period(period) = self.parts[index] else {
            return Ok(false);
        };
        let (start, end) = (search.reached().revision, period.end().revision);
        if start < end {
            let label = format!("search for the deletion of {}", self.selector);
            let progress = self.output.progress(sanitize(&label));
            progress.length(end.abs_diff(start));
            let reached = |revision: i64| progress.position(revision.abs_diff(start));
            let request = &self.backups.request;
            if let Err(error) = block_on(find_deletions(request, period, search, &reached))? {
                progress.failed();
                return Err(moment::open_error(error));
            }
            progress.done();
        }
        Ok(period.segments().next().is_some())
    }

    fn decide(&self, mut searched: Searched) -> Result<Source, OpenError> {
        let selector = self.selector;
        let Deletions { unusual, routine } = &searched.deletions;
        if let Some(damage) = searched.damage.take_if(|_| unusual.is_empty()) {
            return Err(damage);
        }
        if let Some(only) = searched
            .deletions
            .only()
            .filter(|_| !searched.may_be_later())
        {
            let mut note = format!("The deletion of {selector} took {}.", describe(&only));
            if !routine.is_empty() {
                let others = counted(routine.len(), "routine deletion");
                note += &format!(" It stands out from {others}.");
            }
            self.output.note(sanitize(&note));
            return self.open(only.part, only.before);
        }
        if unusual.is_empty() && searched.may_be_later() {
            self.output.note(sanitize(&format!(
                "The backups show no loss of {selector}. The newest is taken, which has {}.",
                counted(searched.remaining, "such key")
            )));
            return self.open(searched.part, searched.end.revision);
        }
        Err(match searched.fitting() {
            [] => self.not_found(&searched),
            _ => self.ambiguous(&searched),
        }
        .into())
    }

    fn open(&self, part: usize, revision: i64) -> Result<Source, OpenError> {
        let (request, output) = (&self.backups.request, self.output);
        match self.parts[part] {
            Part::Snapshot(stored) => {
                let shown = self.backups.describe(&stored.location);
                output.note(format!("The snapshot is {}.", sanitize(&shown)));
                open_at(&request.for_location(&stored.location), output)
            }
            Part::Period(period) => {
                let time = None;
                let stop = Stop { revision, time };
                let choice = Choice { period, stop };
                let built =
                    moment::build_choice(request, self.found, choice, self.fallback, output)?;
                moment::describe(&built, None, output);
                Ok(built.source)
            }
        }
    }

    fn not_found(&self, searched: &Searched) -> CliError {
        let selector = self.selector;
        let Some(since) = searched.since.filter(|_| searched.remaining > 0) else {
            let what = format!("no backup that was searched has a key of {selector}");
            let fix = format!(
                "name a prefix as etcd stores it, such as /registry/secrets/shop/, or \
                 namespace/NAME; {} shows the prefixes of a snapshot",
                SnapshotRequest::Inspect
            );
            let refused = CliError::refused(RefusalId::DeletionNotFound, what);
            return refused.detail("keys with a lease do not count").fix(fix);
        };
        let what = format!(
            "the backups show no deletion of {selector} since {}\n\
             they end with {}, which has {}, apart from any with a lease",
            time(since),
            searched.end,
            counted(searched.remaining, "such key")
        );
        let fix = "if the keys were deleted after that: --at latest; if they were overwritten, \
                   name a time before that: --at TIME";
        CliError::refused(RefusalId::DeletionNotFound, what).fix(fix)
    }

    fn encrypted(&self) -> CliError {
        let selector = self.selector;
        let what = format!(
            "the apiservers have encrypted {selector}, so the backups don't show when its deletion \
             began"
        );
        CliError::refused(RefusalId::MomentAmbiguous, what)
            .fix("name a moment before the deletion: --at TIME")
            .fix("or restore with --only, which has the masters' keys, though not those of a KMS")
    }

    fn ambiguous(&self, searched: &Searched) -> CliError {
        let fitting = searched.fitting();
        let mut by_size = Vec::from_iter(0..fitting.len());
        by_size.sort_by_key(|index| Reverse((fitting[*index].keys, *index)));
        let latest = (0..fitting.len()).rev().take(MAX_LISTED);
        let listed = BTreeSet::from_iter(by_size.into_iter().take(MAX_LISTED).chain(latest));
        let mut what = format!(
            "it is not clear which deletion of {} is meant",
            self.selector
        );
        for deletion in listed.iter().map(|index| &fitting[*index]) {
            let choice = self.choice(deletion.part, deletion.before);
            what += &format!("\n{}: {choice}", describe(deletion));
        }
        if listed.len() < fitting.len() {
            let more = fitting.len() - listed.len();
            what += &format!("\nand {more} more, neither larger nor later than these");
        }
        if searched.may_be_later() {
            what += &format!(
                "\nup to {} after the backups end, at {}: {}",
                counted(searched.remaining, "key"),
                time(searched.end.time),
                self.choice(searched.part, searched.end.revision)
            );
        }
        let fix = "replace --before-delete by the moment or the snapshot at the end of a line, \
                   or name a longer prefix";
        CliError::refused(RefusalId::MomentAmbiguous, what).fix(fix)
    }

    /// Returns how a command line names a revision of a part.
    fn choice(&self, part: usize, revision: i64) -> String {
        match self.parts[part] {
            Part::Snapshot(stored) => self.backups.describe(&stored.location),
            Part::Period(_) => format!("--at {revision}"),
        }
    }
}

/// Passes on an error that ends the search, and returns one that does not.
fn tolerate(failed: OpenError, is_excused: bool) -> Result<OpenError, OpenError> {
    if is_excused && failed.error.exit_code() != ExitCode::Interrupted {
        Ok(failed)
    } else {
        Err(failed)
    }
}

fn describe(deletion: &Deletion) -> String {
    let keys = counted(deletion.keys, "key");
    match (time(deletion.began), time(deletion.ended)) {
        (began, ended) if !deletion.is_recorded => {
            format!("{keys} between the backups of {began} and {ended}")
        }
        (began, ended) if began == ended => format!("{keys} at {began}"),
        (began, ended) => format!("{keys} from {began} to {ended}"),
    }
}
