//! `--before-delete`: opens the last moment at which the backups still have some keys.

use etcdha_backup::continuous::find_deletions;
use etcdha_backup::source::Source;
use etcdha_backup::store::SnapshotListing;
use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::snapshot::SnapshotError;
use etcdha_formats::snapshot::segments::{Choice, Deletion, KeySelector, Period, Stop};
use etcdha_model::request::SnapshotRequest;
use etcdha_model::{RefusalId, counted};
use jiff::Timestamp;

use super::backups::Backups;
use super::moment::{self, Fallback};
use super::source::{OpenError, open_at};
use crate::cli::error::CliError;
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;

/// How many deletions of one period are tried or mentioned.
const MAX_DELETIONS: usize = 3;

pub(super) fn open(
    backups: &Backups,
    found: &SnapshotListing,
    selector: &KeySelector,
    fallback: Fallback,
    output: &Output,
) -> Result<Source, OpenError> {
    let search = Search {
        backups,
        found,
        selector,
        fallback,
        output,
    };
    let source = if found.timelines.is_empty() {
        search.in_snapshots()?
    } else {
        search.in_periods()?
    };
    source.ok_or_else(|| {
        let place = backups.describe(&backups.request.location);
        let what = format!("no backup in {place} has {selector}");
        let fix = format!(
            "name a prefix as etcd stores it, such as /registry/secrets/shop/, or \
             namespace/NAME; {} shows the prefixes of a snapshot",
            SnapshotRequest::Inspect
        );
        CliError::refused(RefusalId::DeletionNotFound, what)
            .fix(fix)
            .into()
    })
}

struct Search<'a> {
    backups: &'a Backups,
    found: &'a SnapshotListing,
    selector: &'a KeySelector,
    fallback: Fallback,
    output: &'a Output,
}

impl Search<'_> {
    fn in_snapshots(&self) -> Result<Option<Source>, OpenError> {
        for stored in self.found.snapshots.iter().rev() {
            let source = match open_at(&self.backups.request_for(&stored.location), self.output) {
                Err(failed) if failed.is_damage && self.fallback == Fallback::OlderSnapshots => {
                    self.output.warn(sanitize(&failed.error.one_line()));
                    continue;
                }
                opened => opened?,
            };
            if let Some(keys) = self.count_keys(&source)? {
                let name = stored.location.name();
                self.note(&format!("{name} is the newest snapshot that has {keys}."));
                return Ok(Some(source));
            }
        }
        Ok(None)
    }

    fn in_periods(&self) -> Result<Option<Source>, OpenError> {
        let periods = self.found.periods(Timestamp::now());
        for period in periods.iter().rev().filter(|it| it.start().is_some()) {
            let mut deletions = self.deletions_in(period)?;
            if deletions.is_empty() {
                // They may have been deleted while no follower ran.
                let built = self.build(period, period.end().revision)?;
                if let Some(keys) = self.count_keys(&built.source)? {
                    self.note(&format!(
                        "The deletion was not recorded. This moment is the last with {keys}."
                    ));
                    moment::describe(&built, None, self.output);
                    return Ok(Some(built.source));
                }
            }
            for _ in 0..MAX_DELETIONS {
                let Some(deletion) = deletions.pop() else {
                    break;
                };
                // It may have begun before this period, or have removed only what it had just made.
                let built = self.build(period, deletion.began.revision - 1)?;
                if self.count_keys(&built.source)?.is_some() {
                    self.describe(deletion, &deletions);
                    moment::describe(&built, None, self.output);
                    return Ok(Some(built.source));
                }
            }
        }
        Ok(None)
    }

    fn deletions_in(&self, period: &Period<'_>) -> Result<Vec<Deletion>, OpenError> {
        let (start, end) = (
            period.start().map_or(0, |it| it.revision),
            period.end().revision,
        );
        if start == end {
            return Ok(Vec::new());
        }
        let label = format!("search for the deletion of {}", self.selector);
        let progress = self.output.progress(sanitize(&label));
        progress.length(end.abs_diff(start));
        let reached = |revision: i64| progress.position(revision.abs_diff(start));
        let request = &self.backups.request;
        match block_on(find_deletions(request, period, self.selector, &reached))? {
            Ok(deletions) => {
                progress.done();
                Ok(deletions)
            }
            Err(error) => {
                progress.failed();
                Err(moment::open_error(error))
            }
        }
    }

    fn build(&self, period: &Period<'_>, revision: i64) -> Result<moment::Built, OpenError> {
        let stop = Stop {
            revision,
            time: None,
        };
        let (request, choice) = (&self.backups.request, Choice { period, stop });
        moment::build_choice(request, self.found, choice, self.fallback, self.output)
    }

    /// Describes the selected keys that a snapshot has, if it has any.
    fn count_keys(&self, source: &Source) -> Result<Option<String>, OpenError> {
        let image = Image::open(&*source.file).map_err(SnapshotError::from);
        let count = image.and_then(|image| self.selector.count_in(&image));
        let count = count.map_err(|error| OpenError {
            is_damage: error.is_damage(),
            error: CliError::failed(format!("{} can't be read", source.location)).cause(&error),
        })?;
        Ok((count > 0).then(|| format!("{} of {}", counted(count, "key"), self.selector)))
    }

    fn describe(&self, deletion: Deletion, earlier: &[Deletion]) {
        self.note(&format!(
            "The last deletion of {} began with {}, and took {}.",
            self.selector,
            deletion.began,
            counted(deletion.keys, "key")
        ));
        let larger = earlier.iter().rev().filter(|it| it.keys > deletion.keys);
        for other in larger.take(MAX_DELETIONS) {
            self.output.warn(format!(
                "{} were deleted earlier, from {} on; for the moment before that: --at {}",
                counted(other.keys, "key"),
                other.began,
                other.began.revision - 1
            ));
        }
    }

    fn note(&self, text: &str) {
        self.output.note(sanitize(text));
    }
}
