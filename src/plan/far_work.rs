//! Data directories are made on the hosts that they are for: a database is written and read there at the speed of a disk, and
//! locks and renames are the host's own.
//!
//! Invariant: the host does what [`World`] does here, by the same code. What a lost connection interrupts is taken back there.

use std::collections::HashMap;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::node::LocalNode;
use crate::sys::far;
use crate::sys::far::{Ended, Failure, FarHost, Job, NoAnswer, Text, decoded, encoded};
use crate::sys::files::{self, FileError};

use super::engine::{Performer, Progress};
use super::far_keys;
use super::step::{Outcome, Step, StepError};
use super::steps::{RestoreDataDir, restore_data_dir};
use super::world::World;

/// The name of these jobs.
const JOB: &str = "data";

/// Bytes of a snapshot that go at once.
const PIECE_BYTES: usize = 4 << 20;

/// Pause between two looks whether anybody has ended it.
const INTERVAL: Duration = Duration::from_millis(200);

/// What a host is told.
#[derive(Debug, Serialize, Deserialize)]
struct Order {
    on: String,
    backup_dir: PathBuf,
    work: Work,
}

#[derive(Debug, Serialize, Deserialize)]
enum Work {
    /// Is that snapshot there?
    Has(String),
    /// More of it from this byte on, for a file beside the data.
    Take(String, PathBuf, u64),
    Perform(Box<Step>, String),
    Undo(Box<Step>, Outcome),
    IsRestored(Box<RestoreDataDir>, String),
    Tidy(Box<RestoreDataDir>),
    IsUnfinishedLog(PathBuf, PathBuf),
}

/// Why a host has not done it.
#[derive(Debug, Serialize, Deserialize)]
enum Reason {
    File(Failure),
    Moved {
        what: String,
        expected: String,
        found: String,
    },
    Other(String),
}

impl Reason {
    fn of(error: &StepError) -> Self {
        match error {
            StepError::File(error) => Self::File(Failure::of(error)),
            StepError::Moved {
                what,
                expected,
                found,
            } => Self::Moved {
                what: what.clone(),
                expected: expected.clone(),
                found: found.clone(),
            },
            error => Self::Other(super::engine::chain(error)),
        }
    }

    fn error(self, root: &Path) -> StepError {
        match self {
            Self::File(failure) => StepError::File(failure.error(root)),
            Self::Moved {
                what,
                expected,
                found,
            } => StepError::Moved {
                what,
                expected,
                found,
            },
            Self::Other(text) => StepError::Missing(text),
        }
    }
}

impl World {
    /// The far end that does this step; none where it is done from here.
    pub(super) fn far_end_of(&self, step: &Step) -> Result<Option<Arc<FarHost>>, StepError> {
        match step.action.made_data() {
            Some(_) => self.far_end(&step.on),
            None => Ok(None),
        }
    }

    pub(super) fn far_end(&self, on: &str) -> Result<Option<Arc<FarHost>>, StepError> {
        Ok(far::host_of(&self.node(on)?.root).map(|(host, _)| host))
    }

    /// Has the host do the step.
    pub(super) async fn perform_far(
        &self,
        host: Arc<FarHost>,
        step: &Step,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let none = || StepError::Missing(format!("{}: no host does that", step.action));
        let order = step.action.made_data().ok_or_else(none)?;
        tracing::info!("{}: {}", host.name(), step.action);
        let snapshot = self.snapshot_of(order)?;
        let (order, name) = (order.clone(), name_of(order));
        let work = Work::Perform(Box::new(step.clone()), name.clone());
        let (work, on) = (
            self.order(&step.on, work),
            self.order(&step.on, Work::Has(name)),
        );
        let wanted = order.clone();
        restore_data_dir::apart(&wanted, progress, move |shared| {
            let goes_on = || !shared.stop.load(Ordering::Relaxed);
            send_snapshot(&host, on, &snapshot, &order, &goes_on)?;
            ask(&host, &work, &[], &mut |told| {
                if let Some(done) = told.and_then(|told| decoded(&told).ok()) {
                    shared.done.store(done, Ordering::Relaxed);
                }
                goes_on()
            })
        })
        .await
    }

    /// Has the host take the step back.
    pub(super) fn undo_far(
        &self,
        host: &FarHost,
        step: &Step,
        outcome: &Outcome,
    ) -> Result<(), StepError> {
        let work = Work::Undo(Box::new(step.clone()), outcome.clone());
        ask(host, &self.order(&step.on, work), &[], &mut |_| true)
    }

    pub(super) fn is_restored_far(
        &self,
        host: &FarHost,
        on: &str,
        order: &RestoreDataDir,
    ) -> Result<bool, StepError> {
        let name = name_of(order);
        let has = self.order(on, Work::Has(name.clone()));
        let snapshot = self.snapshot_of(order)?;
        send_snapshot(host, has, &snapshot, order, &|| true)?;
        let work = Work::IsRestored(Box::new(order.clone()), name);
        ask(host, &self.order(on, work), &[], &mut |_| true)
    }

    pub(super) fn tidy_far(
        &self,
        host: &FarHost,
        on: &str,
        order: &RestoreDataDir,
    ) -> Result<(), StepError> {
        let work = Work::Tidy(Box::new(order.clone()));
        ask(host, &self.order(on, work), &[], &mut |_| true)
    }

    fn order(&self, on: &str, work: Work) -> Order {
        Order {
            on: on.to_owned(),
            backup_dir: self.backups_on(on),
            work,
        }
    }

    fn backups_on(&self, on: &str) -> PathBuf {
        let mut nodes = self.nodes.iter();
        let node = nodes.find(|node| node.name.as_str() == on);
        node.map_or(self.backup_dir.as_path(), |node| {
            node.backups(&self.backup_dir)
        })
        .to_owned()
    }

    fn snapshot_of(&self, order: &RestoreDataDir) -> Result<Arc<File>, FileError> {
        match &self.snapshot {
            Some(file) => Ok(Arc::clone(file)),
            None => files::open_regular(&order.snapshot).map(Arc::new),
        }
    }
}

/// As [`World::is_unfinished_log`], where both are on another host; none where they are not.
pub(super) fn is_unfinished_log_far(data: &Path, wal: &Path) -> Option<Result<bool, FileError>> {
    let ((host, data), (_, wal)) = (far::host_of(data)?, far::host_of(wal)?);
    let order = Order {
        on: "host".to_owned(),
        backup_dir: PathBuf::new(),
        work: Work::IsUnfinishedLog(data, wal),
    };
    let told = ask(&host, &order, &[], &mut |_| true);
    Some(told.map_err(|error| match error {
        StepError::File(error) => error,
        error => FileError {
            doing: "look at",
            path: host.root().to_owned(),
            source: std::io::Error::other(error.to_string()),
        },
    }))
}

/// What a snapshot is called on a host.
fn name_of(order: &RestoreDataDir) -> String {
    format!("{:08x}-{}", order.content, order.image_bytes)
}

fn ask<T: DeserializeOwned>(
    host: &FarHost,
    order: &Order,
    bytes: &[u8],
    news: &mut dyn FnMut(Option<Text>) -> bool,
) -> Result<T, StepError> {
    let unclear = |error: serde_json::Error| StepError::Missing(error.to_string());
    match host.ask(JOB, encoded(order), bytes, news) {
        Ok((told, _)) => decoded(&told).map_err(unclear),
        Err(NoAnswer::Failed(why)) => {
            let reason: Reason = decoded(&why).map_err(unclear)?;
            Err(reason.error(host.root()))
        }
        Err(NoAnswer::Lost(why)) => Err(StepError::File(host.lost(&why))),
    }
}

/// Sends the plain file, unless the host has it.
fn send_snapshot(
    host: &FarHost,
    has: Order,
    file: &File,
    order: &RestoreDataDir,
    goes_on: &dyn Fn() -> bool,
) -> Result<(), StepError> {
    use std::os::unix::fs::FileExt;
    if ask(host, &has, &[], &mut |_| true)? {
        return Ok(());
    }
    let name = name_of(order);
    let place = order.data_dir.path.clone();
    let mut more = has;
    let mut piece = vec![0; PIECE_BYTES];
    let mut offset = 0;
    while goes_on() {
        let length = file
            .read_at(&mut piece, offset)
            .map_err(|source| FileError {
                doing: "read",
                path: order.snapshot.clone(),
                source,
            })?;
        more.work = Work::Take(name.clone(), place.clone(), offset);
        ask::<()>(host, &more, &piece[..length], &mut |_| true)?;
        offset += length as u64;
        if length == 0 {
            return Ok(());
        }
    }
    Err(StepError::Missing("interrupted".to_owned()))
}

/// Snapshots that a far end was sent. Their files have no names, so they go with the process.
#[derive(Debug, Default)]
pub struct Desk {
    taking: Mutex<HashMap<String, File>>,
    taken: Mutex<HashMap<String, Arc<File>>>,
}

impl Desk {
    /// Does such a job on this machine, for a run on another one.
    ///
    /// # Errors
    /// What the other run can tell its operator.
    pub fn work(&self, job: &Job<'_>) -> Ended {
        if job.name == far_keys::JOB {
            return far_keys::work(job);
        }
        let told = |error: &StepError| encoded(&Reason::of(error));
        let order = match job.name == JOB {
            true => decoded(&job.order).map_err(|error| error.to_string()),
            false => Err(format!("unknown job {}", job.name)),
        };
        let order: Order = order.map_err(|error| told(&StepError::Missing(error)))?;
        self.done(order, job).map_err(|error| told(&error))
    }

    fn done(&self, order: Order, job: &Job<'_>) -> Result<Text, StepError> {
        let on = order.on;
        let name = on.parse();
        let name = name.map_err(|_| StepError::Missing(format!("{on} is no name of a node")))?;
        let mut world = World {
            nodes: vec![LocalNode {
                name,
                root: PathBuf::from("/"),
            }],
            backup_dir: order.backup_dir,
            ..World::default()
        };
        match order.work {
            Work::Has(name) => Ok(encoded(&self.snapshot(&name).is_some())),
            Work::Take(name, place, offset) => self
                .take(name, (&place, offset), &job.bytes)
                .map(|()| encoded(&())),
            Work::Perform(step, name) => {
                world.snapshot = self.snapshot(&name);
                let outcome = perform(&mut world, &step, job)?;
                Ok(encoded(&outcome))
            }
            Work::Undo(step, outcome) => {
                let runtime = runtime()?;
                runtime.block_on(world.undo(&step, &outcome))?;
                Ok(encoded(&()))
            }
            Work::IsRestored(order, name) => {
                world.snapshot = self.snapshot(&name);
                world.is_restored(&on, &order).map(|told| encoded(&told))
            }
            Work::Tidy(order) => world.tidy_restore(&on, &order).map(|()| encoded(&())),
            Work::IsUnfinishedLog(data, wal) => {
                Ok(encoded(&World::is_unfinished_log(&data, &wal)?))
            }
        }
    }

    fn snapshot(&self, name: &str) -> Option<Arc<File>> {
        let taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        taken.get(name).cloned()
    }

    /// Puts more behind what is there; nothing more means that it is whole.
    fn take(
        &self,
        name: String,
        (place, offset): (&Path, u64),
        bytes: &[u8],
    ) -> Result<(), StepError> {
        let mut taking = self.taking.lock().unwrap_or_else(PoisonError::into_inner);
        // What an interrupted step has left is not gone on with.
        let begun = taking.remove(&name).filter(|_| offset > 0);
        let mut file = match begun {
            Some(file) => file,
            None => {
                let mut above = place.ancestors().skip(1);
                let above = above.find(|path| path.is_dir()).unwrap_or(Path::new("/"));
                tempfile::tempfile_in(above).map_err(|source| FileError {
                    doing: "write the snapshot into",
                    path: above.to_owned(),
                    source,
                })?
            }
        };
        if bytes.is_empty() {
            let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
            taken.insert(name, Arc::new(file));
            return Ok(());
        }
        file.write_all(bytes).map_err(|source| FileError {
            doing: "write the snapshot beside",
            path: place.to_owned(),
            source,
        })?;
        taking.insert(name, file);
        Ok(())
    }
}

fn runtime() -> Result<tokio::runtime::Runtime, StepError> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build();
    runtime.map_err(|error| StepError::Missing(format!("start a runtime: {error}")))
}

/// Performs the step until it is done, or nobody wants it any more.
fn perform(world: &mut World, step: &Step, job: &Job<'_>) -> Result<Outcome, StepError> {
    let progress = |progress: Progress| (job.tell)(encoded(&progress.done));
    runtime()?.block_on(async {
        let ended = async {
            while !job.is_ended.load(Ordering::Relaxed) {
                tokio::time::sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            done = world.perform(step, &progress) => done,
            () = ended => Err(StepError::Missing("interrupted".to_owned())),
        }
    })
}
