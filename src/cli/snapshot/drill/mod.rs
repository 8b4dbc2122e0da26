//! `etcdha snapshot drill`.

mod report;

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use clap::Args;
use etcdha_backup::source::Source;
use etcdha_backup::store::StoredSnapshot;
use etcdha_model::{SnapshotLocation, parse_duration};
use etcdha_workflow::snapshot;
use etcdha_workflow::snapshot::drill::{
    DrillError, DrillEvents, DrillOutcome, DrillPlan, DrillRequest, DrillResult, Phase, SpotKey,
    choose, find_program, observe, write_metrics,
};
use etcdha_workflow::snapshot::restore::ObserveError;
use jiff::Timestamp;

use self::report::{DrillReport, PlanReport};
use super::backups::Backups;
use super::moment_args::MomentArgs;
use super::refused;
use super::selection::{self, Purpose};
use super::source::OpenError;
use super::store_args::{self, StoreArgs};
use super::total_loss::Verdict;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Output, Progress, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

/// Prove that a snapshot works, by starting a temporary etcd from it
///
/// Restores the newest snapshot of a directory, or the one that you name, below --scratch (mode
/// 0700). Starts a real etcd on it, on a loopback port that only this run can use. Compares HashKV,
/// revision, keys, leases, users, roles, alarms and the spot keys with the file. Then deletes
/// everything and prints how long the recovery took. No cluster is touched. If the directory has a
/// continuous backup, its segments are added to that snapshot, so the latest moment is drilled.
///
/// It also decrypts the files beside the snapshot, checks their keys, and says whether the backup
/// would survive the loss of all hosts.
///
/// etcd is the program named with --etcd-binary, or the first in PATH. It must be of the release that
/// wrote the snapshot, or of the next minor release. It ends with etcdha, even if that is killed.
///
/// Examples:
///   $ etcdha snapshot drill /var/backups/etcd --spot-key /registry/namespaces/default
///   $ etcdha snapshot drill etcd.db --etcd-binary /opt/etcd/etcd -o json | jq .recoverySeconds
///   $ etcdha snapshot drill /var/backups/etcd \
///       --metrics-file /var/lib/prometheus/node-exporter/etcdha-drill.prom
///
/// Exit codes: 0 the backup works; 1 the drill could not run; 3 refused; 5 the backup does not
/// work: the snapshot or its files are damaged, the server's data differs, or a spot key is missing
/// or wrong
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct DrillArgs {
    /// A snapshot, or a directory of backups: a path, NODE:/PATH or s3://BUCKET/PREFIX [default: the
    /// location of backup: in the cluster file, else /var/backups/etcd on its hosts]
    #[arg(value_name = "PATH", value_parser = store_args::listed_location_parser())]
    path: Option<SnapshotLocation>,

    /// Secret key that the snapshot is encrypted to, from snapshot keygen; mode 0600 [default:
    /// backup.key beside the cluster file]
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    identity: Option<PathBuf>,

    /// The etcd to boot [default: the first one in PATH]
    #[arg(long = "etcd-binary", value_name = "FILE", help_heading = "Target")]
    etcd: Option<PathBuf>,

    /// Directory to restore in. Use a disk like etcd's to get a realistic recovery time
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/var/tmp",
        help_heading = "Target"
    )]
    scratch: PathBuf,

    /// A key that must exist, as etcd stores it; may be repeated. KEY/ matches any key below it,
    /// and KEY=sha256:HEX also checks the value
    #[arg(long, value_name = "KEY", help_heading = "Behaviour")]
    spot_key: Vec<SpotKey>,

    /// Time limit for the whole drill, such as 90s or 30m
    #[arg(long = "wait", value_name = "DURATION", default_value = "30m", value_parser = parse_deadline,
        help_heading = "Behaviour")]
    deadline: Duration,

    /// Write metrics for the textfile collector of Prometheus' node exporter
    #[arg(long, value_name = "FILE", help_heading = "Behaviour")]
    metrics_file: Option<PathBuf>,

    /// Print the snapshot and the etcd that would be used, and stop
    #[arg(long, help_heading = "Behaviour")]
    dry_run: bool,

    #[command(flatten)]
    moment: MomentArgs,
    #[command(flatten)]
    store: StoreArgs,
}

fn parse_deadline(text: &str) -> Result<Duration, String> {
    match parse_duration(text) {
        Ok(Duration::ZERO) => Err("expected a positive duration, such as 30m".to_owned()),
        Ok(duration) => Ok(duration),
        Err(error) => Err(error.to_string()),
    }
}

impl DrillArgs {
    fn request(&self) -> DrillRequest {
        DrillRequest {
            etcd: self.etcd.clone(),
            search: std::env::var_os("PATH"),
            spot_keys: self.spot_key.clone(),
            scratch: self.scratch.clone(),
            deadline: self.deadline,
        }
    }
}

pub(super) fn run(args: &DrillArgs, session: &Session, output: &Output) -> Outcome {
    let request = args.request();
    let planned = make_plan(args, &request, session, output);
    if args.dry_run {
        output.emit(&PlanReport(&planned?.0))?;
        return Ok(ExitCode::Done);
    }
    let made = planned.and_then(|(plan, backups)| {
        let drilled = drill(&plan, output)?;
        let total_loss = Verdict::of_opened(&plan.source, &backups, session)?;
        Ok((plan, drilled, total_loss))
    });
    let (plan, drilled, total_loss) = made.inspect_err(|error| {
        // An interrupted drill says nothing about the backup.
        if error.exit_code() != ExitCode::Interrupted {
            args.export_metrics(DrillOutcome::Failed, output);
        }
    })?;
    let report = DrillReport {
        plan: &plan,
        drilled: &drilled,
        total_loss: &total_loss,
        now: Timestamp::now(),
    };
    let (outcome, code) = if report.is_proven() {
        (DrillOutcome::Verified(&plan, &drilled), ExitCode::Done)
    } else {
        (DrillOutcome::Failed, ExitCode::Problems)
    };
    args.export_metrics(outcome, output);
    output.emit(&report)?;
    Ok(code)
}

impl DrillArgs {
    /// Writes the metrics file. A failure is only a warning: the drill's result matters more.
    fn export_metrics(&self, ended: DrillOutcome<'_>, output: &Output) {
        let Some(path) = &self.metrics_file else {
            return;
        };
        if let Err(error) = write_metrics(path, ended, Timestamp::now()) {
            let cause = std::error::Error::source(&error);
            let cause = cause.map_or(String::new(), |cause| format!(": {cause}"));
            output.warn(format!("the metrics are not written: {error}{cause}"));
        }
    }
}

/// Observes and plans. The etcd program is run first, before signal handlers are installed: until
/// then a signal ends this run immediately, and the program with it.
fn make_plan(
    args: &DrillArgs,
    request: &DrillRequest,
    session: &Session,
    output: &Output,
) -> Result<(DrillPlan, Backups), CliError> {
    let program = find_program(request.etcd.as_deref(), request.search.as_deref())
        .map_err(CliError::refusal)?;
    let mut backups = Backups::find(args.path.as_ref(), &args.store, session)?;
    backups.use_identity(args.identity.as_deref(), session);
    backups.request.scratch = Some(args.scratch.clone());
    let (stored, source) = open(&backups, &args.moment, output)?;
    let progress = output.progress(format!("read {}", stored.location));
    let watch = |done: u64, total: u64| {
        progress.length(total);
        progress.position(done.min(total));
        !etcdha_host::interrupt::is_requested()
    };
    let observed = block_on(async { observe(request, &source, &program, &watch) })?;
    let observed = match observed {
        Ok(observed) => observed,
        Err(error) => {
            progress.failed();
            return Err(match error {
                ObserveError::Interrupted => CliError::interrupted(),
                ObserveError::File(error) => CliError::from(error),
            });
        }
    };
    progress.done();
    let plan =
        snapshot::drill::plan(request, stored, source, program, observed).map_err(refused)?;
    for warning in &plan.warnings {
        output.warn(warning);
    }
    Ok((plan, backups))
}

/// Opens what a restore would read, and returns it with the snapshot that it is built on.
fn open(
    backups: &Backups,
    wanted: &MomentArgs,
    output: &Output,
) -> Result<(StoredSnapshot, Source), CliError> {
    let place = &backups.request.location;
    let mut snapshots = if backups.is_directory {
        backups.list(false)?.snapshots
    } else {
        Vec::from_iter(backups.examine()?)
    };
    if wanted.is_empty() || snapshots.is_empty() {
        choose(place, snapshots.last().cloned()).map_err(refused)?;
    }
    let source = selection::open(backups, wanted, Purpose::Check, output);
    let source = source.map_err(OpenError::into_cli_error)?;
    snapshots.retain(|stored| stored.location.name() == source.location.name());
    if snapshots.is_empty() {
        // A job has saved it in the meantime.
        snapshots.extend(backups.with_snapshot(&source.location).examine()?);
    }
    let stored = choose(place, snapshots.pop()).map_err(refused)?;
    Ok((stored, source))
}

fn drill(plan: &DrillPlan, output: &Output) -> Result<DrillResult, CliError> {
    let events = ProgressEvents::new(output);
    let drilled = block_on(snapshot::drill::drill(plan, &events))?;
    events.ended(drilled.is_ok());
    drilled.map_err(|error| {
        let shown = CliError::failed(format!("{} was not proven: {error}", plan.stored.location));
        let fix = match &error {
            DrillError::TimedOut(_) => "give it more time: --wait DURATION",
            DrillError::Server(_) => {
                "see what it says above; --etcd-binary PATH names another etcd, -v logs more"
            }
            DrillError::Restore(_) | DrillError::File(_) => {
                "check the scratch directory's disk, or name another: --scratch DIR"
            }
            DrillError::Cluster(_) | DrillError::Read(_) | DrillError::TaskFailed(_) => {
                "run it again"
            }
        };
        shown.cause(&error).fix(fix)
    })
}

/// Shows the progress of a drill on stderr.
struct ProgressEvents<'a> {
    output: &'a Output,
    running: Mutex<Option<Progress>>,
}

impl<'a> ProgressEvents<'a> {
    fn new(output: &'a Output) -> Self {
        let running = Mutex::new(None);
        Self { output, running }
    }

    fn switch_to(&self, next: Option<Progress>) -> Option<Progress> {
        let mut running = self.running.lock().ok()?;
        std::mem::replace(&mut *running, next)
    }

    fn ended(&self, succeeded: bool) {
        match self.switch_to(None) {
            Some(last) if succeeded => last.done(),
            Some(last) => last.failed(),
            None => {}
        }
    }
}

impl DrillEvents for ProgressEvents<'_> {
    fn begins(&self, phase: Phase) {
        self.ended(true);
        let label = match phase {
            Phase::Restore => "restore into the scratch directory",
            Phase::Boot => "boot etcd from it",
            Phase::Compare => "compare what it holds with the snapshot",
        };
        self.switch_to(Some(self.output.progress(label)));
    }

    fn progress(&self, progress: etcdha_engine::Progress) {
        let Ok(running) = self.running.lock() else {
            return;
        };
        if let Some(running) = running.as_ref() {
            running.length(progress.total);
            running.position(progress.done.min(progress.total));
        }
    }

    fn swept(&self, path: &std::path::Path) {
        let path = path.display().to_string();
        self.output.note(format!(
            "Removed {}, which a killed drill had left.",
            sanitize(&path)
        ));
    }
}
