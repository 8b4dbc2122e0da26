//! Opens a moment of a continuous backup as a snapshot, and says which one it is.

pub(super) use etcdha_backup::continuous::Built;
use etcdha_backup::continuous::{MomentError, SegmentFault, build};
use etcdha_backup::source::{Source, SourceError, SourceRequest};
use etcdha_backup::store::SnapshotListing;
use etcdha_formats::snapshot::segments::{At, Choice, Period, choose};
use etcdha_model::SnapshotLocation;
use jiff::{SignedDuration, Timestamp};

use super::list::time;
use super::source::{OpenError, fetch_and_unpack};
use crate::cli::error::CliError;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;

/// How many snapshots are tried, if the best one is damaged or of another history.
const MAX_BASES: usize = 3;

/// A follower that is connected knows the time of a revision more exactly than this.
const USUAL_UNCERTAINTY: SignedDuration = SignedDuration::from_secs(5);

/// What happens if the snapshot that a moment is best built on can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fallback {
    OlderSnapshots,
    None,
}

/// `found` is what the location of `request` holds.
pub(super) fn open(
    request: &SourceRequest,
    found: &SnapshotListing,
    at: At,
    fallback: Fallback,
    output: &Output,
) -> Result<Source, OpenError> {
    let periods = found.periods(Timestamp::now());
    let choice = choose(&periods, at).map_err(CliError::refusal)?;
    if at == At::Latest {
        warn_of_lost_revisions(&periods, choice.period, output);
    }
    let built = build_choice(request, found, choice, fallback, output)?;
    describe(&built, choice.stop.time, output);
    Ok(built.source)
}

/// Builds a moment on the best snapshot that can be used.
pub(super) fn build_choice(
    request: &SourceRequest,
    found: &SnapshotListing,
    choice: Choice<'_, '_>,
    fallback: Fallback,
    output: &Output,
) -> Result<Built, OpenError> {
    let attempts = match fallback {
        Fallback::OlderSnapshots => MAX_BASES,
        Fallback::None => 1,
    };
    let mut first_error = None;
    for base in choice.bases().into_iter().take(attempts) {
        let location = &found.snapshots[base.index].location;
        let built = match build_on(request, location, base.moment.revision, choice, output) {
            Ok(built) => built,
            Err(Failure::OfBase(error)) => {
                first_error.get_or_insert(error);
                continue;
            }
            Err(Failure::Other(error)) => return Err(first_error.unwrap_or(error)),
        };
        if let Some(OpenError { error, .. }) = first_error {
            let why = sanitize(&error.one_line()).into_owned();
            output.warn(format!(
                "an older snapshot leads to the same revision: {why}"
            ));
        }
        return Ok(built);
    }
    let none = || CliError::failed(format!("{} holds no snapshot", request.location)).into();
    Err(first_error.unwrap_or_else(none))
}

/// Returns the JSON of the moment that `source` has, if it is from a continuous backup.
pub(in crate::cli) fn document(source: &Source) -> Option<v1::ChosenMoment> {
    source.moment.map(|chosen| v1::ChosenMoment {
        revision: chosen.moment.revision,
        time: chosen.moment.time.to_string(),
        proven_revision: chosen.proven,
    })
}

enum Failure {
    /// An older snapshot may do better.
    OfBase(OpenError),
    Other(OpenError),
}

fn build_on(
    request: &SourceRequest,
    location: &SnapshotLocation,
    revision: i64,
    choice: Choice<'_, '_>,
    output: &Output,
) -> Result<Built, Failure> {
    let of_base = request.for_location(location);
    let opened = fetch_and_unpack(&of_base, output).map_err(|it| Failure::Other(it.into()))?;
    let base = opened.map_err(|error| {
        // A store may withhold one object, such as one that it has moved to an archive.
        if error.is_damage() || matches!(error, SourceError::Store(_) | SourceError::Missing(_)) {
            Failure::OfBase(error.into())
        } else {
            Failure::Other(error.into())
        }
    })?;
    let progress = output.progress(format!("apply segments to {}", sanitize(&location.name())));
    progress.length(choice.stop.revision.abs_diff(revision));
    let reached = |reached: i64| progress.position(reached.abs_diff(revision));
    let built = block_on(build(request, base, choice, &reached));
    match built.map_err(|error| Failure::Other(error.into()))? {
        Ok(built) => {
            progress.done();
            Ok(built)
        }
        Err(error) => {
            progress.failed();
            Err(failure(error, revision))
        }
    }
}

fn failure(error: MomentError, base: i64) -> Failure {
    let is_of_base = match &error {
        MomentError::Source(_) => false,
        MomentError::Base { .. } => true,
        // If nothing continues a snapshot, it may be the one that does not belong.
        MomentError::Segments { good, fault, .. } => {
            *good == base && *fault == SegmentFault::Damaged
        }
    };
    if is_of_base {
        Failure::OfBase(open_error(error))
    } else {
        Failure::Other(open_error(error))
    }
}

pub(super) fn open_error(error: MomentError) -> OpenError {
    let shown = CliError::failed(error.to_string());
    match error {
        MomentError::Source(error) => error.into(),
        MomentError::Base { .. } => OpenError {
            error: shown.fix("take another snapshot, or another copy of this one"),
            is_damage: true,
        },
        MomentError::Segments { good, fault, .. } => {
            let shown = match fault {
                SegmentFault::Encrypted => shown
                    .fix("name a file that has the secret key of the segments: --identity FILE"),
                SegmentFault::Unavailable => shown.fix("make it readable, and run this again"),
                SegmentFault::Damaged => shown,
            };
            OpenError {
                error: shown.fix(format!("to go without the later writes: --at {good}")),
                is_damage: fault == SegmentFault::Damaged,
            }
        }
    }
}

/// Says which moment was built. `time_asked` is the time that the operator has named.
pub(super) fn describe(built: &Built, time_asked: Option<Timestamp>, output: &Output) {
    for why in &built.skipped {
        output.warn(format!(
            "{}; another follower has the same revisions",
            sanitize(why)
        ));
    }
    let proof = match built.proven {
        Some(revision) => format!("It matches the cluster's HashKV up to revision {revision}."),
        None => "No HashKV of the cluster was recorded for it.".to_owned(),
    };
    let base = built.source.location.name();
    output.note(format!(
        "The moment is {}, from {}.",
        built.moment,
        sanitize(&base)
    ));
    output.note(proof);
    if let (Some(wanted), Some(next)) = (time_asked, built.next)
        && wanted.duration_since(next.since) > USUAL_UNCERTAINTY
    {
        output.warn(format!(
            "the follower was out of touch from {} to {}, so some writes before {} may be left out",
            time(next.since),
            time(next.arrived),
            time(wanted)
        ));
    }
}

/// A member that has lost its data may start as a new, empty cluster, which is then backed up too.
fn warn_of_lost_revisions(periods: &[Period<'_>], chosen: &Period<'_>, output: &Output) {
    let restorable = periods.iter().filter(|period| period.start().is_some());
    let highest = restorable.map(Period::end).max();
    if let Some(highest) = highest.filter(|it| it.revision > chosen.end().revision) {
        output.warn(format!(
            "the cluster was restored or began anew after {highest}; for its state before that: \
             --at {}",
            highest.revision
        ));
    }
}
