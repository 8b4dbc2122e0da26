//! `etcdha frontend care`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use clap::Args;
use jiff::Timestamp;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use super::ask_care::{Listen, listen as listen_address};
use super::log::Log;
use super::target::TargetArgs;
use crate::care::{
    Board, Change, Declaration, Drained, Showing, change_channel, run as look_after,
};
use crate::cli::args::GlobalArgs;
use crate::cli::change::StateArgs;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::model::Frontend;
use crate::ops::frontend::{declaration_hash, drains_file, load_drains, trust};

/// How often the file is looked at.
const LOOK: Duration = Duration::from_secs(1);

/// Run the front end: check the apiservers and keep the kernel's table up to date
///
/// Deletes an apiserver that does not answer, which resets its connections. Sends no new
/// connections to one that is not ready. If none is ready, tries those that answer, or else all.
/// Repairs changes made by others. Loads a changed file, replaced certificates and `frontend drain`
/// without a restart, also on SIGHUP. On SIGTERM the rules stay in the kernel; `frontend clean`
/// removes them. Serves a status page, /metrics, /status.json and /healthz on this host.
///
/// Example:
///   $ etcdha frontend care --config /etc/etcdha/frontend/frontend.yaml
///
/// Exit codes: 0 stopped by a signal, 1 failed
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct CareArgs {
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

pub(super) fn run(args: &CareArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let target = args.target.resolve(global)?;
    if target.frontend.services.is_empty() || args.target.lacks_servers() {
        return Err(CliError::usage("there is nothing to look after")
            .fix("name a virtual address and its apiservers"));
    }
    // One thread: there is little to do, and it should not take memory for more.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| CliError::failed("start the runtime").cause(&error))?;
    runtime.block_on(async {
        let (send, changes) = change_channel();
        let drains_file = drains_file(&args.state.dir());
        // What is read after its files were looked at can't change unseen.
        let mut watcher = Watcher {
            args,
            global,
            declared: Files::of(target.path.as_deref(), &target.frontend),
            path: target.path,
            drains: Files::from([drains_file.clone()]),
            drains_file: drains_file.clone(),
            is_wrong: false,
        };
        // The node has to reach its apiservers, whatever is wrong with these files. Once they are mended, they are taken.
        let trusted = trust(&target.frontend).map_err(CliError::from);
        let drained = drained(&drains_file);
        let wrong = [trusted.as_ref().err(), drained.as_ref().err()];
        for error in wrong.into_iter().flatten() {
            watcher.is_wrong = true;
            // There is room for both.
            let _ = send.try_send(Change::Lacking(error.one_line()));
        }
        let declared = declaration(target.frontend, trusted.ok());
        let drained = drained.unwrap_or_default();
        let mut log = Log::new(output);
        let showing = Showing {
            board: Arc::new(Board::default()),
            listen: args.listen.address(),
        };
        let care = look_after(declared, drained, showing, changes, ended()?, |event| {
            log.tell(&event);
        });
        tokio::select! {
            done = care => done.map_err(CliError::from)?,
            never = watcher.watch(send) => never?,
        }
        Ok(ExitCode::Done)
    })
}

/// Ends with SIGTERM or SIGINT.
fn ended() -> Result<impl Future<Output = ()>, CliError> {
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

fn declaration(frontend: Frontend, trust: Option<crate::ops::frontend::Trust>) -> Declaration {
    Declaration {
        hash: declaration_hash(&frontend),
        frontend,
        trust,
    }
}

/// Who is drained by hand, and for how long already.
fn drained(file: &Path) -> Result<Drained, CliError> {
    let drains = load_drains(file).map_err(CliError::from)?;
    Ok(drains.elapsed(Timestamp::now()))
}

/// Files, and when each was last changed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Files(Vec<(PathBuf, Option<(SystemTime, u64)>)>);

impl Files {
    /// What a declaration is read from: its file, and the certificates it names, which a kubelet may renew.
    fn of(path: Option<&Path>, frontend: &Frontend) -> Self {
        let trust = &frontend.probe.trust;
        let identity = trust.identity.iter().flat_map(|(cert, key)| [cert, key]);
        let ca = (!trust.insecure).then_some(&trust.ca);
        let all = path.into_iter().map(Path::to_owned);
        Self::from(all.chain(ca.into_iter().chain(identity).cloned()))
    }

    /// Looks at other files from now on. What was seen of those that stay counts: one that changed since is still new.
    fn become_(&mut self, mut others: Self) {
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

    /// True when one is not what it was.
    fn changed(&mut self) -> bool {
        let mut changed = false;
        for (path, seen) in &mut self.0 {
            let now = stamp(path);
            changed |= std::mem::replace(seen, now) != now;
        }
        changed
    }
}

/// Time and size of a file.
fn stamp(path: &Path) -> Option<(SystemTime, u64)> {
    let metadata = std::fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

/// Reads the files again when they changed, or when told to.
struct Watcher<'a> {
    args: &'a CareArgs,
    global: &'a GlobalArgs,
    path: Option<PathBuf>,
    declared: Files,
    drains_file: PathBuf,
    drains: Files,
    /// True while one of them can't be used: then all are read again with the next change, so that what is told is whole.
    is_wrong: bool,
}

impl Watcher<'_> {
    /// Hands over what is new; ends with an error only.
    async fn watch(mut self, send: mpsc::Sender<Change>) -> Result<(), CliError> {
        let mut hangup = listen(SignalKind::hangup())?;
        let mut looks = tokio::time::interval(LOOK);
        loop {
            let told = tokio::select! {
                _ = hangup.recv() => true,
                _ = looks.tick() => false,
            };
            let changed = (self.declared.changed(), self.drains.changed());
            let all = told || self.is_wrong && changed != (false, false);
            let mut changes = Vec::new();
            if changed.0 || all {
                changes.push(self.read().map(|it| Change::Declared(Box::new(it))));
            }
            if changed.1 || all {
                changes.push(drained(&self.drains_file).map(Change::Drained));
            }
            if !changes.is_empty() {
                self.is_wrong = changes.iter().any(Result::is_err);
            }
            for change in changes {
                let change = change.unwrap_or_else(|error| Change::Rejected(error.one_line()));
                // The receiver lives as long as this does.
                drop(send.send(change).await);
            }
        }
    }

    fn read(&mut self) -> Result<Declaration, CliError> {
        let frontend = self.args.target.resolve(self.global)?.frontend;
        if frontend.services.is_empty() {
            return Err(CliError::usage("there is nothing to look after")
                .fix("to end it: etcdha frontend clean"));
        }
        // Also of a declaration that names other files, which are not there yet.
        self.declared
            .become_(Files::of(self.path.as_deref(), &frontend));
        let trust = trust(&frontend).map_err(CliError::from)?;
        Ok(declaration(frontend, Some(trust)))
    }
}
