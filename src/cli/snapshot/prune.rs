//! `etcdha snapshot prune`.

use std::time::Duration;

use clap::Args;
use etcdha_clients::s3::S3Access;
use etcdha_formats::snapshot::Retention;
use etcdha_model::{SnapshotLocation, parse_duration};
use etcdha_plan::Context;
use etcdha_workflow::hosts::files::operator_node;
use etcdha_workflow::run::Run;
use etcdha_workflow::snapshot::store::{
    PruneDecision, PruneRequest, StoredSnapshot, is_intact, list_with_segments, plan,
};
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use super::list::{item, list_error, time, warn_of_future_dates};
use super::store_args::{self, StoreArgs};
use crate::cli::args::ChangeArgs;
use crate::cli::change::{Change, Changed, Scope, StateArgs};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Table};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

/// Remove old snapshots, never the newest good one
///
/// Each --keep rule keeps the newest snapshot of each of the last N periods (UTC) that have one.
/// All others are deleted. Clusters are counted separately. These are always kept: the newest good
/// snapshot of each cluster, damaged ones, those that etcdha did not save, and those dated in the
/// future. Segments of a continuous backup are kept from the oldest snapshot of --keep-last on.
///
/// Examples:
///   $ etcdha snapshot prune /var/backups/etcd --keep-last 6 --keep-daily 14 --keep-weekly 8
///   $ etcdha snapshot prune s3://etcd-backups/prod --keep-daily 30
///
/// Exit codes: 0 done or nothing to do, 3 refused or declined
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct PruneArgs {
    /// A directory, or s3://BUCKET/PREFIX
    #[arg(value_name = "LOCATION", value_parser = store_args::location_parser())]
    place: SnapshotLocation,

    #[command(flatten)]
    keep: KeepArgs,
    /// Remove parts of unfinished uploads that are older than this
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "24h",
        value_parser = parse_duration,
        help_heading = "Behaviour"
    )]
    uploads_older_than: Duration,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    store: StoreArgs,
}

/// How many snapshots are kept.
#[derive(Args, Clone, Copy, Debug)]
#[command(next_help_heading = "Keep")]
pub(super) struct KeepArgs {
    /// The newest N
    #[arg(long, value_name = "N", default_value_t, hide_default_value = true)]
    keep_last: usize,

    /// The newest of each of the last N hours that have one
    #[arg(long, value_name = "N", default_value_t, hide_default_value = true)]
    keep_hourly: usize,

    /// The newest of each of the last N days that have one
    #[arg(long, value_name = "N", default_value_t, hide_default_value = true)]
    keep_daily: usize,

    /// The newest of each of the last N weeks, from Monday, that have one
    #[arg(long, value_name = "N", default_value_t, hide_default_value = true)]
    keep_weekly: usize,
}

impl KeepArgs {
    pub(super) fn retention(self) -> Retention {
        Retention {
            last: self.keep_last,
            hourly: self.keep_hourly,
            daily: self.keep_daily,
            weekly: self.keep_weekly,
        }
    }
}

struct PruneReport(Vec<PruneDecision>);

fn result_label(evaluated: &PruneDecision) -> String {
    if !evaluated.is_ours {
        return "left alone".to_owned();
    }
    if evaluated.reasons.is_empty() {
        return "removed".to_owned();
    }
    let reasons: Vec<_> = evaluated.reasons.iter().map(ToString::to_string).collect();
    format!("kept: {}", reasons.join(", "))
}

impl Report for PruneReport {
    const KIND: &'static str = "SnapshotPruning";

    fn document(&self) -> impl Serialize {
        let evaluated = self.0.iter().map(|evaluated| v1::PrunedSnapshot {
            snapshot: item(&evaluated.stored),
            removed: evaluated.is_ours && evaluated.reasons.is_empty(),
            reasons: evaluated.reasons.iter().map(ToString::to_string).collect(),
        });
        v1::SnapshotPruning {
            snapshots: evaluated.collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        let mut table = Table::new(["TAKEN", "FILE", "STATE", "RESULT"]);
        for evaluated in &self.0 {
            let stored = &evaluated.stored;
            table.row([
                time(stored.taken_at),
                stored.location.name(),
                stored.state.to_string(),
                result_label(evaluated),
            ]);
        }
        page.table(&table);
    }
}

pub(super) fn run(args: &PruneArgs, session: &Session, output: &Output) -> Outcome {
    let store = args.store.access([&args.place])?;
    let request = PruneRequest {
        directory: args.place.clone(),
        retention: args.keep.retention(),
        saved: Vec::new(),
        upload_age: args
            .uploads_older_than
            .try_into()
            .unwrap_or(SignedDuration::MAX),
        now: Timestamp::now(),
    };
    let store = store.as_ref();
    block_on(prune(&request, store, args.change, &session.run, output))?
}

/// Lists, plans and removes snapshots. Also used by scheduled jobs.
pub(super) async fn prune(
    request: &PruneRequest,
    store: Option<&S3Access>,
    args: ChangeArgs,
    run: &Run,
    output: &Output,
) -> Outcome {
    let found = list_with_segments(&request.directory, store, request.now).await;
    let found = found.map_err(list_error)?;
    warn_of_future_dates(&found.snapshots, request.now, output);
    let is_good = async |stored: &StoredSnapshot| is_good(stored, store, output).await;
    let pruning = plan(request, found, is_good).await;
    let pruning = pruning.map_err(CliError::refusal)?;
    let context = Context {
        nodes: vec![operator_node()],
        store: store.cloned(),
        ..Context::default()
    };
    let change = Change {
        plan: pruning.plan,
        args,
        run,
        scope: Scope::local("snapshots"),
    };
    let changed = change.run(context, output).await?;
    if !matches!(changed, Changed::DryRun) && !args.dry_run {
        output.emit(&PruneReport(pruning.decisions))?;
    }
    Ok(ExitCode::Done)
}

/// Verifies the snapshot by reading all of it.
async fn is_good(stored: &StoredSnapshot, store: Option<&S3Access>, output: &Output) -> bool {
    let progress = output.progress(format!("verify {}", stored.location.name()));
    let is_good = is_intact(stored, store).await;
    if is_good {
        progress.done();
    } else {
        progress.failed();
    }
    is_good
}
