//! Remote hosts. Their files have local paths below a root directory for each host, and an
//! operation on such a path is carried out by etcdha on that host, the agent. This is transparent
//! to callers of [`super::files`].
//!
//! Invariant: nothing ever exists below such a root directory on this machine. Once a connection
//! has ended, every operation on a path below it fails.

mod agent;
mod failure;
mod heartbeat;
pub mod keys;
mod link;
mod request;
#[cfg(test)]
mod tests;
mod tunnel;
mod wire;

use std::collections::BTreeMap;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::thread;
use std::time::{Duration, Instant};

pub use agent::{Job, JobResult, serve};
use etcdha_model::Host;
pub use failure::RemoteFileError;
pub use heartbeat::IDLE_TIMEOUT;
pub(crate) use link::JobGuard;
pub use link::{Link, RpcError};
pub(crate) use request::{PairHeader, Request};
use serde::de::DeserializeOwned;
pub use wire::{PROTOCOL, Payload, decode, encode};

use super::files::FileError;

/// Reconnects, if that is possible without a prompt.
pub type Reconnect = Box<dyn Fn() -> Result<Link, String> + Send + Sync>;

/// A host that is reached through its agent.
pub struct RemoteHost {
    /// The local path that stands for its root directory.
    root: PathBuf,
    /// Its host names and addresses.
    names: Vec<Host>,
    connection: Mutex<Connection>,
    /// True while there is no connection. Readable without the mutex, which is held while
    /// reconnecting.
    is_disconnected: AtomicBool,
    reconnect: Option<Reconnect>,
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

static HOSTS: RwLock<Vec<Arc<RemoteHost>>> = RwLock::new(Vec::new());

/// Fast path: skips the lock when there are no remote hosts.
static HAS_HOSTS: AtomicBool = AtomicBool::new(false);

/// Servers that are dialled directly, even if others are dialled through agents.
static DIRECT: RwLock<Vec<Host>> = RwLock::new(Vec::new());

/// Registers a remote host: `root` stands for its root directory, and servers at `names` are
/// dialled through it.
pub fn register(
    root: PathBuf,
    names: Vec<Host>,
    link: Result<Link, String>,
    reconnect: Option<Reconnect>,
) {
    let mut hosts = HOSTS.write().unwrap_or_else(PoisonError::into_inner);
    hosts.retain(|host| host.root != root);
    hosts.push(Arc::new(RemoteHost::new(root, names, link, reconnect)));
    HAS_HOSTS.store(true, Ordering::Relaxed);
}

/// Closes all connections. The roots stay registered, so that local files are never mistaken for a
/// host's.
pub fn disconnect_all() {
    let mut hosts = HOSTS.write().unwrap_or_else(PoisonError::into_inner);
    for host in &mut *hosts {
        let over = Err("the run has ended".to_owned());
        *host = Arc::new(RemoteHost::new(host.root.clone(), Vec::new(), over, None));
    }
}

/// Dials servers at these names directly from now on.
pub fn dial_directly(names: impl IntoIterator<Item = Host>) {
    let mut direct = DIRECT.write().unwrap_or_else(PoisonError::into_inner);
    direct.extend(names);
}

/// Returns the hosts through which a server can be dialled, best first: its own host, and another
/// one in case it has none or that host is unreachable. Empty if it is dialled directly.
pub(crate) fn proxies_for(server: &Host) -> Vec<Arc<RemoteHost>> {
    let is_direct = || {
        DIRECT
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .contains(server)
    };
    if !HAS_HOSTS.load(Ordering::Relaxed) || server.is_loopback() || is_direct() {
        return Vec::new();
    }
    let hosts = HOSTS.read().unwrap_or_else(PoisonError::into_inner);
    let mut proxies = hosts.clone();
    proxies.sort_by_cached_key(|host| {
        let is_disconnected = host.is_disconnected.load(Ordering::Relaxed);
        (is_disconnected, !host.names.contains(server))
    });
    proxies.truncate(2);
    proxies
}

/// Returns the remote host of a path, and the path on that host; `None` for a local path.
pub fn host_of(path: &Path) -> Option<(Arc<RemoteHost>, PathBuf)> {
    if !HAS_HOSTS.load(Ordering::Relaxed) {
        return None;
    }
    let hosts = HOSTS.read().unwrap_or_else(PoisonError::into_inner);
    let (host, host_path) = hosts
        .iter()
        .find_map(|host| Some((host, path.strip_prefix(&host.root).ok()?)))?;
    Some((Arc::clone(host), Path::new("/").join(host_path)))
}

/// Sends a request, built from the path on the host, to the host of `path`; `None` for a local
/// path.
pub(super) fn call<T: DeserializeOwned>(
    path: &Path,
    request: impl FnOnce(PathBuf) -> Request,
) -> Option<Result<T, FileError>> {
    let (host, host_path) = host_of(path)?;
    Some(
        host.request(&request(host_path), &[])
            .map(|(response, _)| response),
    )
}

/// As [`call`], for two paths. Fails unless both are on the same host.
pub(super) fn call_with_paths<T: DeserializeOwned>(
    one: &Path,
    other: &Path,
    request: impl FnOnce(PathBuf, PathBuf) -> Request,
) -> Option<Result<T, FileError>> {
    let (first, second) = (host_of(one), host_of(other));
    let is_same = match (&first, &second) {
        (None, None) => return None,
        (Some((host, _)), Some((known, _))) => host.root == known.root,
        _ => false,
    };
    match (first, second) {
        (Some((host, one)), Some((_, other))) if is_same => Some(
            host.request(&request(one, other), &[])
                .map(|(response, _)| response),
        ),
        _ => Some(Err(FileError {
            action: "rename",
            path: one.to_owned(),
            source: io::ErrorKind::CrossesDevices.into(),
        })),
    }
}

impl RemoteHost {
    fn new(
        root: PathBuf,
        names: Vec<Host>,
        link: Result<Link, String>,
        reconnect: Option<Reconnect>,
    ) -> Self {
        let is_disconnected = AtomicBool::new(link.is_err());
        let connection = Mutex::new(Connection {
            link: link.map(Arc::new),
            held: BTreeMap::new(),
            last_failure: None,
        });
        Self {
            root,
            names,
            connection,
            is_disconnected,
            reconnect,
        }
    }

    fn connection(&self) -> MutexGuard<'_, Connection> {
        let connection = self.connection.lock();
        connection.unwrap_or_else(PoisonError::into_inner)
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
        match request.describe_change() {
            Some(change) => tracing::info!("{}: {change}", self.name()),
            None => tracing::debug!("{}: {request:?}", self.name()),
        }
        let send = || self.run_job(agent::FILES_JOB, encode(request), bytes, &mut |_| true);
        let result = match send() {
            Err(RpcError::Lost(_)) if request.is_idempotent() => send(),
            result => result,
        };
        let (response, bytes) = result.map_err(|error| match error {
            RpcError::Failed(error) => match decode::<RemoteFileError>(&error) {
                Ok(failure) => failure.to_error(&self.root),
                Err(error) => self.lost(&error.to_string()),
            },
            RpcError::Lost(why) => self.lost(&why),
        })?;
        let response = decode(&response).map_err(|error| self.lost(&error.to_string()))?;
        if request.returns_contents() {
            keys::record_hosts(&self.root, &bytes);
        }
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
                    *hold = reacquire(&link, job, request)?;
                    Ok(())
                });
            self.is_disconnected
                .store(taken.is_err(), Ordering::Relaxed);
            connection.link = taken.map(|()| link);
        }
        connection.link.clone()
    }

    /// Connects to a port from this host. Returns a socket that is tunnelled to the server.
    ///
    /// # Errors
    /// As connect(2) on that host, or the host can't be reached.
    pub(crate) fn dial(&self, server: &str, port: u16) -> io::Result<UnixStream> {
        let link = self.link();
        let link = link.map_err(|why| io::Error::new(io::ErrorKind::NotConnected, why))?;
        tunnel::dial(&link, server, port)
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

    /// Its name for ssh.
    pub fn name(&self) -> impl std::fmt::Display {
        self.root.file_name().unwrap_or_default().display()
    }

    /// The local path that stands for its root directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the error for an operation that failed because the connection has ended.
    pub fn lost(&self, why: &str) -> FileError {
        FileError {
            action: "reach",
            path: self.root.clone(),
            source: io::Error::new(io::ErrorKind::NotConnected, why.to_owned()),
        }
    }
}

fn reacquire(link: &Arc<Link>, job: &str, request: &Payload) -> Result<JobGuard, String> {
    let begin = Instant::now();
    loop {
        match Arc::clone(link).hold(job, request.clone()) {
            Ok(hold) => return Ok(hold),
            Err(RpcError::Lost(why)) => return Err(why),
            Err(RpcError::Failed(_)) if begin.elapsed() < link.release_timeout() => {
                thread::sleep(WATCH_INTERVAL / 5);
            }
            Err(RpcError::Failed(_)) => {
                return Err(format!(
                    "the connection was lost, and another run has the {job} by now"
                ));
            }
        }
    }
}
