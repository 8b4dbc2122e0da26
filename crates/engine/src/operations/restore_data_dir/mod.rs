//! Runs the step [`RestoreDataDir`].

mod build;
mod target;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use etcdha_host::files::{self, FileError};
use etcdha_steps::{Outcome, RestoreDataDir, TargetDir};
use tokio::time::{MissedTickBehavior, interval};

pub(crate) use target::{clean_up, is_restored, is_unfinished_log};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for RestoreDataDir {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let made = restore(context, on, self, progress).await;
        context.restore_failed = made.is_err();
        made
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        if context.restore_failed {
            // The failed restore has cleaned up; anything there now belongs to another run.
            Ok(())
        } else {
            target::undo(context, on, self)
        }
    }
}

/// Time between two progress reports.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// How long an interrupted run may take to clean up.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);

/// State shared between the blocking worker and the task that waits for it.
#[derive(Debug, Default)]
pub(crate) struct WorkerState {
    /// True once the worker is to stop and clean up.
    pub(crate) stop: AtomicBool,
    /// Bytes read so far. The image is read twice: from the snapshot and from the new file.
    pub(crate) done: AtomicU64,
}

/// The restore's local paths.
#[derive(Clone, Debug)]
pub(super) struct LocalPaths {
    data: PathBuf,
    wal: Option<PathBuf>,
    /// The snapshot, if it is already open.
    snapshot: Option<Arc<File>>,
}

impl LocalPaths {
    /// Returns the decoded snapshot's file.
    fn source(&self, params: &RestoreDataDir) -> Result<Arc<File>, FileError> {
        match &self.snapshot {
            Some(file) => Ok(file.clone()),
            None => files::open_regular(&params.snapshot).map(Arc::new),
        }
    }
}

pub(super) fn local_paths(
    context: &Context,
    on: &str,
    params: &RestoreDataDir,
) -> Result<LocalPaths, StepError> {
    let node = context.node(on)?;
    let local = |dir: &TargetDir| node.path(&dir.path).local().map(Path::to_owned);
    Ok(LocalPaths {
        data: local(&params.data_dir)?,
        wal: params.wal_dir.as_ref().map(local).transpose()?,
        snapshot: context.snapshot.clone(),
    })
}

/// Restores into a directory that is accessible locally.
pub(crate) async fn restore(
    context: &Context,
    on: &str,
    params: &RestoreDataDir,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let (paths, owned_params) = (local_paths(context, on, params)?, params.clone());
    let work = move |state: &WorkerState| build::make(&owned_params, &paths, state);
    run_blocking(params, progress, work).await
}

/// Runs `work` on its own thread, so that signals are still handled. If the run is cancelled, it
/// waits until the worker has cleaned up.
pub(crate) async fn run_blocking(
    params: &RestoreDataDir,
    progress: &dyn Fn(Progress),
    work: impl FnOnce(&WorkerState) -> Result<Outcome, StepError> + Send + 'static,
) -> Result<Outcome, StepError> {
    let state = Arc::new(WorkerState::default());
    let (done_sender, done_receiver) = mpsc::channel();
    let mut work = {
        let state = Arc::clone(&state);
        tokio::task::spawn_blocking(move || {
            let made = work(&state);
            // Only a cancelled run waits for this.
            let _ = done_sender.send(());
            made
        })
    };
    let _guard = CancelGuard {
        state: Arc::clone(&state),
        done_receiver,
    };
    let mut ticker = interval(PROGRESS_INTERVAL);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            made = &mut work => {
                let lost = |error| StepError::Message(format!("the restore task failed: {error}"));
                return made.map_err(lost)?;
            }
            _ = ticker.tick() => progress(Progress {
                done: state.done.load(Ordering::Relaxed),
                total: params.image_bytes * 2,
                message: String::new(),
            }),
        }
    }
}

/// Cancels the worker when the waiting future is dropped.
struct CancelGuard {
    state: Arc<WorkerState>,
    done_receiver: mpsc::Receiver<()>,
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        self.state.stop.store(true, Ordering::Relaxed);
        // If it takes longer, the next run sweeps the leftovers.
        let _ = self.done_receiver.recv_timeout(CLEANUP_TIMEOUT);
    }
}
