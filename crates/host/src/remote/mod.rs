//! Hosts that are reached by ssh. Each operation on such a host is a request to etcdha there, the
//! agent, which calls the same function of this crate.
//!
//! So observing and steps need no remote variant, and `tests.rs` shows that they can't tell the
//! difference. Each call costs a round trip, except the reads of an observation (`answers.rs`).
//!
//! The agent holds the cluster's lock, and exits when its connection closes or is idle. Its timeout
//! is shorter than the client's, so a host that was frozen executes no outdated request.

mod agent;
mod answers;
mod cipher;
mod failure;
mod heartbeat;
pub mod keys;
mod link;
mod offer;
mod own_host;
pub mod relay;
mod request;
pub mod survey;
#[cfg(test)]
pub(crate) mod tests;
mod tunnel;
mod tunnel_client;
mod wire;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

pub use agent::{Job, JobResult, serve};

pub use failure::RemoteFileError;
pub use heartbeat::IDLE_TIMEOUT;
pub(crate) use link::JobGuard;
pub use link::{Link, RpcError};
pub use offer::Offer;
pub use own_host::OwnHost;
pub(crate) use request::{PairHeader, Request};
use serde::de::DeserializeOwned;
pub(crate) use tunnel::{AgentTls, Tunnel};
pub(crate) use tunnel_client::{Opening, TunnelStream};
pub use wire::{PROTOCOL, Payload, decode, encode};

use self::answers::{Answers, Response};
use self::request::Effect;
use super::files::FileError;
use super::{interrupt, locked};

/// Reconnects, if that is possible without a prompt.
pub type Reconnect = Box<dyn Fn() -> Result<Link, String> + Send + Sync>;

/// A host to log in to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// The name that is shown in front of its paths.
    pub name: String,
    /// What `ssh` is given.
    pub destination: String,
    /// The names and addresses of the servers on it.
    pub servers: Vec<etcdha_model::Host>,
}

/// Why the login to a host failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoginError {
    /// What happened.
    pub what: String,
    /// What to do about it.
    pub fix: String,
}

/// A host that is reached through its agent. Two are equal if they have the same destination.
pub struct RemoteHost {
    target: Target,
    login_error: Option<LoginError>,
    connection: Mutex<Connection>,
    /// True while there is no connection. Readable without the mutex, which is held while
    /// reconnecting.
    is_disconnected: AtomicBool,
    /// True once another run has held a resource of this one.
    has_lost_lock: AtomicBool,
    reconnect: Option<Reconnect>,
    /// What it has answered, during an observation.
    answers: Mutex<Option<Arc<Answers>>>,
    /// Set in the agent, for the host that it surveys.
    in_process: Option<survey::InProcess>,
}

struct Connection {
    /// The link, or why there is none.
    link: Result<Arc<Link>, String>,
    /// The resources that the host holds for this run, by ID: job name, request and guard.
    held: BTreeMap<u64, (String, Payload, JobGuard)>,
    /// When and why the last reconnect failed.
    last_failure: Option<(Instant, String)>,
}

/// Guard for a resource that a host holds, across reconnects, until this is dropped.
pub struct ResourceGuard {
    host: Arc<RemoteHost>,
    id: u64,
}

impl std::fmt::Debug for ResourceGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Held").finish_non_exhaustive()
    }
}

impl Drop for ResourceGuard {
    fn drop(&mut self) {
        let held = self.host.connection().held.remove(&self.id);
        drop(held);
    }
}

/// How often a connection is checked while a resource is held through it.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Time after a failed reconnect before the next attempt.
const RECONNECT_BACKOFF: Duration = Duration::from_secs(10);

impl std::fmt::Debug for RemoteHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl PartialEq for RemoteHost {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for RemoteHost {}

impl PartialOrd for RemoteHost {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for RemoteHost {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.target.destination.cmp(&other.target.destination)
    }
}

impl RemoteHost {
    /// A host with the result of its login. Without a link, every operation on it fails.
    pub fn new(
        target: Target,
        link: Result<Link, LoginError>,
        reconnect: Option<Reconnect>,
    ) -> Arc<Self> {
        Arc::new(Self::with_link(target, link, reconnect))
    }

    fn with_link(
        target: Target,
        link: Result<Link, LoginError>,
        reconnect: Option<Reconnect>,
    ) -> Self {
        Self {
            target,
            login_error: link.as_ref().err().cloned(),
            is_disconnected: AtomicBool::new(link.is_err()),
            has_lost_lock: AtomicBool::new(false),
            connection: Mutex::new(Connection {
                link: link.map(Arc::new).map_err(|error| error.what),
                held: BTreeMap::new(),
                last_failure: None,
            }),
            reconnect,
            answers: Mutex::default(),
            in_process: None,
        }
    }

    /// A host that this command does not log in to.
    pub(crate) fn not_connected(name: &str) -> Arc<Self> {
        let fix = format!("name {name} in the cluster file, with ssh:");
        let what = "this command has no ssh connection to it";
        Arc::new(Self::without_link(name, what, fix))
    }

    fn without_link(name: &str, what: &str, fix: String) -> Self {
        let target = Target {
            name: name.to_owned(),
            destination: name.to_owned(),
            servers: Vec::new(),
        };
        let what = what.to_owned();
        Self::with_link(target, Err(LoginError { what, fix }), None)
    }

    fn connection(&self) -> MutexGuard<'_, Connection> {
        locked(&self.connection)
    }

    /// Sends a request to the host's agent.
    ///
    /// # Errors
    /// As for the local operation, or the connection has ended.
    pub(crate) fn request<T: DeserializeOwned>(
        &self,
        request: &Request,
        bytes: &[u8],
    ) -> Result<(T, Vec<u8>), FileError> {
        let encoded = encode(request);
        let send = || {
            tracing::info!("{}: {}", self.name(), request.describe());
            let send = || self.run_job(agent::FILES_JOB, encoded.clone(), bytes, &mut |_| true);
            match send() {
                Err(RpcError::Lost(_)) if request.is_idempotent() => send(),
                result => result,
            }
        };
        let answers = locked(&self.answers).clone();
        self.response(match (request.effect(), answers, &self.in_process) {
            (Effect::Reads, Some(answers), None) => {
                answers.ensure_surveyed(|survey| self.survey(survey));
                answers.get_or_send(&encoded, send)
            }
            (Effect::Reads, Some(answers), Some(agent)) if !agent.has_ended() => {
                answers.get_or_send(&encoded, || agent.read(&encoded))
            }
            (Effect::Changes, ..) => {
                let response = send();
                self.note_change();
                response
            }
            _ => send(),
        })
    }

    fn survey(&self, request: &str) -> Response {
        tracing::info!("{}: read its files, processes and services", self.name());
        let request = encode(&(self.name(), request));
        self.run_job(survey::JOB, request, &[], &mut |_| true)
    }

    /// Begins to keep the answers to reads. Returns false if it already does.
    pub(crate) fn begin_observation(&self, survey: &dyn Fn(&str) -> Payload) -> bool {
        let mut answers = locked(&self.answers);
        let is_new = answers.is_none();
        if is_new {
            let answers = answers.insert(Arc::default());
            answers.add_survey(survey(self.name()));
        }
        is_new
    }

    /// See [`crate::Host::add_survey`].
    pub(crate) fn add_survey(&self, survey: &dyn Fn(&str) -> Payload) {
        let answers = locked(&self.answers).clone();
        if let Some(answers) = answers {
            answers.add_survey(survey(self.name()));
        }
    }

    pub(crate) fn end_observation(&self) {
        self.keep_answers_in(None);
    }

    fn keep_answers_in(&self, answers: Option<Arc<Answers>>) {
        *locked(&self.answers) = answers;
    }

    /// See [`crate::Host::forget_answers`].
    pub(crate) fn forget_answers(&self) {
        match &self.in_process {
            Some(agent) => agent.end(),
            None => self.note_change(),
        }
    }

    /// Forgets the answers after a call that may have changed the host. In a survey it has failed.
    pub(crate) fn note_change(&self) {
        let answers = locked(&self.answers).clone();
        if let Some(answers) = answers.filter(|_| self.in_process.is_none()) {
            answers.forget();
        }
    }

    /// Decodes the result of a job whose error is a [`RemoteFileError`].
    pub(crate) fn response<T: DeserializeOwned>(
        &self,
        result: Result<(Payload, Vec<u8>), RpcError>,
    ) -> Result<(T, Vec<u8>), FileError> {
        let (response, bytes) = result.map_err(|error| match error {
            RpcError::Failed(error) => match decode::<RemoteFileError>(&error) {
                Ok(failure) => failure.to_error(self),
                Err(error) => self.lost(&error.to_string()),
            },
            RpcError::Lost(why) => self.lost(&why),
        })?;
        let response = decode(&response).map_err(|error| self.lost(&error.to_string()))?;

        Ok((response, bytes))
    }

    /// Runs any other job on the agent: see `Link::run_job`.
    ///
    /// # Errors
    /// As there.
    pub fn run_job(
        &self,
        job: &str,
        request: Payload,
        bytes: &[u8],
        on_progress: &mut dyn FnMut(Option<Payload>) -> bool,
    ) -> Result<(Payload, Vec<u8>), RpcError> {
        let link = self.link().map_err(RpcError::Lost)?;
        link.run_job(job, request, bytes, on_progress)
    }

    /// Has the agent hold a resource: see [`Link::hold`]. If the connection is lost, the resource
    /// is acquired again through the next one.
    ///
    /// # Errors
    /// As there.
    pub(crate) fn hold(
        self: Arc<Self>,
        job: &str,
        request: Payload,
    ) -> Result<ResourceGuard, RpcError> {
        let link = self.link().map_err(RpcError::Lost)?;
        let hold = link.hold(job, request.clone())?;
        let mut connection = self.connection();
        let id = connection.held.keys().last().map_or(0, |last| last + 1);
        connection.held.insert(id, (job.to_owned(), request, hold));
        drop(connection);
        let watched = Arc::downgrade(&self);
        thread::spawn(move || {
            while let Some(host) = watched.upgrade()
                && host.connection().held.contains_key(&id)
            {
                // The error is reported to whoever needs the connection.
                let _ = host.link();
                drop(host);
                thread::sleep(WATCH_INTERVAL);
            }
        });
        Ok(ResourceGuard { host: self, id })
    }

    /// Returns the connection, reconnecting if it has ended.
    fn link(&self) -> Result<Arc<Link>, String> {
        let mut connection = self.connection();
        if let (Ok(ended), Some(reconnect)) = (&connection.link, &self.reconnect)
            && ended.has_ended()
            && !interrupt::is_requested()
        {
            // A rollback of many files must not wait for a reconnect for each one.
            if let Some((when, why)) = &connection.last_failure
                && when.elapsed() < RECONNECT_BACKOFF
            {
                return Err(why.clone());
            }
            tracing::info!("{}: connecting again", self.name());
            self.is_disconnected.store(true, Ordering::Relaxed);
            let link = match reconnect() {
                Ok(link) => Arc::new(link),
                Err(why) => {
                    connection.last_failure = Some((Instant::now(), why.clone()));
                    return Err(why);
                }
            };
            // Another run may have taken the lock in the meantime; then this run is over.
            let taken = connection
                .held
                .values_mut()
                .try_for_each(|(job, request, hold)| {
                    let Some(again) = reacquire(&link, job, request)? else {
                        self.has_lost_lock.store(true, Ordering::Relaxed);
                        return Err(format!(
                            "the connection was lost, and another run has had the {job} since"
                        ));
                    };
                    *hold = again;
                    Ok(())
                });
            self.is_disconnected
                .store(taken.is_err(), Ordering::Relaxed);
            connection.link = taken.map(|()| link);
        }
        connection.link.clone()
    }

    /// Begins to connect to a port from this host. It has to be called within a runtime.
    ///
    /// # Errors
    /// The host can't be reached.
    pub(crate) fn dial(&self, tunnel: &Tunnel) -> io::Result<(TunnelStream, Opening)> {
        let link = self.link();
        let link = link.map_err(|why| io::Error::new(io::ErrorKind::NotConnected, why))?;
        tunnel_client::dial(&link, tunnel)
    }

    /// The ID of its machine, if known.
    pub fn machine(&self) -> Option<String> {
        self.link().ok()?.hello.machine.clone()
    }

    /// How long the host may still hold the resources of a run whose connection was lost.
    pub(super) fn release_timeout(&self) -> Duration {
        self.link()
            .map_or(Duration::ZERO, |link| link.release_timeout())
    }

    /// The name that is shown in front of its paths.
    pub fn name(&self) -> &str {
        &self.target.name
    }

    /// How it is reached.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Why the first login failed, if it did.
    pub fn login_error(&self) -> Option<&LoginError> {
        self.login_error.as_ref()
    }

    /// True if another run has taken this run's lock while the connection was lost.
    pub fn has_lost_lock(&self) -> bool {
        self.has_lost_lock.load(Ordering::Relaxed)
    }

    pub(crate) fn is_disconnected(&self) -> bool {
        self.is_disconnected.load(Ordering::Relaxed)
    }

    /// Ends the connection, unless another thread is busy with a login.
    pub(crate) fn disconnect(&self) {
        if let Ok(mut connection) = self.connection.try_lock() {
            connection.link = Err("the run has ended".to_owned());
        }
    }

    /// Writes a path of this host as `m1:/etc/hosts`.
    pub(crate) fn shown(&self, path: &Path) -> PathBuf {
        let mut shown = std::ffi::OsString::from(self.name());
        shown.push(":");
        shown.push(path);
        shown.into()
    }

    /// Returns the error for an operation that failed because the connection has ended.
    pub fn lost(&self, why: &str) -> FileError {
        FileError {
            action: "reach",
            path: self.shown(Path::new("/")),
            source: io::Error::new(io::ErrorKind::NotConnected, why.to_owned()),
        }
    }
}

/// Returns `None` if someone else holds the resource, or has held it in the meantime.
fn reacquire(link: &Arc<Link>, job: &str, request: &Payload) -> Result<Option<JobGuard>, String> {
    let begin = Instant::now();
    loop {
        match Arc::clone(link).hold(job, request.clone()) {
            Ok(hold) => return Ok(Some(hold).filter(|hold| !hold.had_other_holder)),
            Err(RpcError::Lost(why)) => return Err(why),
            Err(RpcError::Failed(_)) if begin.elapsed() < link.release_timeout() => {
                thread::sleep(WATCH_INTERVAL / 5);
            }
            Err(RpcError::Failed(_)) => return Ok(None),
        }
    }
}
