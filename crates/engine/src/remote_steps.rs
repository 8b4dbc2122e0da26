//! Runs the steps that build data directories on their hosts, so that the database is written and
//! read at disk speed, and locks and renames are local. Images are pulled there too.
//!
//! Invariant: the agent runs the same [`Context`] code as a local run. It rolls back whatever a
//! lost connection interrupts.

use std::collections::HashMap;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use etcdha_formats::snapshot::StoredKubernetes;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::{
    ClientWrites, Node, find_damage, read_client_writes, read_stored_kubernetes, read_v2_keys,
};
use etcdha_host::remote::{Job, JobResult, Payload, RemoteHost, decode, encode};
use etcdha_host::{Host, HostPath};
use etcdha_steps::{Outcome, PullImage, RestoreDataDir, Step};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::context::Context;
use super::engine::{Executor, Progress};
use super::operations::{pull_image, restore_data_dir};
use super::remote_error::{RemoteStepError, invalid_message, job_error};
use super::{agent_steps, remote_keys};
use crate::error::StepError;

/// Name of the agent job for data directories.
const JOB: &str = "data";

/// Bytes of a snapshot per request.
const CHUNK_BYTES: usize = 4 << 20;

/// A request to the agent.
#[derive(Debug, Serialize, Deserialize)]
struct DataRequest {
    on: String,
    backup_dir: PathBuf,
    task: Task,
}

#[derive(Debug, Serialize, Deserialize)]
enum Task {
    /// Asks whether the agent has this snapshot.
    HasSnapshot(String),
    /// Uploads a compressed part of it at this offset, into a file beside the data directory.
    Upload(String, PathBuf, u64),
    Execute(Box<Step>, String),
    Undo(Box<Step>, Outcome),
    IsRestored(Box<RestoreDataDir>, String),
    CleanUp(Box<RestoreDataDir>),
    IsUnfinishedLog(PathBuf, PathBuf),
    ClientWrites(PathBuf),
    V2Keys(PathBuf, PathBuf),
    Damage(PathBuf, PathBuf),
    StoredKubernetes(PathBuf),
    PullImage(PullImage),
}

impl Context {
    /// Returns the remote host whose agent runs this step; `None` if it runs locally.
    pub(super) fn agent_for_step(&self, step: &Step) -> Result<Option<Arc<RemoteHost>>, StepError> {
        match step.action.restored_data_dir() {
            Some(_) => self.agent_for_node(step.on.name()),
            None => Ok(None),
        }
    }

    pub(super) fn agent_for_node(&self, on: &str) -> Result<Option<Arc<RemoteHost>>, StepError> {
        Ok(self.node(on)?.host.remote().cloned())
    }

    /// Executes the step on the agent.
    pub(super) async fn execute_remote(
        &self,
        host: Arc<RemoteHost>,
        step: &Step,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let none = || StepError::Message(format!("{}: not a step that an agent runs", step.action));
        let params = step.action.restored_data_dir().ok_or_else(none)?;
        tracing::info!("{}: {}", host.name(), step.action);
        let snapshot = self.snapshot_of(params)?;
        let (params, name) = (params.clone(), snapshot_name(params));
        let task = Task::Execute(Box::new(step.clone()), name.clone());
        let (task, on) = (
            self.request(step.on.name(), task),
            self.request(step.on.name(), Task::HasSnapshot(name)),
        );
        let restore_params = params.clone();
        restore_data_dir::run_blocking(&restore_params, progress, move |shared| {
            let should_continue = || !shared.stop.load(Ordering::Relaxed);
            send_snapshot(&host, on, &snapshot, &params, &should_continue)?;
            call(&host, &task, &[], &mut |report| {
                if let Some(done) = report.and_then(|report| decode(&report).ok()) {
                    shared.done.store(done, Ordering::Relaxed);
                }
                should_continue()
            })
        })
        .await
    }

    /// Undoes the step on the agent.
    pub(super) fn undo_remote(
        &self,
        host: &RemoteHost,
        step: &Step,
        outcome: &Outcome,
    ) -> Result<(), StepError> {
        let task = Task::Undo(Box::new(step.clone()), outcome.clone());
        call(host, &self.request(step.on.name(), task), &[], &mut |_| {
            true
        })
    }

    pub(super) fn is_restored_remote(
        &self,
        host: &RemoteHost,
        on: &str,
        params: &RestoreDataDir,
    ) -> Result<bool, StepError> {
        let name = snapshot_name(params);
        let has = self.request(on, Task::HasSnapshot(name.clone()));
        let snapshot = self.snapshot_of(params)?;
        send_snapshot(host, has, &snapshot, params, &|| true)?;
        let task = Task::IsRestored(Box::new(params.clone()), name);
        call(host, &self.request(on, task), &[], &mut |_| true)
    }

    pub(super) fn clean_up_remote(
        &self,
        host: &RemoteHost,
        on: &str,
        params: &RestoreDataDir,
    ) -> Result<(), StepError> {
        let task = Task::CleanUp(Box::new(params.clone()));
        call(host, &self.request(on, task), &[], &mut |_| true)
    }

    fn request(&self, on: &str, task: Task) -> DataRequest {
        DataRequest {
            on: on.to_owned(),
            backup_dir: self.backups_on(on),
            task,
        }
    }

    pub(super) fn backups_on(&self, on: &str) -> PathBuf {
        let mut nodes = self.nodes.iter();
        let node = nodes.find(|node| node.name.as_str() == on);
        node.map_or(self.backup_dir.as_path(), |node| {
            node.backups(&self.backup_dir)
        })
        .to_owned()
    }

    fn snapshot_of(&self, params: &RestoreDataDir) -> Result<Arc<File>, FileError> {
        match &self.snapshot {
            Some(file) => Ok(Arc::clone(file)),
            None => files::open_regular(&params.snapshot).map(Arc::new),
        }
    }
}

/// As [`Context::is_unfinished_log`], for two remote paths; `None` if either is local.
pub(super) fn is_unfinished_log_remote(
    data: &HostPath,
    wal: &HostPath,
) -> Option<Result<bool, FileError>> {
    let ((host, data_dir), (_, wal)) = (data.remote()?, wal.remote()?);
    let request = DataRequest {
        on: "host".to_owned(),
        backup_dir: PathBuf::new(),
        task: Task::IsUnfinishedLog(data_dir.to_owned(), wal.to_owned()),
    };
    let response = call(host, &request, &[], &mut |_| true);
    Some(response.map_err(|error| match error {
        StepError::File(error) => error,
        error => data.error("inspect", std::io::Error::other(error.to_string())),
    }))
}

/// Finds the client writes in a WAL. A host with `ssh:` reads it itself, because a segment has 64
/// MB.
///
/// # Errors
/// The log can't be read, or the host can't be reached.
pub fn client_writes(node: &Node, log: &Path) -> Result<ClientWrites, StepError> {
    let log = node.path(log);
    let Some((host, log)) = log.remote() else {
        return Ok(read_client_writes(log.local()?)?);
    };
    read_on_host(host, node, Task::ClientWrites(log.to_owned()))
}

/// Reads a member's keys of the v2 API on its host, given its directory `member/snap` and its log.
///
/// # Errors
/// The files can't be read.
pub fn v2_keys(node: &Node, snap_dir: &Path, log: &Path) -> Result<Vec<String>, StepError> {
    let snap_dir = node.path(snap_dir);
    let log = node.path(log);
    let (Some((host, snap_dir)), Some((_, log))) = (snap_dir.remote(), log.remote()) else {
        return Ok(read_v2_keys(snap_dir.local()?, log.local()?)?);
    };
    read_on_host(
        host,
        node,
        Task::V2Keys(snap_dir.to_owned(), log.to_owned()),
    )
}

/// Looks for damage in the database and the log of a member that does not run, on its host.
///
/// # Errors
/// The files can't be read.
pub fn data_damage(node: &Node, database: &Path, log: &Path) -> Result<Option<String>, StepError> {
    let database = node.path(database);
    let log = node.path(log);
    let (Some((host, database)), Some((_, log))) = (database.remote(), log.remote()) else {
        return Ok(find_damage(database.local()?, log.local()?)?);
    };
    read_on_host(
        host,
        node,
        Task::Damage(database.to_owned(), log.to_owned()),
    )
}

/// Reads what is needed of Kubernetes' objects from a member's database, on its host.
///
/// # Errors
/// The file can't be read.
pub fn stored_kubernetes(
    node: &Node,
    database: &Path,
) -> Result<Option<StoredKubernetes>, StepError> {
    let database = node.path(database);
    match database.remote() {
        Some((host, path)) => read_on_host(host, node, Task::StoredKubernetes(path.to_owned())),
        None => Ok(read_stored_kubernetes(database.local()?)?),
    }
}

/// Has the agent pull an image. Returns why that has failed.
pub(crate) fn pull_remote(
    host: &RemoteHost,
    node: &Node,
    step: &PullImage,
) -> Result<Option<String>, StepError> {
    read_on_host(host, node, Task::PullImage(step.clone()))
}

/// Runs a task that replaces no file, and so needs no directory for backups.
fn read_on_host<T: DeserializeOwned>(
    host: &RemoteHost,
    node: &Node,
    task: Task,
) -> Result<T, StepError> {
    let request = DataRequest {
        on: node.name.to_string(),
        backup_dir: PathBuf::new(),
        task,
    };
    call(host, &request, &[], &mut |_| true)
}

/// Returns the name by which the agent knows a snapshot.
fn snapshot_name(params: &RestoreDataDir) -> String {
    format!("{:08x}-{}", params.content, params.image_bytes)
}

fn call<T: DeserializeOwned>(
    host: &RemoteHost,
    request: &DataRequest,
    bytes: &[u8],
    on_progress: &mut dyn FnMut(Option<Payload>) -> bool,
) -> Result<T, StepError> {
    let result = host.run_job(JOB, encode(request), bytes, on_progress);
    let (response, _) = result.map_err(|error| job_error(host, error, &|it| it.to_error(host)))?;
    decode(&response).map_err(|error| invalid_message(&error))
}

/// Uploads the decoded snapshot, unless the agent already has it.
fn send_snapshot(
    host: &RemoteHost,
    has: DataRequest,
    file: &File,
    params: &RestoreDataDir,
    should_continue: &dyn Fn() -> bool,
) -> Result<(), StepError> {
    use std::os::unix::fs::FileExt;
    if call(host, &has, &[], &mut |_| true)? {
        return Ok(());
    }
    let name = snapshot_name(params);
    let data_dir = params.data_dir.path.clone();
    let mut more = has;
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut offset = 0;
    while should_continue() {
        let unreadable = |source| FileError {
            action: "read",
            path: params.snapshot.clone(),
            source,
        };
        let length = file.read_at(&mut chunk, offset).map_err(unreadable)?;
        let compressed = zstd::bulk::compress(&chunk[..length], 1).map_err(unreadable)?;
        more.task = Task::Upload(name.clone(), data_dir.clone(), offset);
        call::<()>(host, &more, &compressed, &mut |_| true)?;
        offset += length as u64;
        if length == 0 {
            return Ok(());
        }
    }
    Err(StepError::Message("interrupted".to_owned()))
}

/// The snapshots uploaded to an agent. Their files are unnamed, so they disappear with the process.
#[derive(Debug, Default)]
pub struct AgentState {
    uploading: Mutex<HashMap<String, File>>,
    uploaded: Mutex<HashMap<String, Arc<File>>>,
}

impl AgentState {
    /// Handles a job for a run on another machine.
    ///
    /// # Errors
    /// The encoded error, for the other run to report.
    pub fn serve_job(&self, job: &Job<'_>) -> JobResult {
        let result = match job.name {
            remote_keys::JOB => return remote_keys::serve_job(job),
            agent_steps::JOB => agent_steps::serve_job(job),
            JOB => self.handle(job),
            name => Err(StepError::Message(format!("unknown job {name}"))),
        };
        result.map_err(|error| encode(&RemoteStepError::of(error)))
    }

    fn handle(&self, job: &Job<'_>) -> Result<Payload, StepError> {
        let request: DataRequest = decode(&job.request).map_err(|error| invalid_message(&error))?;
        let on = request.on;
        let name = on.parse();
        let name =
            name.map_err(|_| StepError::Message(format!("{on} is not a valid node name")))?;
        let mut context = Context {
            nodes: vec![Node {
                name,
                host: Host::Local,
            }],
            backup_dir: request.backup_dir,
            ..Context::default()
        };
        match request.task {
            Task::HasSnapshot(name) => Ok(encode(&self.snapshot(&name).is_some())),
            Task::Upload(name, data_dir, offset) => self
                .append_upload(name, (&data_dir, offset), &job.bytes)
                .map(|()| encode(&())),
            Task::Execute(step, name) => {
                context.snapshot = self.snapshot(&name);
                let outcome = execute(&mut context, &step, job)?;
                Ok(encode(&outcome))
            }
            Task::Undo(step, outcome) => {
                let runtime = runtime()?;
                runtime.block_on(context.undo(&step, &outcome))?;
                Ok(encode(&()))
            }
            Task::IsRestored(request, name) => {
                context.snapshot = self.snapshot(&name);
                context
                    .is_restored(&on, &request)
                    .map(|is_restored| encode(&is_restored))
            }
            Task::CleanUp(request) => context
                .clean_up_restore(&on, &request)
                .map(|()| encode(&())),
            Task::ClientWrites(log) => Ok(encode(&read_client_writes(&log)?)),
            Task::V2Keys(snap_dir, log) => Ok(encode(&read_v2_keys(&snap_dir, &log)?)),
            Task::Damage(database, log) => Ok(encode(&find_damage(&database, &log)?)),
            Task::StoredKubernetes(database) => Ok(encode(&read_stored_kubernetes(&database)?)),
            Task::PullImage(step) => {
                let pulling = async { Ok(pull_image::pull_here(&step).await) };
                Ok(encode(&until_cancelled(pulling, job)?))
            }
            Task::IsUnfinishedLog(data, wal) => {
                Ok(encode(&restore_data_dir::is_unfinished_log(&data, &wal)?))
            }
        }
    }

    fn snapshot(&self, name: &str) -> Option<Arc<File>> {
        let uploaded = self.uploaded.lock().unwrap_or_else(PoisonError::into_inner);
        uploaded.get(name).cloned()
    }

    /// Appends to an upload. An empty part marks its end.
    fn append_upload(
        &self,
        name: String,
        (data_dir, offset): (&Path, u64),
        compressed: &[u8],
    ) -> Result<(), StepError> {
        let unwritable = |source| FileError {
            action: "write the snapshot beside",
            path: data_dir.to_owned(),
            source,
        };
        let bytes = zstd::bulk::decompress(compressed, CHUNK_BYTES).map_err(unwritable)?;
        let mut uploading = self
            .uploading
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        // The partial upload of an interrupted step is discarded, not resumed.
        let begun = uploading.remove(&name).filter(|_| offset > 0);
        let mut file = match begun {
            Some(file) => file,
            None => {
                let mut above = data_dir.ancestors().skip(1);
                let above = above.find(|path| path.is_dir()).unwrap_or(Path::new("/"));
                tempfile::tempfile_in(above).map_err(|source| FileError {
                    action: "write the snapshot into",
                    path: above.to_owned(),
                    source,
                })?
            }
        };
        if bytes.is_empty() {
            let mut uploaded = self.uploaded.lock().unwrap_or_else(PoisonError::into_inner);
            uploaded.insert(name, Arc::new(file));
            return Ok(());
        }
        file.write_all(&bytes).map_err(unwritable)?;
        uploading.insert(name, file);
        Ok(())
    }
}

pub(super) fn runtime() -> Result<tokio::runtime::Runtime, StepError> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build();
    runtime.map_err(|error| StepError::Message(format!("start a runtime: {error}")))
}

/// Executes the step until it finishes or is cancelled.
fn execute(context: &mut Context, step: &Step, job: &Job<'_>) -> Result<Outcome, StepError> {
    let progress = |progress: Progress| (job.report_progress)(encode(&progress.done));
    until_cancelled(context.execute(step, &progress), job)
}

fn until_cancelled<T>(
    work: impl Future<Output = Result<T, StepError>>,
    job: &Job<'_>,
) -> Result<T, StepError> {
    runtime()?.block_on(async {
        tokio::select! {
            done = work => done,
            () = job.cancelled() => Err(StepError::Message("interrupted".to_owned())),
        }
    })
}
