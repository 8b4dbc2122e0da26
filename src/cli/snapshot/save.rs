//! `etcdha snapshot save`.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::sync::Mutex;
use std::time::Instant;

use clap::Args;
use etcdha_backup::save::{
    Candidate, FailedMember, ObserveError, SaveError, SaveEvents, SavePlan, SaveRequest, Saved,
    Transfer,
};
use etcdha_clients::etcd::ClusterAccess;
use etcdha_formats::snapshot::packing::PackOptions;
use etcdha_inventory::Part;
use etcdha_model::request::Query;
use etcdha_model::{ClientUrl, SnapshotLocation};
use etcdha_workflow::Cluster;
use etcdha_workflow::hosts::survey::Survey;
use etcdha_workflow::snapshot::files::FileSources;
use jiff::Timestamp;

use super::backups::named_or_declared_store;
use super::known_keys::remember_keys;
use super::pack_args::PackArgs;
use super::save_report::{PlanReport, SavedReport, is_timeout, role};
use super::store_args::{self, StoreArgs};
use crate::cli::args::EtcdArgs;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Output, Progress, bytes, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{cluster_source, etcd};

/// Save a snapshot of the cluster and verify it against the members
///
/// Asks a healthy member that is not the leader first, then the others. Compares the digest of the
/// snapshot with the server's, reads it back, and compares its HashKV with another member's.
/// Only then does the file get its name, mode 0600, because it contains every Secret of the cluster.
/// The record beside it (FILE.json) describes it. With compression or encryption, the plain data
/// never has a file name on disk. In an S3 store, the object appears when it is complete and checked.
///
/// It is encrypted for the recipients of the cluster file, or for those that you name. Then the CAs,
/// keys and manifests are saved too, encrypted on their hosts, so that `etcdha restore` can rebuild a
/// cluster that has lost all its hosts.
///
/// Examples:
///   $ etcdha snapshot save /var/backups/etcd/          # etcd-20260203T040506Z.db
///   $ etcdha snapshot save before-upgrade.db --endpoint https://10.0.0.2:2379
///   $ etcdha snapshot save /var/backups/etcd --to s3://etcd-backups/prod --compress zstd \
///       --recipient age1…
///
/// Exit codes: 0 saved (the report, or proven in -o json, says whether members confirmed it); 1
/// nothing was saved, or a copy is missing; 3 refused; 5 saved, but members disagree about the data
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct SaveArgs {
    /// A new file, a directory or s3://BUCKET/PREFIX. In a directory, the file is named after the
    /// cluster and the time. End a directory with / to have it created [default: the store of
    /// backup: in the cluster file]
    #[arg(value_name = "PATH", value_parser = store_args::location_parser())]
    path: Option<SnapshotLocation>,

    /// Put a copy into this directory or s3://BUCKET/PREFIX, too; may be repeated
    #[arg(long, value_name = "LOCATION", value_parser = store_args::location_parser(), help_heading = "Target")]
    to: Vec<SnapshotLocation>,

    #[command(flatten)]
    pack: PackArgs,

    /// Ask only this member [default: a healthy member that is not the leader, then the others]
    #[arg(long, value_name = "URL", help_heading = "Behaviour")]
    endpoint: Option<ClientUrl>,

    /// Print the member that would be asked and the file's path, and stop
    #[arg(long, help_heading = "Behaviour")]
    dry_run: bool,

    #[command(flatten)]
    etcd: EtcdArgs,
    #[command(flatten)]
    store: StoreArgs,
}

pub(super) fn run(args: &SaveArgs, session: &Session, output: &Output) -> Outcome {
    let location = named_or_declared_store(args.path.as_ref(), session)?;
    let spec = cluster_source::load_optional(session)?;
    let mut flags = args.etcd.clone();
    if let Some(endpoint) = &args.endpoint
        && endpoint.to_string().starts_with("http://")
        && spec.is_none()
        && !etcd::names_endpoints(&flags)
    {
        // Such a member needs no CA, so nothing has to be looked for on this host.
        flags.endpoints.push(endpoint.clone().into());
    }
    let survey = Survey::of(&[Part::Etcd, Part::Runs]);
    let observation = spec.as_ref().map(|spec| survey.begin(spec));
    let mut access = etcd::access_or_this_host(&flags, spec.as_ref())?;
    if let (Some(endpoint), true) = (&args.endpoint, flags.endpoints.is_empty()) {
        // If the given endpoint is reachable, it also provides the list of the other members.
        access.endpoints.insert(0, endpoint.clone());
    }
    let places = || args.to.iter().chain([&location]);
    let store = args.store.completed(session, places()).access(places())?;
    let backup = spec.as_ref().and_then(|spec| spec.backup.as_ref());
    let mut encoding = args.pack.packing_for(places(), backup)?;
    if let Some(spec) = &spec {
        session.run.ensure_current_recipients(spec)?;
    }
    if args.path.is_none() {
        encoding.compression = encoding.compression.or(backup.and_then(|it| it.compress));
    }
    let request = SaveRequest {
        copies: args.to.clone(),
        scratch: args.pack.scratch.clone(),
        store,
        endpoint: args.endpoint.clone(),
        ..request_for(spec.as_ref(), location, encoding, session)?
    };
    block_on(async {
        let plan = make_plan(&request, &access, output).await?;
        drop(observation);
        if args.dry_run {
            output.emit(&PlanReport(&plan))?;
            return Ok(ExitCode::Done);
        }
        let saved = execute(&plan, &request, &access, output).await?;
        if let Some(spec) = &spec {
            remember_keys(spec, session);
        }
        output.emit(&SavedReport {
            saved: &saved,
            is_complete: None,
        })?;
        Ok(
            match (
                saved.comparison.different.as_slice(),
                saved.missing.as_slice(),
            ) {
                ([], []) => ExitCode::Done,
                ([], _) => ExitCode::Failed,
                _ => ExitCode::Problems,
            },
        )
    })?
}

/// Returns the request from which every command starts. With recipients, it includes the files for a
/// rebuild.
pub(super) fn request_for(
    spec: Option<&Cluster>,
    location: SnapshotLocation,
    encoding: PackOptions,
    session: &Session,
) -> Result<SaveRequest, CliError> {
    Ok(SaveRequest {
        location,
        copies: Vec::new(),
        encoding,
        hosts: file_sources(spec, session)?.reader(),
        scratch: None,
        spares_etcd: false,
        store: None,
        endpoint: None,
        cluster_name: spec.map(|spec| spec.name.clone()),
        now: Timestamp::now(),
    })
}

/// Returns where the files for a rebuild are found: on the cluster's hosts, or else on this one.
pub(super) fn file_sources(
    spec: Option<&Cluster>,
    session: &Session,
) -> Result<FileSources, CliError> {
    let Some(spec) = spec else {
        return Ok(FileSources::default());
    };
    Ok(FileSources {
        cluster: cluster_source::read(session)?.map(|file| (spec.clone(), file.path)),
        carried: None,
    })
}

/// Observes the cluster and the destinations, plans, and prints the plan's warnings.
async fn make_plan(
    request: &SaveRequest,
    access: &ClusterAccess,
    output: &Output,
) -> Result<SavePlan, CliError> {
    let observed = etcdha_backup::save::observe(request, access).await;
    let observed = observed.map_err(|error| match error {
        ObserveError::Cluster(error) => etcd::cluster_error(&error),
        ObserveError::File(error) => file_error(
            error,
            "move what is there away, or name another path for the snapshot",
        ),
        ObserveError::Store(error) => store_args::store_error(&error),
        ObserveError::NoStore(_) => CliError::from(error),
    })?;
    let plan = etcdha_backup::save::plan(request, observed).map_err(CliError::refusal)?;
    for warning in &plan.warnings {
        output.warn(warning);
    }
    Ok(plan)
}

async fn execute(
    plan: &SavePlan,
    request: &SaveRequest,
    access: &ClusterAccess,
    output: &Output,
) -> Result<Saved, CliError> {
    let events = ProgressEvents::new(output);
    let store = request.store.as_ref();
    let saved = etcdha_backup::save::save(plan, access, store, request.now, &events).await;
    let saved = saved.map_err(save_error)?;
    events.done();
    Ok(saved)
}

/// Saves a snapshot and prints the report, as the command does.
pub(super) async fn save_now(
    request: &SaveRequest,
    access: &ClusterAccess,
    output: &Output,
) -> Result<Saved, CliError> {
    let saved = save_unreported(request, access, output).await?;
    output.emit(&SavedReport {
        saved: &saved,
        is_complete: None,
    })?;
    Ok(saved)
}

/// Saves a snapshot without printing a report, for commands that have their own.
pub(in crate::cli) async fn save_unreported(
    request: &SaveRequest,
    access: &ClusterAccess,
    output: &Output,
) -> Result<Saved, CliError> {
    let plan = make_plan(request, access, output).await?;
    execute(&plan, request, access, output).await
}

/// Converts a file error and adds `fix`, unless it has generic advice already, as a full disk or a
/// missing permission does.
pub(in crate::cli) fn file_error(error: impl Error + 'static, fix: &str) -> CliError {
    let cause = error
        .source()
        .and_then(|cause| cause.downcast_ref::<io::Error>());
    let is_advised = matches!(
        cause.map(io::Error::kind),
        Some(ErrorKind::PermissionDenied | ErrorKind::StorageFull | ErrorKind::ReadOnlyFilesystem)
    );
    if is_advised {
        CliError::from(error)
    } else {
        CliError::from(error).fix(fix)
    }
}

fn save_error(error: SaveError) -> CliError {
    match error {
        SaveError::File(error) => file_error(error, "name another path, then run it again"),
        SaveError::Store(error) => store_args::store_error(&error),
        SaveError::AllFailed(failed) => {
            let shown = CliError::failed("no member gave a good snapshot; nothing was saved");
            let shown = failed.iter().fold(shown, |shown, failed| {
                shown.detail(format!("{}: {}", failed.member, failed.why))
            });
            shown.fix(if failed.iter().any(|failed| is_timeout(&failed.why)) {
                "give the members more time: --timeout 60s".to_owned()
            } else {
                format!("check {}, and run it again", Query::Status)
            })
        }
    }
}

/// Shows the progress of a save on stderr.
struct ProgressEvents<'a> {
    output: &'a Output,
    running: Mutex<Option<Running>>,
}

struct Running {
    progress: Progress,
    since: Instant,
}

impl<'a> ProgressEvents<'a> {
    fn new(output: &'a Output) -> Self {
        let running = Mutex::new(None);
        Self { output, running }
    }

    /// Finishes the current progress indicator and starts the next, if any.
    fn switch_to(&self, label: Option<String>) {
        let Ok(mut running) = self.running.lock() else {
            return;
        };
        if let Some(before) = running.take() {
            before.progress.done();
        }
        *running = label.map(|label| Running {
            progress: self.output.progress(label),
            since: Instant::now(),
        });
    }

    fn done(&self) {
        self.switch_to(None);
    }
}

impl SaveEvents for ProgressEvents<'_> {
    fn fetching(&self, candidate: &Candidate) {
        let Candidate { name, endpoint, .. } = candidate;
        self.switch_to(Some(format!(
            "fetch from {name} ({}) {endpoint}",
            role(candidate)
        )));
    }

    fn transferred(&self, transfer: Transfer) {
        let Ok(running) = self.running.lock() else {
            return;
        };
        let Some(running) = running.as_ref() else {
            return;
        };
        running.progress.length(transfer.total);
        running.progress.position(transfer.received);
        running
            .progress
            .message(rate(transfer, running.since.elapsed().as_secs_f64()));
    }

    fn failed(&self, failed: &FailedMember) {
        if let Ok(mut running) = self.running.lock()
            && let Some(before) = running.take()
        {
            before.progress.failed();
        }
        self.output
            .warn(format!("{}: {}", failed.member, sanitize(&failed.why)));
    }

    fn verifying(&self) {
        self.switch_to(Some("read back and verify".to_owned()));
    }

    fn comparing(&self) {
        self.switch_to(Some("compare HashKV with a member".to_owned()));
    }

    fn encoding(&self) {
        self.switch_to(Some("pack".to_owned()));
    }

    fn storing(&self, place: &SnapshotLocation) {
        self.switch_to(Some(format!("put {}", sanitize(&place.to_string()))));
    }
}

/// `120 MB of 1.0 GB, 240 MB/s, 4 s left`.
#[expect(clippy::cast_precision_loss, reason = "a rate for people")]
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rate for people"
)]
fn rate(transfer: Transfer, seconds: f64) -> String {
    let Transfer { received, total } = transfer;
    let known = format!("{} of {}", bytes(received), bytes(total));
    if seconds < 0.5 || received == 0 {
        return known;
    }
    let rate = received as f64 / seconds;
    let left = total.saturating_sub(received) as f64 / rate;
    format!("{known}, {}/s, {left:.0} s left", bytes(rate as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_shown_once_it_is_known() {
        let transfer = Transfer {
            received: 120 << 20,
            total: 360 << 20,
        };
        assert_eq!(rate(transfer, 0.1), "120 MiB of 360 MiB");
        assert_eq!(
            rate(transfer, 2.0),
            "120 MiB of 360 MiB, 60 MiB/s, 4 s left"
        );
    }
}
