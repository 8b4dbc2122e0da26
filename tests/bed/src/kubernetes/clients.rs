//! A writer and a watcher for the Kubernetes API. They record their history, to verify that every
//! acknowledged object exists and that the watch reported it.
//!
//! Invariant: an object's name is used once. A write whose response was lost is never retried under
//! the same name, so an acknowledged one is either there or lost.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::api::{Api, url};
use super::failed_writes::FailedWrite;
use crate::host::Host;
use crate::wait;

/// Pause between two writes, and between two watches. Each costs a process and a TLS handshake.
const PAUSE: Duration = Duration::from_millis(400);
/// How many times in a row the watch may be rejected. An apiserver that has just started has no
/// earlier events ("too old resource version"), and the next one is tried.
const REFUSALS: u32 = 10;

#[derive(Debug, Default)]
struct History {
    acked: BTreeSet<String>,
    failed: Vec<FailedWrite>,
    watched: BTreeSet<String>,
    watches: usize,
    lists: usize,
    refused_in_a_row: u32,
    broken: Vec<String>,
    last: Option<Instant>,
    longest_gap: Duration,
}

/// What the clients and their owner share.
#[derive(Debug, Default)]
struct Shared {
    history: Mutex<History>,
    /// Whether the watcher relists when its watch can't be resumed.
    relists: bool,
    stopped: AtomicBool,
    /// The watching `curl`, so that it can be killed from outside.
    watching: Mutex<Option<Child>>,
}

/// The result of verifying the API's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiVerification {
    /// Objects whose creation an apiserver acknowledged. Each is listed and was seen by the watch.
    pub acked: usize,
    /// Creations that were not acknowledged; these may have happened or not.
    pub failed: Vec<FailedWrite>,
    /// How often the watch was opened, each time from the last event seen.
    pub watches: usize,
    /// How often the watcher relisted, if it is allowed to.
    pub lists: usize,
}

/// The running clients. They stop when this value is dropped.
#[derive(Debug)]
pub struct ApiClients {
    api: Api,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl ApiClients {
    /// Starts to write and to watch.
    ///
    /// # Errors
    /// The first apiserver does not answer.
    pub fn start(api: Api) -> Result<ApiClients> {
        Self::begin(api, false)
    }

    /// The same with a watcher that behaves like kubectl and controllers: if an apiserver has just
    /// started and has no earlier events, it relists and watches from there.
    ///
    /// # Errors
    /// The first apiserver does not answer.
    pub fn start_like_kubectl(api: Api) -> Result<ApiClients> {
        Self::begin(api, true)
    }

    fn begin(api: Api, relists: bool) -> Result<ApiClients> {
        let (_, version) = api.list(&api.server(0))?;
        let shared = Arc::new(Shared {
            relists,
            ..Shared::default()
        });
        let mut clients = ApiClients {
            api: api.clone(),
            shared: Arc::clone(&shared),
            threads: Vec::new(),
        };
        let (write_api, write_shared) = (api.clone(), Arc::clone(&shared));
        let writer = thread::spawn(move || write(&write_api, &write_shared));
        clients.threads.push(writer);
        let watcher = thread::spawn(move || watch(&api, &shared, version));
        clients.threads.push(watcher);
        Ok(clients)
    }

    /// Waits until `more` further objects are acknowledged.
    ///
    /// # Errors
    /// The deadline passed; the error includes the last failure.
    pub async fn wait_for(&self, more: usize, deadline: Duration) -> Result<()> {
        let goal = self.acked() + more;
        wait::until_async("more acknowledged objects", deadline, async || {
            let history = lock(&self.shared.history);
            let last = history.failed.last().map_or("", |it| &it.error);
            let found = history.acked.len();
            ensure!(found >= goal, "{found} of {goal}: {last}");
            Ok(())
        })
        .await
    }

    /// Returns how many objects were acknowledged.
    pub fn acked(&self) -> usize {
        lock(&self.shared.history).acked.len()
    }

    /// Returns the creations that were not acknowledged.
    pub fn failed(&self) -> Vec<FailedWrite> {
        lock(&self.shared.history).failed.clone()
    }

    /// Returns the longest time between two acknowledged objects since the last call, or between
    /// the last one and now, and resets the measurement.
    pub fn longest_gap(&self) -> Duration {
        let mut history = lock(&self.shared.history);
        let open = history.last.map(|last| last.elapsed()).unwrap_or_default();
        std::mem::take(&mut history.longest_gap).max(open)
    }

    /// Stops writing, and verifies that each of these apiservers lists every acknowledged object
    /// and that the watch reported each.
    ///
    /// # Errors
    /// An object is lost, an event was missed, or the watch could not be resumed.
    pub async fn verify(mut self, hosts: &[&Host], deadline: Duration) -> Result<ApiVerification> {
        let acked = lock(&self.shared.history).acked.clone();
        wait::until_async("the watch to report every object", deadline, async || {
            let history = lock(&self.shared.history);
            let missed = acked.difference(&history.watched).next();
            ensure!(missed.is_none(), "{missed:?} of {} is missing", acked.len());
            Ok(())
        })
        .await?;
        self.check_stored(hosts)?;
        let history = lock(&self.shared.history);
        ensure!(
            history.broken.is_empty(),
            "the watch could not be resumed without a gap: {:?}",
            history.broken
        );
        Ok(ApiVerification {
            acked: acked.len(),
            failed: history.failed.clone(),
            watches: history.watches,
            lists: history.lists,
        })
    }

    /// Stops writing, verifies that each of these apiservers lists every acknowledged object, and
    /// returns their number. For a single apiserver, where a watch can't be resumed because the
    /// watch cache starts empty with each process.
    ///
    /// # Errors
    /// An object is lost.
    pub fn verify_stored(mut self, hosts: &[&Host]) -> Result<usize> {
        self.check_stored(hosts)
    }

    fn check_stored(&mut self, hosts: &[&Host]) -> Result<usize> {
        self.end();
        let acked = lock(&self.shared.history).acked.clone();
        for host in hosts {
            let (listed, _) = self.api.list(&url(host))?;
            let lost: Vec<_> = acked.difference(&listed).collect();
            ensure!(
                lost.is_empty(),
                "{} of {} acknowledged objects are lost as {} lists them: {lost:?}",
                lost.len(),
                acked.len(),
                host.name()
            );
        }
        Ok(acked.len())
    }

    fn end(&mut self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
        if let Some(child) = lock(&self.shared.watching).as_mut() {
            let _ = child.kill();
        }
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

impl Drop for ApiClients {
    fn drop(&mut self) {
        self.end();
    }
}

fn write(api: &Api, shared: &Shared) {
    let mut turn = 0;
    for number in 0.. {
        if shared.stopped.load(Ordering::Relaxed) {
            return;
        }
        let (server, name) = (api.server(turn), format!("written-{number:05}"));
        let started = jiff::Timestamp::now();
        let created = api.create(&server, &name);
        let mut history = lock(&shared.history);
        match created {
            Ok(()) => history.record(name),
            Err(error) => {
                let error = format!("{server}: {error:#}");
                history.failed.push(FailedWrite::since(started, error));
                turn += 1;
            }
        }
        drop(history);
        thread::sleep(PAUSE);
    }
}

/// Keeps resuming the watch from the last version seen, at whichever apiserver responds.
fn watch(api: &Api, shared: &Shared, mut version: String) {
    for turn in 0.. {
        if let Err(error) = watch_once(api, shared, turn, &mut version) {
            lock(&shared.history).broken.push(format!("{error:#}"));
        }
        // A failed list is retried after the watch has been rejected again.
        let _ = relist(api, shared, turn, &mut version);
        if shared.stopped.load(Ordering::Relaxed) {
            return;
        }
        thread::sleep(PAUSE);
    }
}

fn watch_once(api: &Api, shared: &Shared, turn: usize, version: &mut String) -> Result<()> {
    let mut child = api
        .watch(&api.server(turn), version)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .context("start curl")?;
    let output = child.stdout.take().context("curl has an output")?;
    *lock(&shared.watching) = Some(child);
    // If the clients were stopped just now, there was no `curl` to kill yet.
    if !shared.stopped.load(Ordering::Relaxed) {
        lock(&shared.history).watches += 1;
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            if let Some(seen) = lock(&shared.history).record_event(&line) {
                *version = seen;
            }
        }
    }
    if let Some(mut child) = lock(&shared.watching).take() {
        let _ = child.kill();
        let _ = child.wait();
    }
    Ok(())
}

fn relist(api: &Api, shared: &Shared, turn: usize, version: &mut String) -> Result<()> {
    if !shared.relists || lock(&shared.history).refused_in_a_row == 0 {
        return Ok(());
    }
    let (names, seen) = api.list(&api.server(turn))?;
    *version = seen;
    let mut history = lock(&shared.history);
    history.watched.extend(names);
    history.lists += 1;
    history.refused_in_a_row = 0;
    Ok(())
}

impl History {
    fn record(&mut self, name: String) {
        let now = Instant::now();
        if let Some(last) = self.last.replace(now) {
            self.longest_gap = self.longest_gap.max(now - last);
        }
        self.acked.insert(name);
    }

    /// Records an event and returns its version. The line may be truncated if the server died.
    fn record_event(&mut self, line: &str) -> Option<String> {
        let event: serde_json::Value = serde_json::from_str(line).ok()?;
        match event["type"].as_str()? {
            "ADDED" => {
                let name = event["object"]["metadata"]["name"].as_str()?;
                self.watched.insert(name.to_owned());
            }
            "ERROR" => {
                self.refused_in_a_row += 1;
                if self.refused_in_a_row > REFUSALS {
                    self.broken.push(line.to_owned());
                }
                return None;
            }
            _ => {}
        }
        self.refused_in_a_row = 0;
        let version = event["object"]["metadata"]["resourceVersion"].as_str()?;
        Some(version.to_owned())
    }
}

pub(super) fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}
