//! Hosts that are not this machine: their files have paths here, below the host's root directory, and what is done with such a
//! path is done by etcdha on that host, its far end. Whoever calls the functions of [`super::files`] can't tell.
//!
//! Invariant: nothing here ever exists below such a root directory on this machine. Where a connection has ended, everything
//! that is done with a path below it fails.

mod failure;
pub mod keys;
mod link;
mod order;
mod serve;
mod silence;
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

use serde::de::DeserializeOwned;

use super::files::FileError;
use crate::model::Host;

pub use failure::Failure;
pub use link::{Hold, Link, NoAnswer};
pub use order::{Order, PairOrder};
pub use serve::{Ended, Job, serve};
pub use silence::SILENCE;
pub use wire::{Hello, PROTOCOL, Text, decoded, encoded};

/// Makes a connection anew, where that takes no question.
pub type Again = Box<dyn Fn() -> Result<Link, String> + Send + Sync>;

/// A host that is reached through its far end.
pub struct FarHost {
    /// Where its files are here.
    root: PathBuf,
    /// What others call it.
    names: Vec<Host>,
    connection: Mutex<Connection>,
    /// True while there is no connection. Told without the lock, which is held while one is made.
    is_away: AtomicBool,
    again: Option<Again>,
}

struct Connection {
    /// Or why there is none.
    link: Result<Arc<Link>, String>,
    /// What the host holds for this run: its job and order, by a number.
    held: BTreeMap<u64, (String, Text, Hold)>,
    /// When it was last tried in vain to make it anew, and why.
    refused: Option<(Instant, String)>,
}

/// Something that a host holds until this is dropped, over one connection after another.
pub struct Held {
    host: Arc<FarHost>,
    id: u64,
}

impl std::fmt::Debug for Held {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Held").finish_non_exhaustive()
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let held = self.host.connection().held.remove(&self.id);
        drop(held);
    }
}

/// Pause between two looks whether the connection lives that something is held through.
const WATCH: Duration = Duration::from_millis(500);

/// How long a host that could not be reached again is left alone.
const RESPITE: Duration = Duration::from_secs(10);

static HOSTS: RwLock<Vec<Arc<FarHost>>> = RwLock::new(Vec::new());

/// Spares those who have none the look.
static ANY: AtomicBool = AtomicBool::new(false);

/// What this machine reaches by itself, though it reaches others through their far ends.
static NEAR: RwLock<Vec<Host>> = RwLock::new(Vec::new());

/// From now on, `root` is that host's root directory, and servers at `names` are asked from there.
pub fn join(root: PathBuf, names: Vec<Host>, link: Result<Link, String>, again: Option<Again>) {
    let mut hosts = HOSTS.write().unwrap_or_else(PoisonError::into_inner);
    hosts.retain(|host| host.root != root);
    hosts.push(Arc::new(FarHost::new(root, names, link, again)));
    ANY.store(true, Ordering::Relaxed);
}

/// Ends all connections. The roots stay theirs, so that nobody takes this machine's files for a host's.
pub fn part() {
    let mut hosts = HOSTS.write().unwrap_or_else(PoisonError::into_inner);
    for host in &mut *hosts {
        let over = Err("the run has ended".to_owned());
        *host = Arc::new(FarHost::new(host.root.clone(), Vec::new(), over, None));
    }
}

/// Servers at these names are asked from here.
pub fn stay_near(names: impl IntoIterator<Item = Host>) {
    let mut near = NEAR.write().unwrap_or_else(PoisonError::into_inner);
    near.extend(names);
}

/// The hosts from which a server can be asked, best first: its own, and another one for servers that are no host's or whose host is
/// not reached. None where it is asked from here.
pub fn ways_to(server: &Host) -> Vec<Arc<FarHost>> {
    let is_near = || {
        NEAR.read()
            .unwrap_or_else(PoisonError::into_inner)
            .contains(server)
    };
    if !ANY.load(Ordering::Relaxed) || server.is_loopback() || is_near() {
        return Vec::new();
    }
    let hosts = HOSTS.read().unwrap_or_else(PoisonError::into_inner);
    let mut ways = hosts.clone();
    ways.sort_by_cached_key(|host| {
        let is_away = host.is_away.load(Ordering::Relaxed);
        (is_away, !host.names.contains(server))
    });
    ways.truncate(2);
    ways
}

/// The host that a path lies on, and the path there; none where it is this machine's.
pub fn host_of(path: &Path) -> Option<(Arc<FarHost>, PathBuf)> {
    if !ANY.load(Ordering::Relaxed) {
        return None;
    }
    let hosts = HOSTS.read().unwrap_or_else(PoisonError::into_inner);
    let (host, inside) = hosts
        .iter()
        .find_map(|host| Some((host, path.strip_prefix(&host.root).ok()?)))?;
    Some((Arc::clone(host), Path::new("/").join(inside)))
}

/// What the host of `path` answers, told by the path there; none where it is this machine's.
pub(super) fn ask<T: DeserializeOwned>(
    path: &Path,
    order: impl FnOnce(PathBuf) -> Order,
) -> Option<Result<T, FileError>> {
    let (host, inside) = host_of(path)?;
    Some(host.files(&order(inside), &[]).map(|(told, _)| told))
}

/// As [`ask`], about two paths. A host can't do anything with another one's.
pub(super) fn ask_of_both<T: DeserializeOwned>(
    one: &Path,
    other: &Path,
    order: impl FnOnce(PathBuf, PathBuf) -> Order,
) -> Option<Result<T, FileError>> {
    let (first, second) = (host_of(one), host_of(other));
    let is_same = match (&first, &second) {
        (None, None) => return None,
        (Some((host, _)), Some((known, _))) => host.root == known.root,
        _ => false,
    };
    match (first, second) {
        (Some((host, one)), Some((_, other))) if is_same => {
            Some(host.files(&order(one, other), &[]).map(|(told, _)| told))
        }
        _ => Some(Err(FileError {
            doing: "rename",
            path: one.to_owned(),
            source: io::ErrorKind::CrossesDevices.into(),
        })),
    }
}

impl FarHost {
    fn new(
        root: PathBuf,
        names: Vec<Host>,
        link: Result<Link, String>,
        again: Option<Again>,
    ) -> Self {
        let is_away = AtomicBool::new(link.is_err());
        let connection = Mutex::new(Connection {
            link: link.map(Arc::new),
            held: BTreeMap::new(),
            refused: None,
        });
        Self {
            root,
            names,
            connection,
            is_away,
            again,
        }
    }

    fn connection(&self) -> MutexGuard<'_, Connection> {
        let connection = self.connection.lock();
        connection.unwrap_or_else(PoisonError::into_inner)
    }

    /// Does something with the host's files.
    ///
    /// # Errors
    /// As if they were here; the connection has ended.
    pub fn files<T: DeserializeOwned>(
        &self,
        order: &Order,
        bytes: &[u8],
    ) -> Result<(T, Vec<u8>), FileError> {
        match order.change() {
            Some(change) => tracing::info!("{}: {change}", self.name()),
            None => tracing::debug!("{}: {order:?}", self.name()),
        }
        let ask = || self.ask(serve::FILES, encoded(order), bytes, &mut |_| true);
        let answer = match ask() {
            Err(NoAnswer::Lost(_)) if order.is_repeatable() => ask(),
            answer => answer,
        };
        let (told, bytes) = answer.map_err(|error| match error {
            NoAnswer::Failed(error) => match decoded::<Failure>(&error) {
                Ok(failure) => failure.error(&self.root),
                Err(error) => self.lost(&error.to_string()),
            },
            NoAnswer::Lost(why) => self.lost(&why),
        })?;
        let told = decoded(&told).map_err(|error| self.lost(&error.to_string()))?;
        if order.gives_contents() {
            keys::note(&self.root, &bytes);
        }
        Ok((told, bytes))
    }

    /// Has another job done there: see [`Link::ask`].
    ///
    /// # Errors
    /// As there.
    pub fn ask(
        &self,
        job: &str,
        order: Text,
        bytes: &[u8],
        news: &mut dyn FnMut(Option<Text>) -> bool,
    ) -> Result<(Text, Vec<u8>), NoAnswer> {
        let link = self.link().map_err(NoAnswer::Lost)?;
        link.ask(job, order, bytes, news)
    }

    /// Has something held there: see [`Link::hold`]. When the connection is lost, it is held again through the next one.
    ///
    /// # Errors
    /// As there.
    pub fn hold(self: Arc<Self>, job: &str, order: Text) -> Result<Held, NoAnswer> {
        let link = self.link().map_err(NoAnswer::Lost)?;
        let hold = link.hold(job, order.clone())?;
        let mut connection = self.connection();
        let id = connection.held.keys().last().map_or(0, |last| last + 1);
        connection.held.insert(id, (job.to_owned(), order, hold));
        drop(connection);
        let watched = Arc::downgrade(&self);
        thread::spawn(move || {
            while let Some(host) = watched.upgrade()
                && host.connection().held.contains_key(&id)
            {
                // Why there is none is told to whoever needs it.
                let _ = host.link();
                drop(host);
                thread::sleep(WATCH);
            }
        });
        Ok(Held { host: self, id })
    }

    /// The connection; a new one where the last has ended.
    fn link(&self) -> Result<Arc<Link>, String> {
        let mut connection = self.connection();
        if let (Ok(ended), Some(again)) = (&connection.link, &self.again)
            && ended.has_ended()
        {
            // Whoever takes many files back must not wait for each.
            if let Some((when, why)) = &connection.refused
                && when.elapsed() < RESPITE
            {
                return Err(why.clone());
            }
            tracing::info!("{}: connecting again", self.name());
            self.is_away.store(true, Ordering::Relaxed);
            let link = match again() {
                Ok(link) => Arc::new(link),
                Err(why) => {
                    connection.refused = Some((Instant::now(), why.clone()));
                    return Err(why);
                }
            };
            // Somebody else may have begun meanwhile: then this run is over.
            let taken = connection
                .held
                .values_mut()
                .try_for_each(|(job, order, hold)| {
                    *hold = hold_again(&link, job, order)?;
                    Ok(())
                });
            self.is_away.store(taken.is_err(), Ordering::Relaxed);
            connection.link = taken.map(|()| link);
        }
        connection.link.clone()
    }

    /// Connects from there to a port. What it returns is the connection, as if the server were at its other end.
    ///
    /// # Errors
    /// As of connect(2) there; the host can't be reached.
    pub fn dial(&self, server: &str, port: u16) -> io::Result<UnixStream> {
        let link = self.link();
        let link = link.map_err(|why| io::Error::new(io::ErrorKind::NotConnected, why))?;
        tunnel::dial(&link, server, port)
    }

    /// Tells its machine from others, where that is known.
    pub fn machine(&self) -> Option<String> {
        self.link().ok()?.hello.machine.clone()
    }

    /// How long it may hold what a run held whose connection was lost.
    pub(super) fn letting_go(&self) -> Duration {
        self.link().map_or(Duration::ZERO, |link| link.letting_go())
    }

    /// What ssh calls it.
    pub fn name(&self) -> impl std::fmt::Display {
        self.root.file_name().unwrap_or_default().display()
    }

    /// Where its files are here.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The error of what can't be done because the connection has ended.
    pub fn lost(&self, why: &str) -> FileError {
        FileError {
            doing: "reach",
            path: self.root.clone(),
            source: io::Error::new(io::ErrorKind::NotConnected, why.to_owned()),
        }
    }
}

fn hold_again(link: &Arc<Link>, job: &str, order: &Text) -> Result<Hold, String> {
    let begin = Instant::now();
    loop {
        match Arc::clone(link).hold(job, order.clone()) {
            Ok(hold) => return Ok(hold),
            Err(NoAnswer::Lost(why)) => return Err(why),
            Err(NoAnswer::Failed(_)) if begin.elapsed() < link.letting_go() => {
                thread::sleep(WATCH / 5);
            }
            Err(NoAnswer::Failed(_)) => {
                return Err(format!(
                    "the connection was lost, and another run has the {job} by now"
                ));
            }
        }
    }
}
