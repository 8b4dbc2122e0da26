//! `etcdha frontend run`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use clap::Args;
use etcdha_balancer::controller::{
    Change, ControllerConfig, Drained, SharedStatus, StatusOutput, change_channel,
    run as look_after,
};
use etcdha_model::Frontend;
use etcdha_model::request::FrontEndRequest;
use etcdha_planner::commands::frontend::published::copy_path;
use etcdha_planner::frontend_files::config_path;
use etcdha_workflow::frontend::local::{
    declaration_hash, drains_file, follow_masters, load_drains, trust,
};
use jiff::Timestamp;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use super::controller_client::{Listen, listen as listen_address};
use super::log::Log;
use super::target::TargetArgs;
use crate::cli::change::StateArgs;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// How often the files are polled for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How often a worker that `node join` has set up asks for the masters.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(10);

/// Run the front end: check the apiservers and keep the kernel's table up to date
///
/// Deletes an apiserver that does not answer, which resets its connections. Sends no new
/// connections to one that is not ready. If none is ready, tries those that answer, or else all.
/// Repairs changes made by others. Loads a changed file, replaced certificates and `frontend drain`
/// without a restart, also on SIGHUP. On SIGTERM the rules stay in the kernel; `frontend remove`
/// removes them. Serves a status page, /metrics, /status.json and /healthz on this host.
///
/// On a worker that `node join` has set up, it also follows the masters that `apply` publishes.
///
/// Example:
///   $ etcdha frontend run --config /etc/etcdha/frontend/frontend.yaml
///
/// Exit codes: 0 stopped by a signal, 1 failed
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ControllerArgs {
    #[command(flatten)]
    target: TargetArgs,

    /// Where to serve the page, /metrics, /status.json and /healthz, or off
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "127.0.0.1:10269",
        value_parser = listen_address,
        help_heading = "Behaviour"
    )]
    listen: Listen,

    #[command(flatten)]
    state: StateArgs,
}

pub(super) fn run(args: &ControllerArgs, session: &Session, output: &Output) -> Outcome {
    let target = args.target.resolve(session)?;
    if target.frontend.services.is_empty() || args.target.lacks_servers() {
        return Err(CliError::usage("there is nothing to balance")
            .fix("name a virtual address and its apiservers"));
    }
    // A single thread: there is little to do, and more threads would cost memory.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| CliError::failed("start the runtime").cause(&error))?;
    runtime.block_on(async {
        let (send, changes) = change_channel();
        let drains_file = drains_file(&args.state.dir());
        let may_follow = target.path == Some(config_path());
        // Stat the files before reading them, so that no change goes unnoticed.
        let mut watcher = Watcher {
            args,
            session,
            declared: WatchedFiles::of(target.path.as_deref(), &target.frontend),
            path: target.path,
            drains: WatchedFiles::from([drains_file.clone()]),
            drains_file: drains_file.clone(),
            has_error: false,
        };
        // The node must reach its apiservers even if these files are invalid, so start anyway. They
        // are loaded once they are fixed.
        let trusted = trust(&target.frontend).map_err(CliError::from);
        let drained = drained(&drains_file);
        let errors = [trusted.as_ref().err(), drained.as_ref().err()];
        for error in errors.into_iter().flatten() {
            watcher.has_error = true;
            // The channel has capacity for both.
            let _ = send.try_send(Change::Unusable(error.one_line()));
        }
        let declared = declaration(target.frontend, trusted.ok());
        let drained = drained.unwrap_or_default();
        let mut log = Log::new(output);
        let status = Arc::new(SharedStatus::default());
        let status_server = StatusOutput {
            status: Arc::clone(&status),
            listen: args.listen.address(),
        };
        let controller = look_after(
            declared,
            drained,
            status_server,
            changes,
            shutdown_signal()?,
            |event| {
                log.record(&event);
            },
        );
        tokio::select! {
            done = controller => done.map_err(CliError::from)?,
            never = watcher.watch(send, &status) => never?,
            () = follow(output), if may_follow => {}
        }
        Ok(ExitCode::Done)
    })
}

/// Keeps the copy of the published masters up to date, which the [`Watcher`] then loads. Reports only
/// the first of several failures in a row, and never returns.
async fn follow(output: &Output) {
    let mut has_failed = false;
    loop {
        tokio::time::sleep(FOLLOW_INTERVAL).await;
        let error = Box::pin(follow_masters()).await.err();
        let is_repeated = std::mem::replace(&mut has_failed, error.is_some());
        if let Some(error) = error.filter(|_| !is_repeated) {
            let why = CliError::from(error).one_line();
            output.warn(format!("the servers stay as they are: {why}"));
        }
    }
}

/// Returns a future that completes on SIGTERM or SIGINT.
fn shutdown_signal() -> Result<impl Future<Output = ()>, CliError> {
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

fn listen(kind: SignalKind) -> Result<Signal, CliError> {
    signal(kind).map_err(|error| CliError::failed("listen for signals").cause(&error))
}

fn declaration(
    frontend: Frontend,
    trust: Option<etcdha_workflow::frontend::local::TlsTrust>,
) -> ControllerConfig {
    ControllerConfig {
        hash: declaration_hash(&frontend),
        frontend,
        trust,
    }
}

/// Loads the manually drained servers, and how long each has been drained.
fn drained(file: &Path) -> Result<Drained, CliError> {
    let drains = load_drains(file).map_err(CliError::from)?;
    Ok(drains.elapsed(Timestamp::now()))
}

/// Watched files, each with its last seen modification time and size.
#[derive(Clone, Debug, PartialEq, Eq)]
struct WatchedFiles(Vec<(PathBuf, Option<(SystemTime, u64)>)>);

impl WatchedFiles {
    /// The files of a declaration: its own, and the certificates it names, which a kubelet may
    /// renew.
    fn of(path: Option<&Path>, frontend: &Frontend) -> Self {
        let trust = &frontend.probe.trust;
        let identity = trust.identity.iter().flat_map(|(cert, key)| [cert, key]);
        let ca = (!trust.insecure).then_some(&trust.ca);
        let copy = path.filter(|it| *it == config_path()).map(|_| copy_path());
        let all = path.into_iter().map(Path::to_owned).chain(copy);
        Self::from(all.chain(ca.into_iter().chain(identity).cloned()))
    }

    /// Replaces the watched files. Those that stay keep their old stamps, so that a pending change
    /// is still detected.
    fn replace_with(&mut self, mut others: Self) {
        for (path, seen) in &mut others.0 {
            if let Some((_, before)) = self.0.iter().find(|(known, _)| known == path) {
                *seen = *before;
            }
        }
        *self = others;
    }

    fn from(paths: impl IntoIterator<Item = PathBuf>) -> Self {
        let stamped = paths.into_iter().map(|path| {
            let stamp = stamp(&path);
            (path, stamp)
        });
        Self(stamped.collect())
    }

    /// True if any file has changed since the last call.
    fn changed(&mut self) -> bool {
        let mut changed = false;
        for (path, seen) in &mut self.0 {
            let now = stamp(path);
            changed |= std::mem::replace(seen, now) != now;
        }
        changed
    }
}

/// Returns the modification time and size of a file.
fn stamp(path: &Path) -> Option<(SystemTime, u64)> {
    let metadata = std::fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

/// Reloads the files when they change, or on SIGHUP.
struct Watcher<'a> {
    args: &'a ControllerArgs,
    session: &'a Session,
    path: Option<PathBuf>,
    declared: WatchedFiles,
    drains_file: PathBuf,
    drains: WatchedFiles,
    /// True while one of the files is invalid. Then the next change reloads all of them, so that
    /// the reported status is complete.
    has_error: bool,
}

impl Watcher<'_> {
    /// Sends changes to the controller. Only returns on an error.
    async fn watch(
        mut self,
        send: mpsc::Sender<Change>,
        status: &SharedStatus,
    ) -> Result<(), CliError> {
        let mut hangup = listen(SignalKind::hangup())?;
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        loop {
            let (is_sighup, has_new_config) = tokio::select! {
                _ = hangup.recv() => (true, self.declared.changed()),
                _ = ticks.tick() => (false, self.declared.changed()),
                // `frontend drain` asks for the report until that shows its change.
                () = status.report_requests.notified() => (false, false),
            };
            let changed = (has_new_config, self.drains.changed());
            let all = is_sighup || self.has_error && changed != (false, false);
            let mut changes = Vec::new();
            if changed.0 || all {
                changes.push(self.read().map(|it| Change::Config(Box::new(it))));
            }
            if changed.1 || all {
                changes.push(drained(&self.drains_file).map(Change::Drained));
            }
            if !changes.is_empty() {
                self.has_error = changes.iter().any(Result::is_err);
            }
            for change in changes {
                let change = change.unwrap_or_else(|error| Change::Rejected(error.one_line()));
                // The receiver lives as long as this watcher.
                drop(send.send(change).await);
            }
        }
    }

    fn read(&mut self) -> Result<ControllerConfig, CliError> {
        let frontend = self.args.target.resolve(self.session)?.frontend;
        if frontend.services.is_empty() {
            return Err(CliError::usage("there is nothing to balance").fix(format!(
                "to end it: {}",
                FrontEndRequest::RemoveHere { vip: None }
            )));
        }
        // Watch the new files even if they don't exist yet.
        self.declared
            .replace_with(WatchedFiles::of(self.path.as_deref(), &frontend));
        let trust = trust(&frontend).map_err(CliError::from)?;
        Ok(declaration(frontend, Some(trust)))
    }
}
