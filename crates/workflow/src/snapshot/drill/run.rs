//! The drill itself: restore, boot, compare, remove.

use std::time::{Duration, Instant};

use etcdha_backup::inspect::SnapshotReadError;
use etcdha_engine::{Context, Executor, Progress, StepError};
use etcdha_formats::snapshot::HashKv;
use etcdha_host::files::FileError;
use etcdha_host::process::kill_by_arg_prefix;
use etcdha_host::scratch_dir::{ScratchDir, leftovers};
use etcdha_model::Revision;
use etcdha_model::etcd::ClusterError;
use etcdha_steps::{Action, Step, TargetDir};

use super::NAME;
use super::compare::{Check, CompareError, compare, file_facts};
use super::plan::DrillPlan;
use super::server::{BootOptions, Server, ServerError};
use super::spot::SpotCheck;
use crate::hosts::files::operator_node;

/// A phase of the drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The data directory is restored.
    Restore,
    /// etcd starts.
    Boot,
    /// What it holds is compared.
    Compare,
}

/// Receives progress events while a drill runs.
pub trait DrillEvents {
    /// A phase begins.
    fn begins(&self, phase: Phase);
    /// The current phase has made progress.
    fn progress(&self, progress: Progress);
    /// A directory left by a killed run was removed.
    fn swept(&self, path: &std::path::Path);
}

/// How long each phase took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timings {
    /// Reading and checking the whole file.
    pub read: Duration,
    /// Restoring the data directory.
    pub restore: Duration,
    /// Until etcd served a linearizable read.
    pub boot: Duration,
    /// Comparing, which a real recovery would not wait for.
    pub compare: Duration,
}

impl Timings {
    /// The time from the file to an etcd that responds.
    pub fn recovery(&self) -> Duration {
        self.read + self.restore + self.boot
    }
}

/// The result of a drill.
#[derive(Clone, Debug)]
pub struct DrillResult {
    /// What was compared.
    pub checks: Vec<Check>,
    /// The keys that were spot-checked.
    pub spot_checks: Vec<SpotCheck>,
    /// The file's HashKV, revision and keys.
    pub hash_kv: HashKv,
    /// How long it took.
    pub timings: Timings,
}

impl DrillResult {
    /// Whether all checks passed.
    pub fn is_verified(&self) -> bool {
        self.checks.iter().all(|check| check.is_equal)
            && self
                .spot_checks
                .iter()
                .all(|spot_checks| spot_checks.passed)
    }
}

/// Why a drill did not complete.
#[derive(Debug, thiserror::Error)]
pub enum DrillError {
    /// The data directory could not be restored.
    #[error("restore the snapshot")]
    Restore(#[from] StepError),
    /// etcd did not boot from it.
    #[error("boot etcd from the restored directory")]
    Server(#[from] ServerError),
    /// etcd booted, but then stopped responding.
    #[error("ask the etcd that booted")]
    Cluster(#[from] ClusterError),
    /// The file could not be read again.
    #[error(transparent)]
    Read(#[from] SnapshotReadError),
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// It took too long.
    #[error("it took longer than {0:?}")]
    TimedOut(Duration),
    /// The task that reads the file panicked or was cancelled.
    #[error("the comparison task failed: {0}")]
    TaskFailed(String),
}

impl From<CompareError> for DrillError {
    fn from(error: CompareError) -> Self {
        match error {
            CompareError::Cluster(error) => Self::Cluster(error),
            CompareError::Read(error) => Self::Read(error),
        }
    }
}

/// Runs the drill. However it ends, etcd is stopped and the directory removed.
///
/// Must be awaited on a thread that outlives the drill, because the kernel kills etcd when the
/// thread that started it exits.
///
/// # Errors
/// [`DrillError`]. A difference between server and file is not an error.
pub async fn drill(plan: &DrillPlan, events: &dyn DrillEvents) -> Result<DrillResult, DrillError> {
    sweep(plan, events)?;
    let timed_out = |_| DrillError::TimedOut(plan.deadline);
    tokio::time::timeout(plan.deadline, in_scratch(plan, events))
        .await
        .map_err(timed_out)?
}

/// Removes the directories of killed runs, after killing any etcd that survived there.
fn sweep(plan: &DrillPlan, events: &dyn DrillEvents) -> Result<(), FileError> {
    for leftover in leftovers(&plan.scratch, NAME) {
        let path = leftover.path.clone();
        let mut arg = std::ffi::OsString::from("--data-dir=");
        arg.push(&path);
        arg.push("/");
        kill_by_arg_prefix(&arg);
        leftover.remove()?;
        events.swept(&path);
    }
    Ok(())
}

async fn in_scratch(plan: &DrillPlan, events: &dyn DrillEvents) -> Result<DrillResult, DrillError> {
    let scratch = ScratchDir::begin(&plan.scratch, NAME)?;
    let mut timings = Timings {
        read: plan.read_time,
        ..Timings::default()
    };
    let mut restore = plan.restore_step.clone();
    let data_dir = scratch.path().join("etcd");
    restore.data_dir = TargetDir {
        path: data_dir.clone(),
        before: None,
    };
    // Ownership does not matter in a directory that only this user can enter.
    restore.owner = None;

    events.begins(Phase::Restore);
    let since = Instant::now();
    let node = operator_node();
    let step = Step::new(&node.name, Action::RestoreDataDir(Box::new(restore)));
    let mut context = Context {
        nodes: vec![node],
        snapshot: Some(plan.source.file.clone()),
        ..Context::default()
    };
    let progress = |progress| events.progress(progress);
    context.execute(&step, &progress).await?;
    timings.restore = since.elapsed();

    events.begins(Phase::Boot);
    let since = Instant::now();
    // The server is declared after the directory, so it is always dropped first.
    let boot = BootOptions {
        name: "drill",
        program: &plan.program.path,
        used_bytes: plan.summary.used_bytes,
        extra_args: &[],
    };
    let server = Server::boot(&boot, &scratch.path(), &data_dir).await?;
    timings.boot = since.elapsed();

    events.begins(Phase::Compare);
    let since = Instant::now();
    let result = run_checks(plan, &server, timings).await?;
    drop(server);
    scratch.remove()?;
    timings.compare = since.elapsed();
    Ok(DrillResult { timings, ..result })
}

async fn run_checks(
    plan: &DrillPlan,
    server: &Server,
    timings: Timings,
) -> Result<DrillResult, DrillError> {
    let source = plan.source.clone();
    let facts = tokio::task::spawn_blocking(move || file_facts(&source));
    let facts = facts.await;
    let facts = facts.map_err(|error| DrillError::TaskFailed(error.to_string()))??;
    // Hashing the whole store can take long.
    let connection = server.connect(plan.deadline).await?;
    let record = plan.stored.record.as_ref();
    let checks = compare(&connection, &facts, &plan.source, record).await?;
    let mut spotted = Vec::with_capacity(plan.spot_keys.len());
    for key in &plan.spot_keys {
        let at = Revision(facts.hash_kv.revision);
        spotted.push(key.check(&connection, at).await?);
    }
    Ok(DrillResult {
        checks,
        spot_checks: spotted,
        hash_kv: facts.hash_kv,
        timings,
    })
}
