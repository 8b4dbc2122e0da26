//! A connection to an agent, shared by all concurrent jobs.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::cipher;
use super::heartbeat::{HEARTBEAT_INTERVAL, IdleTimer};
use super::wire::{AgentMessage, ClientMessage, Hello, Payload, receive, send};
use crate::interrupt;

/// How long an interrupted call waits for its job to end.
const CANCEL_GRACE: Duration = Duration::from_millis(500);

/// The jobs that await a response, by ID; or, once the connection has ended, the reason.
type PendingJobs = Arc<Mutex<Result<HashMap<u64, Sender<Event>>, String>>>;

/// An event received for a running job.
pub(super) enum Event {
    Heartbeat,
    Progress(Payload),
    Bytes(Vec<u8>),
    Ended(Result<(Payload, Vec<u8>), Payload>),
}

/// The events of one job.
pub(super) struct JobEvents {
    events: Receiver<Event>,
    idle_timer: IdleTimer,
}

impl JobEvents {
    /// Waits for the next event. Fails once the connection has ended or its idle timeout has
    /// passed.
    pub(super) fn next(&self) -> Result<Event, RecvTimeoutError> {
        loop {
            match self.events.recv_timeout(HEARTBEAT_INTERVAL) {
                Err(RecvTimeoutError::Timeout) if !self.idle_timer.is_expired() => {}
                event => return event,
            }
        }
    }
}

/// Why a job got no result.
#[derive(Debug)]
pub enum RpcError {
    /// The agent refused or failed; the error is in the job's own format.
    Failed(Payload),
    /// The connection has ended, with the reason.
    Lost(String),
}

/// The client end of a connection.
pub struct Link {
    to: Arc<Mutex<Box<dyn Write + Send>>>,
    pending: PendingJobs,
    idle_timer: IdleTimer,
    idle_timeout: Duration,
    next: AtomicU64,
    /// The agent's greeting.
    pub hello: Hello,
}

impl Link {
    /// Waits for the agent's greeting. Either end drops the connection after `idle_timeout`.
    ///
    /// # Errors
    /// No greeting arrives, or it is not from an etcdha agent.
    pub fn begin(
        from: impl Read + Send + 'static,
        to: impl Write + Send + 'static,
        idle_timeout: Duration,
    ) -> io::Result<Self> {
        // Time out later than the agent, so that it accepts no more requests once this end has
        // moved on.
        let (mut from, idle_timer) = IdleTimer::wrap(from, idle_timeout + HEARTBEAT_INTERVAL * 2);
        let hello = match receive(&mut from)? {
            Some((AgentMessage::Hello(hello), _)) => hello,
            Some(_) => return Err(io::Error::other("it sent no greeting")),
            None => return Err(io::ErrorKind::UnexpectedEof.into()),
        };
        let (mut from, to) = cipher::begin(from, to)?;
        let pending = PendingJobs::new(Mutex::new(Ok(HashMap::new())));
        let reader_pending = Arc::clone(&pending);
        thread::spawn(move || {
            let why = loop {
                match receive(&mut from) {
                    Ok(Some((message, bytes))) => dispatch(&reader_pending, message, bytes),
                    Ok(None) => break "the connection has ended".to_owned(),
                    Err(error) => break format!("the connection has ended: {error}"),
                }
            };
            // Dropping the table drops the senders, which wakes all waiters.
            *reader_pending
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = Err(why);
        });
        let to: Arc<Mutex<Box<dyn Write + Send>>> = Arc::new(Mutex::new(Box::new(to)));
        let (writer, timer) = (Arc::downgrade(&to), idle_timer.clone());
        thread::spawn(move || {
            let send_heartbeat = |to: Arc<Mutex<Box<dyn Write + Send>>>| {
                let mut to = to.lock().unwrap_or_else(PoisonError::into_inner);
                send(&mut *to, &ClientMessage::Heartbeat { idle_timeout }, &[]).is_ok()
            };
            while !timer.is_expired() && writer.upgrade().is_some_and(send_heartbeat) {
                thread::sleep(HEARTBEAT_INTERVAL);
            }
        });
        Ok(Self {
            to,
            pending,
            idle_timer,
            idle_timeout,
            next: AtomicU64::new(0),
            hello,
        })
    }

    /// Runs a job on the agent and waits for its result. `keep_going` receives progress reports and
    /// cancels the job by returning `false`; the agent then rolls it back before this returns.
    /// Bytes that the job streams are returned in front of those of its result.
    pub(crate) fn run_job(
        &self,
        job: &str,
        request: Payload,
        bytes: &[u8],
        keep_going: &mut dyn FnMut(Option<Payload>) -> bool,
    ) -> Result<(Payload, Vec<u8>), RpcError> {
        let (id, events) = self.begin_job(job, request, bytes)?;
        let (mut is_wanted, mut interrupted) = (true, None);
        let mut streamed = Vec::new();
        loop {
            if interrupt::is_requested()
                && interrupted.get_or_insert_with(Instant::now).elapsed() > CANCEL_GRACE
            {
                return Err(RpcError::Lost(interrupt::REASON.to_owned()));
            }
            let event = match events.events.recv_timeout(interrupt::INTERVAL) {
                Ok(event) => event,
                Err(RecvTimeoutError::Timeout) if !self.idle_timer.is_expired() => Event::Heartbeat,
                Err(RecvTimeoutError::Disconnected) => return Err(self.lost()),
                Err(RecvTimeoutError::Timeout) => {
                    let why = format!("no sign of life for {} s", self.idle_timeout.as_secs());
                    self.mark_lost(&why);
                    return Err(RpcError::Lost(why));
                }
            };
            let keep_going = match event {
                Event::Ended(Err(error)) => return Err(RpcError::Failed(error)),
                Event::Ended(Ok((response, mut bytes))) => {
                    bytes.splice(..0, streamed);
                    return Ok((response, bytes));
                }
                Event::Progress(it) => keep_going(Some(it)),
                Event::Bytes(bytes) => {
                    streamed.extend(bytes);
                    keep_going(None)
                }
                Event::Heartbeat => keep_going(None),
            };
            if is_wanted && (!keep_going || interrupted.is_some()) {
                is_wanted = false;
                self.send_message(&ClientMessage::Cancel { id }, &[])?;
            }
        }
    }

    /// True once the connection is unusable.
    pub(crate) fn has_ended(&self) -> bool {
        let pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        pending.is_err() || self.idle_timer.is_expired()
    }

    /// How long the agent of a lost connection may still hold a lock that the next connection
    /// needs: until it notices the loss and has rolled back its running jobs.
    pub(super) fn release_timeout(&self) -> Duration {
        self.idle_timeout + Duration::from_secs(10)
    }

    /// Sends more bytes to a running job.
    pub(super) fn send_bytes(&self, id: u64, bytes: &[u8]) -> Result<(), RpcError> {
        self.send_message(&ClientMessage::More { id }, bytes)
    }

    /// Cancels a job without waiting for it.
    pub(super) fn cancel(&self, id: u64) {
        // If sending fails, the job has ended with the connection.
        let _ = self.send_message(&ClientMessage::Cancel { id }, &[]);
    }

    pub(super) fn begin_job(
        &self,
        job: &str,
        request: Payload,
        bytes: &[u8],
    ) -> Result<(u64, JobEvents), RpcError> {
        interrupt::check().map_err(|error| RpcError::Lost(error.to_string()))?;
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let events = self.subscribe(id).map_err(RpcError::Lost)?;
        let job = job.to_owned();
        self.send_message(&ClientMessage::Start { id, job, request }, bytes)?;
        Ok((id, events))
    }

    fn subscribe(&self, id: u64) -> Result<JobEvents, String> {
        let (sender, events) = mpsc::channel();
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut *pending {
            Ok(table) => table.insert(id, sender),
            Err(why) => return Err(why.clone()),
        };
        let idle_timer = self.idle_timer.clone();
        Ok(JobEvents { events, idle_timer })
    }

    fn send_message(&self, message: &ClientMessage, bytes: &[u8]) -> Result<(), RpcError> {
        let mut to = self.to.lock().unwrap_or_else(PoisonError::into_inner);
        match send(&mut *to, message, bytes) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
                Err(RpcError::Lost("too long for one message".to_owned()))
            }
            Err(_) => {
                self.mark_lost("the connection has ended");
                Err(self.lost())
            }
        }
    }

    fn lost(&self) -> RpcError {
        let pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        let why = pending.as_ref().err().cloned();
        RpcError::Lost(why.unwrap_or_else(|| "the connection has ended".to_owned()))
    }

    /// Marks the connection as lost, so that later calls fail without waiting.
    fn mark_lost(&self, why: &str) {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        if pending.is_ok() {
            *pending = Err(why.to_owned());
        }
    }
}

/// Guard for a job that only holds a resource, until this is dropped or the connection ends.
pub(crate) struct JobGuard {
    link: Arc<Link>,
    id: u64,
    events: JobEvents,
    /// True if someone else was the last to hold the resource.
    pub(super) had_other_holder: bool,
}

impl std::fmt::Debug for JobGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hold").finish_non_exhaustive()
    }
}

impl Link {
    /// Starts a job that holds a resource, and waits until it has acquired it.
    pub(crate) fn hold(self: Arc<Self>, job: &str, request: Payload) -> Result<JobGuard, RpcError> {
        let (id, events) = self.begin_job(job, request, &[])?;
        let had_other_holder = loop {
            match events.next() {
                Ok(Event::Progress(report)) => break super::decode(&report).unwrap_or(true),
                Ok(Event::Heartbeat | Event::Bytes(_)) => {}
                Ok(Event::Ended(Err(why))) => return Err(RpcError::Failed(why)),
                Ok(Event::Ended(Ok(_))) | Err(_) => return Err(self.lost()),
            }
        };
        let link = self;
        Ok(JobGuard {
            link,
            id,
            events,
            had_other_holder,
        })
    }
}

impl Drop for JobGuard {
    /// Waits for the release, so that the next user does not find the resource held.
    fn drop(&mut self) {
        if self
            .link
            .send_message(&ClientMessage::Cancel { id: self.id }, &[])
            .is_ok()
        {
            while matches!(
                self.events.next(),
                Ok(Event::Heartbeat | Event::Progress(_) | Event::Bytes(_))
            ) {}
        }
    }
}

fn dispatch(pending: &PendingJobs, message: AgentMessage, bytes: Vec<u8>) {
    let mut pending = pending.lock().unwrap_or_else(PoisonError::into_inner);
    let Ok(table) = &mut *pending else { return };
    // Send errors are ignored: that job's caller has stopped waiting.
    match message {
        AgentMessage::Hello(_) => {}
        AgentMessage::Heartbeat => table
            .values()
            .for_each(|one| drop(one.send(Event::Heartbeat))),
        AgentMessage::Progress { id, progress } => {
            let _ = table
                .get(&id)
                .map(|one| one.send(Event::Progress(progress)));
        }
        AgentMessage::More { id } => {
            let _ = table.get(&id).map(|one| one.send(Event::Bytes(bytes)));
        }
        AgentMessage::Done { id, response } => {
            let _ = table
                .remove(&id)
                .map(|one| one.send(Event::Ended(Ok((response, bytes)))));
        }
        AgentMessage::Failed { id, error } => {
            let _ = table
                .remove(&id)
                .map(|one| one.send(Event::Ended(Err(error))));
        }
    }
}
