//! `etcdha snapshot list`.

use clap::Args;
use etcdha_backup::store::{ListError, SnapshotListing, State, StoredSnapshot};
use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_formats::snapshot::history::{Evidence, Relation};
use etcdha_formats::snapshot::packing::UnsupportedFormat;
use etcdha_model::SnapshotLocation;
use etcdha_model::request::{Backup, SnapshotRequest, WorkflowRequest};
use jiff::Timestamp;
use serde::Serialize;

use super::backups::{Backups, declared_cluster};
use super::periods::Periods;
use super::store_args::{self, StoreArgs};
use super::total_loss::Verdict;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Style, Table, bytes, count, sanitize};
use crate::cli::session::Session;

/// List the snapshots in a directory or a store, oldest first
///
/// STATE comes from the record beside each snapshot: proven (members confirmed its HashKV),
/// unproven (none could be compared), unrecorded (not saved by etcdha) or damaged (changed since it
/// was saved). Snapshots are not read completely; use `snapshot verify` for that. Snapshots dated
/// in the future are listed first. For a continuous backup, a second table shows the periods that
/// can be restored, and the gaps between them. CLUSTER also says if a snapshot is from before a restore
/// or an empty start, or is of another cluster than the newest.
///
/// Examples:
///   $ etcdha snapshot list /var/backups/etcd -o json | jq -r '.snapshots[-1].path'
///   $ etcdha snapshot list s3://etcd-backups/prod -o wide
///
/// Exit codes: 0 listed, 5 a snapshot is damaged
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ListArgs {
    /// A directory, NODE:/PATH or s3://BUCKET/PREFIX [default: this directory if it has snapshots,
    /// else the location of backup: in the cluster file]
    #[arg(value_name = "LOCATION", value_parser = store_args::listed_location_parser())]
    place: Option<SnapshotLocation>,

    #[command(flatten)]
    store: StoreArgs,
}

struct SnapshotList {
    snapshots: Vec<StoredSnapshot>,
    /// How each snapshot relates to the newest.
    relations: Vec<Relation>,
    /// How the table names each snapshot.
    labels: Vec<String>,
    others: Vec<(String, Option<UnsupportedFormat>)>,
    periods: Periods,
    /// The verdict on the newest snapshot.
    total_loss: Option<Verdict>,
}

impl Report for SnapshotList {
    const KIND: &'static str = "SnapshotList";

    fn document(&self) -> impl Serialize {
        let related = self.snapshots.iter().zip(&self.relations);
        v1::SnapshotList {
            snapshots: related.map(|(stored, it)| item(stored, *it)).collect(),
            periods: self.periods.periods(),
            gaps: self.periods.gaps(),
            total_loss: self.total_loss.as_ref().map(Verdict::document),
        }
    }

    fn page(&self, page: &mut Page) {
        if self.snapshots.is_empty() {
            page.line(match self.others.len() {
                0 => "No snapshots.".to_owned(),
                1 => "No snapshots; another file is there.".to_owned(),
                many => format!(
                    "No snapshots; {} other files are there.",
                    count(many as u64)
                ),
            });
            self.print_archives(page);
            return;
        }
        let header = ["TAKEN", "FILE", "CLUSTER", "REVISION", "SIZE", "STATE"];
        let mut table = Table::new(header).wide(["PACKED", "FROM", "ETCD", "HASHKV", "SHA256"]);
        let related = self.snapshots.iter().zip(&self.relations);
        for ((stored, relation), label) in related.zip(&self.labels) {
            table.row(cells(stored, *relation, label.clone()));
        }
        page.table(&table);
        self.periods.page(page);
        if let Some(verdict) = &self.total_loss {
            verdict.print(page, "The newest");
        }
        self.print_archives(page);
    }
}

impl SnapshotList {
    /// Lists files that may contain a snapshot but must be unpacked with another tool first.
    fn print_archives(&self, page: &mut Page) {
        for (name, foreign) in &self.others {
            if let Some(foreign) = foreign.filter(|it| it.may_contain_snapshot()) {
                page.hint(format!(
                    "{} is {foreign}: {}",
                    sanitize(name),
                    foreign.advice()
                ));
            }
        }
    }
}

fn cells(stored: &StoredSnapshot, relation: Relation, name: String) -> [String; 11] {
    let record = stored.record.as_ref();
    let cluster = record.map(|record| {
        let cluster = &record.cluster;
        let name = cluster.name.as_ref().unwrap_or(&cluster.id);
        match relation {
            Relation::SameHistory | Relation::Unknown => name.clone(),
            other => format!("{name} ({other})"),
        }
    });
    let revision = record.map(|record| count(u64::try_from(record.revision).unwrap_or(0)));
    let state = stored.state.to_string();
    [
        time(stored.taken_at),
        name,
        cluster.unwrap_or_default(),
        revision.unwrap_or_default(),
        bytes(stored.size),
        match stored.state {
            State::Proven => Style::Good.paint(&state),
            State::Unproven | State::Unrecorded => state,
            State::Damaged(_) => Style::Bad.paint(&sanitize(&state)),
        },
        record.map(encoding).unwrap_or_default(),
        record
            .map(|record| record.member.clone())
            .unwrap_or_default(),
        record
            .map(|record| record.etcd_version.clone())
            .unwrap_or_default(),
        record
            .map(|record| record.hash_kv.hash.to_string())
            .unwrap_or_default(),
        record
            .map(|record| record.sha256.clone())
            .unwrap_or_default(),
    ]
}

/// Describes compression and encryption, such as `zstd:3 age`; empty if there is neither.
fn encoding(record: &SnapshotRecord) -> String {
    let stored = record.stored.as_ref();
    let compression = stored.and_then(|stored| stored.compression.clone());
    let is_encrypted = stored.is_some_and(|stored| !stored.recipients.is_empty());
    let words = compression
        .into_iter()
        .chain(is_encrypted.then(|| "age".to_owned()));
    words.collect::<Vec<_>>().join(" ")
}

/// Formats a time for tables, in UTC to the second.
pub(super) fn time(at: Timestamp) -> String {
    at.strftime("%Y-%m-%d %H:%M:%SZ").to_string()
}

/// Converts a stored snapshot to its JSON form.
pub(super) fn item(stored: &StoredSnapshot, relation: Relation) -> v1::SnapshotItem {
    let (state, problem) = match &stored.state {
        State::Proven => ("proven", None),
        State::Unproven => ("unproven", None),
        State::Unrecorded => ("unrecorded", None),
        State::Damaged(why) => ("damaged", Some(why.clone())),
    };
    v1::SnapshotItem {
        path: stored.location.to_string(),
        taken_at: stored.taken_at.to_string(),
        size_bytes: stored.size,
        state: state.to_owned(),
        problem,
        history: relation.as_str(),
        record: stored.record.clone(),
    }
}

/// Says that the cluster has started empty. `lost` is the last snapshot from before that.
pub(super) fn started_empty(lost: &Evidence) -> String {
    let revision = lost.revision.unwrap_or_default();
    format!(
        "the cluster has lost its data and has started empty since the snapshot of {} (revision \
         {revision}); to get that data back: {}",
        time(lost.time.unwrap_or_default()),
        WorkflowRequest::restore_at(
            Backup::by_default(),
            etcdha_model::request::RestoreMoment::BeforeEmptyStart
        )
    )
}

/// Warns about snapshots and segments that are dated in the future.
pub(super) fn warn_of_future_dates(found: &SnapshotListing, now: Timestamp, output: &Output) {
    let ahead = found.snapshots.iter().filter(|it| it.is_future_dated(now));
    let names = ahead.map(|stored| stored.location.name());
    let names: Vec<_> = names.chain(found.future_segments.clone()).collect();
    let (Some(first), more) = (names.first(), names.len().saturating_sub(1)) else {
        return;
    };
    let (who, they) = match more {
        0 => (sanitize(first).into_owned(), "it says that it was"),
        more => (
            format!("{} and {more} more", sanitize(first)),
            "they say that they were",
        ),
    };
    output.warn(format!(
        "{who}: {they} taken later than now, {}: this host's clock, or that of the host that saved, is or was \
         wrong. Not counted as the newest, and never pruned",
        time(now)
    ));
}

/// Converts an error from listing a location.
pub(super) fn list_error(error: ListError) -> CliError {
    match error {
        ListError::Store(error) => store_args::store_error(&error),
        ListError::File(_) | ListError::NoStore(_) => CliError::from(error),
    }
}

/// Without a location, the command has always listed the working directory, and still does so if there
/// is anything to list or nothing is declared.
fn find(args: &ListArgs, session: &Session) -> Result<(Backups, SnapshotListing), CliError> {
    let list = |place: Option<&SnapshotLocation>| {
        let backups = Backups::find(place, &args.store, session)?;
        let found = backups.list(true)?;
        Ok::<_, CliError>((backups, found))
    };
    if let Some(place) = &args.place {
        return list(Some(place));
    }
    let here = list(Some(&std::path::absolute(".")?.into()))?;
    let Some(backup) = declared_cluster(session).and_then(|spec| spec.backup) else {
        return Ok(here);
    };
    if here.1.snapshots.is_empty() {
        return list(None);
    }
    session.output().warn(sanitize(&format!(
        "these are the snapshots in this directory; for the cluster's backups: {}",
        SnapshotRequest::List(Some(backup.location.to_string()))
    )));
    Ok(here)
}

pub(super) fn run(args: &ListArgs, session: &Session, output: &Output) -> Outcome {
    let (backups, found) = find(args, session)?;
    let now = Timestamp::now();
    let (periods, relations) = (Periods::of(&found, now), found.relations(now));
    warn_of_future_dates(&found, now, output);
    let lost = found.last_before_empty_start(now);
    if let Some(record) = lost.and_then(|stored| stored.record.as_ref()) {
        output.warn(started_empty(&Evidence::of_record(record)));
    }
    let others = found.others;
    let snapshots = found.snapshots;
    let damaged = |stored: &StoredSnapshot| matches!(stored.state, State::Damaged(_));
    let code = if snapshots.iter().any(damaged) {
        ExitCode::Problems
    } else {
        ExitCode::Done
    };
    let total_loss = snapshots
        .last()
        .map(|it| Verdict::of_listed(it, &backups, session));
    output.emit(&SnapshotList {
        labels: Vec::from_iter(snapshots.iter().map(|it| backups.label(&it.location))),
        snapshots,
        relations,
        others,
        periods,
        total_loss,
    })?;
    Ok(code)
}
