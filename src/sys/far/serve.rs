//! The far end: it does what it is asked until nobody asks any more.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use super::failure::Failure;
use super::order::Order;
use super::silence::{BEAT, LastHeard, SILENCE};
use super::tunnel;
use super::wire::{Asked, Hello, PROTOCOL, Said, Text, decoded, encoded, receive, send};
use crate::sys::{lock, machine};

/// The job of [`Order`].
pub(super) const FILES: &str = "files";

/// What is asked, and the bytes that go with it.
type Frame = io::Result<(Asked, Vec<u8>)>;

/// Frames that wait to be looked at: what is sent faster than it is taken waits in the connection.
const WAITING: usize = 4;

/// Something that is being done.
pub struct Job<'a> {
    /// Its name.
    pub name: &'a str,
    /// What exactly.
    pub order: Text,
    /// Bytes that go with it.
    pub bytes: Vec<u8>,
    /// True once it is to be ended and taken back.
    pub is_ended: &'a AtomicBool,
    /// More bytes, as they come; closed once it is to be ended.
    pub(super) more: Receiver<Vec<u8>>,
    /// Tells how far it has come.
    pub tell: &'a dyn Fn(Text),
    /// Gives bytes before it is done.
    pub(super) give: &'a dyn Fn(&[u8]),
}

/// What a job ends with: an answer, or an error, as the job has it.
pub type Ended = Result<Text, Text>;

type Running = Mutex<HashMap<u64, Under>>;

/// A job that is under way.
struct Under {
    is_ended: Arc<AtomicBool>,
    more: Option<Sender<Vec<u8>>>,
}

impl Under {
    fn end(&mut self) {
        self.is_ended.store(true, Ordering::Relaxed);
        self.more = None;
    }
}

fn hold<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Serves until `from` ends, or says nothing any more. What is under way then is ended, taken back, and waited for.
///
/// # Errors
/// Where nothing can be said any more, or nothing is heard.
pub fn serve(
    from: impl Read + Send + 'static,
    to: impl Write + Send,
    version: &str,
    work: &(dyn Fn(&Job<'_>) -> Ended + Sync),
) -> io::Result<()> {
    let (to, running) = (Mutex::new(to), Running::default());
    let is_over = AtomicBool::new(false);
    // Whoever does not listen any more has ended.
    let say = |said: &Said, bytes: &[u8]| send(&mut *hold(&to), said, bytes);
    say(
        &Said::Hello(Hello {
            protocol: PROTOCOL,
            version: version.to_owned(),
            uid: rustix::process::geteuid().as_raw(),
            machine: machine::id(),
        }),
        &[],
    )?;
    thread::scope(|scope| {
        let beating = scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) && say(&Said::Alive, &[]).is_ok() {
                thread::park_timeout(BEAT);
            }
        });
        let (frames, last_heard) = listen(from);
        let heard = loop {
            let (asked, bytes) = match frames.recv_timeout(BEAT) {
                Ok(Ok(frame)) => frame,
                Ok(Err(error)) => break Err(error),
                Err(RecvTimeoutError::Disconnected) => break Ok(()),
                Err(RecvTimeoutError::Timeout) if last_heard.is_long_ago() => {
                    break Err(io::ErrorKind::TimedOut.into());
                }
                Err(RecvTimeoutError::Timeout) => continue,
            };
            match asked {
                Asked::Alive { silence } => last_heard.allow(silence),
                Asked::End { id } => {
                    if let Some(job) = hold(&running).get_mut(&id) {
                        job.end();
                    }
                }
                Asked::More { id } => {
                    let running = hold(&running);
                    let more = running.get(&id).and_then(|job| job.more.as_ref());
                    // One that takes no more has ended.
                    let _ = more.map(|more| more.send(bytes));
                }
                Asked::Do { id, job, order } => {
                    let is_ended = Arc::new(AtomicBool::new(false));
                    let (give_more, more) = mpsc::channel();
                    hold(&running).insert(
                        id,
                        Under {
                            is_ended: Arc::clone(&is_ended),
                            more: Some(give_more),
                        },
                    );
                    let (say, running) = (&say, &running);
                    scope.spawn(move || {
                        let ended = done(
                            Job {
                                name: &job,
                                order,
                                bytes,
                                is_ended: &is_ended,
                                more,
                                tell: &|news| drop(say(&Said::News { id, news }, &[])),
                                give: &|bytes| drop(say(&Said::More { id }, bytes)),
                            },
                            work,
                        );
                        hold(running).remove(&id);
                        let _ = match ended {
                            Ok((answer, bytes)) => say(&Said::Done { id, answer }, &bytes),
                            Err(error) => say(&Said::Failed { id, error }, &[]),
                        };
                    });
                }
            }
        };
        is_over.store(true, Ordering::Relaxed);
        beating.thread().unpark();
        hold(&running).values_mut().for_each(Under::end);
        heard
    })
}

/// What is asked, frame by frame; closed once nothing is asked any more. Reading can't be ended from outside: what waits for the
/// next frame then ends with the process.
fn listen(from: impl Read + Send + 'static) -> (Receiver<Frame>, LastHeard) {
    let (mut from, last_heard) = LastHeard::listen(from, SILENCE);
    let (give, frames) = mpsc::sync_channel(WAITING);
    thread::spawn(move || {
        while let Some(frame) = receive(&mut from).transpose() {
            let is_last = frame.is_err();
            if give.send(frame).is_err() || is_last {
                return;
            }
        }
    });
    (frames, last_heard)
}

fn done(
    mut job: Job<'_>,
    work: &(dyn Fn(&Job<'_>) -> Ended + Sync),
) -> Result<(Text, Vec<u8>), Text> {
    let ended = match job.name {
        FILES => return files(&job.order, std::mem::take(&mut job.bytes)),
        lock::JOB => lock::hold(&job),
        tunnel::JOB => tunnel::pass(job),
        _ => work(&job),
    };
    ended.map(|answer| (answer, Vec::new()))
}

fn files(order: &str, bytes: Vec<u8>) -> Result<(Text, Vec<u8>), Text> {
    let order: Order = decoded(order).map_err(|error| encoded(&error.to_string()))?;
    order
        .run(bytes)
        .map_err(|error| encoded(&Failure::of(&error)))
}
