//! Chooses what a directory of backups stands for, and opens it.

use etcdha_backup::source::Source;
use etcdha_backup::store::{SnapshotListing, StoredSnapshot, choice_needed_after_empty_start};
use etcdha_formats::snapshot::history::{Evidence, Relation};
use etcdha_formats::snapshot::segments::At;
use etcdha_model::request::SnapshotRequest;
use jiff::Timestamp;

use super::backups::Backups;
use super::list::{started_empty, warn_of_future_dates};
use super::moment::{self, Fallback};
use super::moment_args::MomentArgs;
use super::source::{OpenError, open_at};
use super::{before_delete, intact};
use crate::cli::error::CliError;
use crate::cli::output::{Output, sanitize};

/// What a backup is opened for. That decides what a directory stands for if no moment is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Purpose {
    /// A command that works on one file takes the newest snapshot.
    Snapshot,
    /// A check takes what a restore would, but does not pass over a damaged snapshot.
    Check,
    /// A restore takes the latest moment, unless the cluster has started empty before it.
    Restore,
}

/// Opens the named snapshot, or the chosen moment of a directory.
pub(in crate::cli) fn open(
    backups: &Backups,
    wanted: &MomentArgs,
    purpose: Purpose,
    output: &Output,
) -> Result<Source, OpenError> {
    if !backups.is_directory && wanted.is_empty() {
        return open_at(&backups.request, output);
    }
    let fallback = match purpose {
        Purpose::Check => Fallback::None,
        Purpose::Snapshot | Purpose::Restore => Fallback::OlderSnapshots,
    };
    let (directory, mut found) = candidates(backups, output)?;
    if let Some(selector) = &wanted.before_delete {
        return before_delete::open(&directory, &found, selector, fallback, output);
    }
    if let Some(at) = wanted
        .at()
        .filter(|at| *at != At::Latest || !backups.is_directory)
    {
        return moment::open(&directory.request, &found, at, fallback, output);
    }
    let now = Timestamp::now();
    match found.last_before_empty_start(now) {
        Some(last) if wanted.before_empty_start => found = found.history_of(last, now),
        Some(last) if purpose == Purpose::Restore && wanted.is_empty() => {
            let last = directory.describe(&last.location);
            return Err(CliError::refusal(choice_needed_after_empty_start(&last)).into());
        }
        Some(last) => output.warn(describe_loss(last)),
        None if wanted.before_empty_start => {
            output.note("No snapshot is from after an empty start.");
        }
        None => {}
    }
    let newest = newest(&directory, &found)?;
    if may_be_continued(newest, &found) {
        if purpose != Purpose::Snapshot || !wanted.is_empty() {
            return moment::open(&directory.request, &found, At::Latest, fallback, output);
        }
        if has_later_writes(newest, &found) {
            output
                .note("Segments have later writes than any snapshot. To include them: --at latest");
        }
    }
    let shown = directory.describe(&newest.location);
    output.note(format!("The newest is {}.", sanitize(&shown)));
    intact::open_newest(&directory, &found, newest, purpose, output)
}

/// Returns the directory, and what is to be chosen from in it. If a snapshot is named, that is the only
/// one from which a moment may be built.
fn candidates(backups: &Backups, output: &Output) -> Result<(Backups, SnapshotListing), CliError> {
    let now = Timestamp::now();
    if backups.is_directory {
        backups.ensure_no_data_directory()?;
        let found = backups.list(true)?;
        warn_of_future_dates(&found, now, output);
        ensure_one_cluster(backups, &found)?;
        return Ok((backups.clone(), found));
    }
    let (file, directory) = (&backups.request.location, backups.parent());
    let mut found = directory.list(true)?;
    let is_named = |one: &StoredSnapshot| one.location.name() == file.name();
    found
        .snapshots
        .retain(|one| is_named(one) && one.as_base(now).is_some());
    if found.snapshots.is_empty() {
        let what = format!("{file} is not an intact snapshot with a record, which a moment needs");
        return Err(CliError::usage(what).fix("name the directory or the prefix of the backup"));
    }
    Ok((directory, found))
}

fn newest<'a>(
    backups: &Backups,
    found: &'a SnapshotListing,
) -> Result<&'a StoredSnapshot, CliError> {
    found.snapshots.last().ok_or_else(|| {
        let place = backups.describe(&backups.request.location);
        CliError::failed(format!("{place} holds no snapshot")).fix(format!(
            "name the file, or see what is there: {}",
            SnapshotRequest::List(Some("LOCATION".into()))
        ))
    })
}

fn ensure_one_cluster(backups: &Backups, found: &SnapshotListing) -> Result<(), CliError> {
    let newest = newest(backups, found)?;
    let mut related = found
        .snapshots
        .iter()
        .zip(found.relations(Timestamp::now()));
    let Some((foreign, _)) = related.rfind(|(_, relation)| *relation == Relation::OtherCluster)
    else {
        return Ok(());
    };
    let place = backups.describe(&backups.request.location);
    let names = [newest, foreign].map(|it| it.location.name()).join(" and ");
    let what = format!("{place} holds snapshots of several clusters, such as {names}");
    let fix = format!(
        "name the snapshot itself; {} shows whose each one is",
        SnapshotRequest::List(Some(place.clone()))
    );
    Err(CliError::usage(what).fix(fix))
}

/// False if there are no segments. Also false if a damaged or foreign snapshot is later than all of
/// them, because it must not be passed over silently.
fn may_be_continued(newest: &StoredSnapshot, found: &SnapshotListing) -> bool {
    let mut segments = found.timelines.iter().flat_map(|it| &it.segments);
    let is_base = newest.as_base(Timestamp::now()).is_some();
    segments.any(|segment| is_base || segment.name.until > newest.taken_at)
}

fn has_later_writes(newest: &StoredSnapshot, found: &SnapshotListing) -> bool {
    let revision = newest.record.as_ref().map(|record| record.revision);
    let mut segments = found.timelines.iter().flat_map(|it| &it.segments);
    segments.any(|it| it.name.until > newest.taken_at && Some(it.name.last) > revision)
}

fn describe_loss(last: &StoredSnapshot) -> String {
    let evidence = last.record.as_ref().map(Evidence::of_record);
    started_empty(&evidence.unwrap_or_default())
}
