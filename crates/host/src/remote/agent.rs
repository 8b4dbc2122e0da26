//! The agent: serves requests until the connection ends.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use super::failure::RemoteFileError;
use super::heartbeat::{HEARTBEAT_INTERVAL, IDLE_TIMEOUT, IdleTimer};
use super::keys::KeyStore;
use super::request::Request;
use super::wire::{
    AgentMessage, ClientMessage, Hello, PROTOCOL, Payload, decode, encode, receive, send,
};
use super::{cipher, offer, relay, tunnel};
use crate::{lock, locked, machine, run};

/// Name of the job that executes a [`Request`].
pub(super) const FILES_JOB: &str = "files";

/// A client message and its accompanying bytes.
type Frame = io::Result<(ClientMessage, Vec<u8>)>;

/// Frames that may be queued. A faster sender is held back by the connection.
const MAX_QUEUED: usize = 4;

const CANCEL_INTERVAL: Duration = Duration::from_millis(200);

/// A running job, as its handler sees it.
pub struct Job<'a> {
    pub name: &'a str,
    /// Its encoded request.
    pub request: Payload,
    /// The bytes that came with the request.
    pub bytes: Vec<u8>,
    /// True once the job is to stop and roll back.
    pub is_cancelled: &'a AtomicBool,
    /// Further bytes as they arrive; closed when the job is cancelled.
    pub(super) more: Receiver<Vec<u8>>,
    /// The private keys that the client knows by placeholders.
    pub keys: &'a Arc<KeyStore>,
    /// After how long a silence the connection counts as lost.
    pub(super) idle_timeout: Duration,
    pub report_progress: &'a dyn Fn(Payload),
    /// Streams bytes to the client before the job ends.
    pub(super) send_bytes: &'a dyn Fn(&[u8]),
}

impl Job<'_> {
    /// Completes soon after the job was cancelled.
    pub async fn cancelled(&self) {
        while !self.is_cancelled.load(Ordering::Relaxed) {
            tokio::time::sleep(CANCEL_INTERVAL).await;
        }
    }
}

/// A job's response or error, in the job's own format.
pub type JobResult = Result<Payload, Payload>;

type Running = Mutex<HashMap<u64, JobHandle>>;

/// The handle of a running job.
struct JobHandle {
    is_cancelled: Arc<AtomicBool>,
    more: Option<Sender<Vec<u8>>>,
}

impl JobHandle {
    fn cancel(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
        self.more = None;
    }
}

/// Serves until `from` ends or the idle timeout passes. Then cancels the running jobs and waits
/// until they have rolled back.
///
/// # Errors
/// Sending or receiving fails, or the connection times out.
pub fn serve(
    from: impl Read + Send + 'static,
    to: impl Write + Send,
    version: &str,
    handler: &(dyn Fn(&Job<'_>) -> JobResult + Sync),
) -> io::Result<()> {
    serve_with_keys(from, to, version, &Arc::default(), handler)
}

pub(super) fn serve_with_keys(
    from: impl Read + Send + 'static,
    mut to: impl Write + Send,
    version: &str,
    keys: &Arc<KeyStore>,
    handler: &(dyn Fn(&Job<'_>) -> JobResult + Sync),
) -> io::Result<()> {
    send(&mut to, &AgentMessage::Hello(hello(version)), &[])?;
    let (from, to) = cipher::begin(from, to)?;
    let (to, running, is_over) = (Mutex::new(to), Running::default(), AtomicBool::new(false));
    // A failed send means that the client has gone.
    let reply = |message: &AgentMessage, bytes: &[u8]| send(&mut *locked(&to), message, bytes);
    thread::scope(|scope| {
        let heartbeat = scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) && reply(&AgentMessage::Heartbeat, &[]).is_ok() {
                thread::park_timeout(HEARTBEAT_INTERVAL);
            }
        });
        let (frames, idle_timer) = listen(from);
        let outcome = loop {
            let (message, bytes) = match frames.recv_timeout(HEARTBEAT_INTERVAL) {
                Ok(Ok(frame)) => frame,
                Ok(Err(error)) => break Err(error),
                Err(RecvTimeoutError::Disconnected) => break Ok(()),
                Err(RecvTimeoutError::Timeout) if idle_timer.is_expired() => {
                    break Err(io::ErrorKind::TimedOut.into());
                }
                Err(RecvTimeoutError::Timeout) => continue,
            };
            match message {
                ClientMessage::Heartbeat { idle_timeout } => idle_timer.set_timeout(idle_timeout),
                ClientMessage::Cancel { id } => {
                    if let Some(job) = locked(&running).get_mut(&id) {
                        job.cancel();
                    }
                }
                ClientMessage::More { id } => {
                    let running = locked(&running);
                    let more = running.get(&id).and_then(|job| job.more.as_ref());
                    // A job that accepts no more bytes has ended.
                    let _ = more.map(|more| more.send(bytes));
                }
                ClientMessage::Start { id, job, request } => {
                    let is_cancelled = Arc::new(AtomicBool::new(false));
                    let (more_sender, more) = mpsc::channel();
                    let handle = JobHandle {
                        is_cancelled: Arc::clone(&is_cancelled),
                        more: Some(more_sender),
                    };
                    locked(&running).insert(id, handle);
                    let (reply, running, idle_timeout) = (&reply, &running, idle_timer.timeout());
                    scope.spawn(move || {
                        let result = run_job(
                            Job {
                                name: &job,
                                request,
                                bytes,
                                is_cancelled: &is_cancelled,
                                more,
                                keys,
                                idle_timeout,
                                report_progress: &|progress| {
                                    drop(reply(&AgentMessage::Progress { id, progress }, &[]));
                                },
                                send_bytes: &|bytes| {
                                    drop(reply(&AgentMessage::More { id }, bytes));
                                },
                            },
                            handler,
                        );
                        locked(running).remove(&id);
                        let _ = match result {
                            Ok((response, data)) => {
                                reply(&AgentMessage::Done { id, response }, &data)
                            }
                            Err(error) => reply(&AgentMessage::Failed { id, error }, &[]),
                        };
                    });
                }
            }
        };
        is_over.store(true, Ordering::Relaxed);
        heartbeat.thread().unpark();
        locked(&running).values_mut().for_each(JobHandle::cancel);
        outcome
    })
}

fn hello(version: &str) -> Hello {
    Hello {
        protocol: PROTOCOL,
        version: version.to_owned(),
        uid: rustix::process::geteuid().as_raw(),
        machine: machine::id(),
    }
}

/// Reads frames on a thread; the channel closes at the end of input. A blocked read can't be
/// interrupted, so the thread may end only with the process.
fn listen(from: impl Read + Send + 'static) -> (Receiver<Frame>, IdleTimer) {
    let (mut from, idle_timer) = IdleTimer::wrap(from, IDLE_TIMEOUT);
    let (sender, frames) = mpsc::sync_channel(MAX_QUEUED);
    thread::spawn(move || {
        while let Some(frame) = receive(&mut from).transpose() {
            let is_last = frame.is_err();
            if sender.send(frame).is_err() || is_last {
                return;
            }
        }
    });
    (frames, idle_timer)
}

fn run_job(
    mut job: Job<'_>,
    handler: &(dyn Fn(&Job<'_>) -> JobResult + Sync),
) -> Result<(Payload, Vec<u8>), Payload> {
    let result = match job.name {
        FILES_JOB => return run_request(job.keys, &job.request, std::mem::take(&mut job.bytes)),
        run::JOB => run::serve_job(&job),
        lock::JOB => lock::serve_job(&job),
        offer::JOB => offer::serve_job(&job),
        relay::JOB => relay::serve_job(&job),
        tunnel::JOB => tunnel::serve_job(job),
        _ => handler(&job),
    };
    result.map(|response| (response, Vec::new()))
}

pub(super) fn run_request(
    keys: &KeyStore,
    request: &str,
    bytes: Vec<u8>,
) -> Result<(Payload, Vec<u8>), Payload> {
    let request: Request = decode(request).map_err(|error| encode(&error.to_string()))?;
    request
        .run(keys, bytes)
        .map_err(|error| encode(&RemoteFileError::of(&error)))
}
