//! A connection to a far end, shared by all who ask it something.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use super::silence::{BEAT, LastHeard};
use super::wire::{Asked, Hello, Said, Text, receive, send};

/// Everyone who waits for an answer; nobody any more, and why, once the connection has ended.
type Waiting = Arc<Mutex<Result<HashMap<u64, Sender<Heard>>, String>>>;

/// What a job is heard of.
pub(super) enum Heard {
    Alive,
    News(Text),
    Bytes(Vec<u8>),
    Ended(Result<(Text, Vec<u8>), Text>),
}

/// What is heard of one job.
pub(super) struct Answers {
    answers: Receiver<Heard>,
    last_heard: LastHeard,
}

impl Answers {
    /// Waits for the next; fails once the connection has ended, or nothing at all comes through it any more.
    pub(super) fn next(&self) -> Result<Heard, RecvTimeoutError> {
        loop {
            match self.answers.recv_timeout(BEAT) {
                Err(RecvTimeoutError::Timeout) if !self.last_heard.is_long_ago() => {}
                heard => return heard,
            }
        }
    }
}

/// Why there is no answer.
#[derive(Debug)]
pub enum NoAnswer {
    /// The far end has refused or failed; the error as the job has it.
    Failed(Text),
    /// The connection has ended; why.
    Lost(String),
}

/// The near end of a connection.
pub struct Link {
    to: Arc<Mutex<Box<dyn Write + Send>>>,
    waiting: Waiting,
    last_heard: LastHeard,
    silence: Duration,
    next: AtomicU64,
    /// What the far end has told of itself.
    pub hello: Hello,
}

impl Link {
    /// Waits for the far end's first words. Either end gives the other up after that `silence`.
    ///
    /// # Errors
    /// There are none, or they are of something else.
    pub fn begin(
        from: impl Read + Send + 'static,
        to: impl Write + Send + 'static,
        silence: Duration,
    ) -> io::Result<Self> {
        // Later than the far end, so that it takes no more orders once this end has gone on without it.
        let (mut from, last_heard) = LastHeard::listen(from, silence + BEAT * 2);
        let hello = match receive(&mut from)? {
            Some((Said::Hello(hello), _)) => hello,
            Some(_) => return Err(io::Error::other("it does not say hello")),
            None => return Err(io::ErrorKind::UnexpectedEof.into()),
        };
        let waiting = Waiting::new(Mutex::new(Ok(HashMap::new())));
        let hearing = Arc::clone(&waiting);
        thread::spawn(move || {
            let why = loop {
                match receive(&mut from) {
                    Ok(Some((said, bytes))) => hear(&hearing, said, bytes),
                    Ok(None) => break "the connection has ended".to_owned(),
                    Err(error) => break format!("the connection has ended: {error}"),
                }
            };
            // Their senders go with the table, which tells all who wait.
            *hearing.lock().unwrap_or_else(PoisonError::into_inner) = Err(why);
        });
        let to: Arc<Mutex<Box<dyn Write + Send>>> = Arc::new(Mutex::new(Box::new(to)));
        let (beating, heard) = (Arc::downgrade(&to), last_heard.clone());
        thread::spawn(move || {
            let beat = |to: Arc<Mutex<Box<dyn Write + Send>>>| {
                let mut to = to.lock().unwrap_or_else(PoisonError::into_inner);
                send(&mut *to, &Asked::Alive { silence }, &[]).is_ok()
            };
            while !heard.is_long_ago() && beating.upgrade().is_some_and(beat) {
                thread::sleep(BEAT);
            }
        });
        Ok(Self {
            to,
            waiting,
            last_heard,
            silence,
            next: AtomicU64::new(0),
            hello,
        })
    }

    /// Has something done there, and waits for it. `news` hears how far it has come, and ends it with `false`: then it is taken
    /// back there before this returns.
    ///
    /// # Errors
    /// [`NoAnswer`].
    pub fn ask(
        &self,
        job: &str,
        order: Text,
        bytes: &[u8],
        news: &mut dyn FnMut(Option<Text>) -> bool,
    ) -> Result<(Text, Vec<u8>), NoAnswer> {
        let (id, answers) = self.begin_job(job, order, bytes)?;
        let mut is_wanted = true;
        loop {
            let heard = match answers.next() {
                Ok(heard) => heard,
                Err(RecvTimeoutError::Disconnected) => return Err(self.lost()),
                Err(RecvTimeoutError::Timeout) => {
                    let why = format!("no sign of life for {} s", self.silence.as_secs());
                    self.give_up(&why);
                    return Err(NoAnswer::Lost(why));
                }
            };
            let news = match heard {
                Heard::Ended(ended) => return ended.map_err(NoAnswer::Failed),
                Heard::News(it) => news(Some(it)),
                Heard::Alive | Heard::Bytes(_) => news(None),
            };
            if is_wanted && !news {
                is_wanted = false;
                self.say(&Asked::End { id }, &[])?;
            }
        }
    }

    /// True once nothing can be asked any more.
    pub fn has_ended(&self) -> bool {
        let waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.is_err() || self.last_heard.is_long_ago()
    }

    /// How long the far end of a lost connection may hold what the next one wants to hold: until it notices, and has taken back
    /// what was under way.
    pub(super) fn letting_go(&self) -> Duration {
        self.silence + Duration::from_secs(10)
    }

    /// Gives more bytes to a job.
    pub(super) fn give(&self, id: u64, bytes: &[u8]) -> Result<(), NoAnswer> {
        self.say(&Asked::More { id }, bytes)
    }

    /// Ends a job, and does not wait for it.
    pub(super) fn end(&self, id: u64) {
        // It has ended with the connection where nothing can be said.
        let _ = self.say(&Asked::End { id }, &[]);
    }

    pub(super) fn begin_job(
        &self,
        job: &str,
        order: Text,
        bytes: &[u8],
    ) -> Result<(u64, Answers), NoAnswer> {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let answers = self.wait_for(id).map_err(NoAnswer::Lost)?;
        let job = job.to_owned();
        self.say(&Asked::Do { id, job, order }, bytes)?;
        Ok((id, answers))
    }

    fn wait_for(&self, id: u64) -> Result<Answers, String> {
        let (tell, answers) = mpsc::channel();
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut *waiting {
            Ok(table) => table.insert(id, tell),
            Err(why) => return Err(why.clone()),
        };
        let last_heard = self.last_heard.clone();
        Ok(Answers {
            answers,
            last_heard,
        })
    }

    fn say(&self, asked: &Asked, bytes: &[u8]) -> Result<(), NoAnswer> {
        let mut to = self.to.lock().unwrap_or_else(PoisonError::into_inner);
        match send(&mut *to, asked, bytes) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
                Err(NoAnswer::Lost("too long for one message".to_owned()))
            }
            Err(_) => {
                self.give_up("the connection has ended");
                Err(self.lost())
            }
        }
    }

    fn lost(&self) -> NoAnswer {
        let waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let why = waiting.as_ref().err().cloned();
        NoAnswer::Lost(why.unwrap_or_else(|| "the connection has ended".to_owned()))
    }

    /// Whoever asks later need not wait as long.
    fn give_up(&self, why: &str) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        if waiting.is_ok() {
            *waiting = Err(why.to_owned());
        }
    }
}

/// A job that does nothing but hold something, until this is dropped or the connection ends.
pub struct Hold {
    link: Arc<Link>,
    id: u64,
    answers: Answers,
}

impl std::fmt::Debug for Hold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hold").finish_non_exhaustive()
    }
}

impl Link {
    /// Begins such a job, and waits until it holds.
    ///
    /// # Errors
    /// [`NoAnswer`].
    pub fn hold(self: Arc<Self>, job: &str, order: Text) -> Result<Hold, NoAnswer> {
        let (id, answers) = self.begin_job(job, order, &[])?;
        loop {
            match answers.next() {
                Ok(Heard::News(_)) => break,
                Ok(Heard::Alive | Heard::Bytes(_)) => {}
                Ok(Heard::Ended(Err(why))) => return Err(NoAnswer::Failed(why)),
                Ok(Heard::Ended(Ok(_))) | Err(_) => return Err(self.lost()),
            }
        }
        let link = self;
        Ok(Hold { link, id, answers })
    }
}

impl Drop for Hold {
    /// Whoever wants it next must not find it held.
    fn drop(&mut self) {
        if self.link.say(&Asked::End { id: self.id }, &[]).is_ok() {
            while matches!(
                self.answers.next(),
                Ok(Heard::Alive | Heard::News(_) | Heard::Bytes(_))
            ) {}
        }
    }
}

fn hear(waiting: &Waiting, said: Said, bytes: Vec<u8>) {
    let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
    let Ok(table) = &mut *waiting else { return };
    // Who has stopped to wait has no use for it.
    match said {
        Said::Hello(_) => {}
        Said::Alive => table.values().for_each(|one| drop(one.send(Heard::Alive))),
        Said::News { id, news } => {
            let _ = table.get(&id).map(|one| one.send(Heard::News(news)));
        }
        Said::More { id } => {
            let _ = table.get(&id).map(|one| one.send(Heard::Bytes(bytes)));
        }
        Said::Done { id, answer } => {
            let _ = table
                .remove(&id)
                .map(|one| one.send(Heard::Ended(Ok((answer, bytes)))));
        }
        Said::Failed { id, error } => {
            let _ = table
                .remove(&id)
                .map(|one| one.send(Heard::Ended(Err(error))));
        }
    }
}
