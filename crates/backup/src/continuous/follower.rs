//! The follower of one location. Its three parts run side by side in one task: the watch, the
//! uploads, and the saving of snapshots. They share a [`State`], which none holds while it waits.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use etcdha_formats::snapshot::segments::Checkpoint;
use etcdha_host::files;
use etcdha_model::{ClientUrl, Sha256, SnapshotLocation, hex};
use jiff::Timestamp;

use super::described;
use super::followers::{FollowEvents, FollowJob, FollowOptions};
use super::state::{State, Tail, Task};

/// How often a part looks whether another one has left it something to do.
pub(super) const POLL: Duration = Duration::from_millis(100);

/// The shortest time between two attempts to read certificates and credentials again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Follower<'a> {
    pub(super) location: SnapshotLocation,
    pub(super) options: &'a FollowOptions,
    pub(super) events: &'a dyn FollowEvents,
    pub(super) job: RefCell<FollowJob>,
    pub(super) state: RefCell<State>,
    /// The member that is being watched.
    pub(super) endpoint: RefCell<Option<ClientUrl>>,
    /// The id of the cluster that has listed the other members.
    pub(super) last_cluster: RefCell<String>,
    /// When a member may next be asked for its HashKV.
    pub(super) next_hash: Cell<Instant>,
    /// How often in a row that has failed.
    pub(super) hash_failures: Cell<u32>,
    /// How much memory the revisions may take that wait for the location.
    pub(super) max_waiting_bytes: usize,
    pub(super) checkpoint_file: PathBuf,
    loaded: Cell<Instant>,
}

impl<'a> Follower<'a> {
    pub(super) fn new(
        location: &SnapshotLocation,
        job: &FollowJob,
        options: &'a FollowOptions,
        events: &'a dyn FollowEvents,
        max_waiting_bytes: usize,
    ) -> Self {
        let digest = Sha256::digest(location.to_string().trim_end_matches('/'));
        let name = format!("follow-{}.json", hex(&digest[..8]));
        let checkpoint_file = options.state_dir.join(name);
        let checkpoint = files::read(&checkpoint_file).ok();
        let checkpoint = checkpoint.and_then(|bytes| Checkpoint::parse(&bytes));
        Self {
            location: location.clone(),
            options,
            events,
            job: RefCell::new(job.clone()),
            state: RefCell::new(State::new(checkpoint, Timestamp::now())),
            endpoint: RefCell::new(None),
            last_cluster: RefCell::default(),
            next_hash: Cell::new(Instant::now() + options.settings_interval()),
            hash_failures: Cell::new(0),
            max_waiting_bytes,
            checkpoint_file,
            loaded: Cell::new(Instant::now()),
        }
    }

    /// Never returns. The future may be dropped at any time.
    pub(super) async fn run(&self) {
        tokio::join!(
            self.keep_watching(),
            self.keep_uploading(),
            self.keep_a_base()
        );
    }

    /// Reports that a part has failed. The cause may be a certificate or a credential that has been
    /// replaced since it was read.
    pub(super) fn failed(&self, task: Task, why: String) {
        let warning = format!("{}: {why}", self.location);
        let before = self.state.borrow_mut().errors.insert(task, why);
        if before.is_none() {
            self.events.warn(&warning);
        }
        if self.loaded.get().elapsed() >= RELOAD_INTERVAL {
            self.loaded.set(Instant::now());
            if let Some(job) = self.events.reload() {
                self.job.replace(job);
            }
        }
    }

    pub(super) fn succeeded(&self, task: Task) {
        if self.state.borrow_mut().errors.remove(&task).is_some() {
            self.note(match task {
                Task::Watch => "the watch is up to date again",
                Task::Upload => "segments are stored again",
                Task::Base => "the segments have a snapshot to continue",
                Task::Hash => "HashKV works again",
            });
        }
    }

    pub(super) fn note(&self, text: &str) {
        self.events.note(&format!("{}: {text}.", self.location));
    }

    /// Reads from the end of the timeline. Returns the default if there is no timeline.
    pub(super) fn of_tail<T: Default>(&self, read: impl FnOnce(&Tail) -> T) -> T {
        self.state
            .borrow()
            .tail
            .as_ref()
            .map(read)
            .unwrap_or_default()
    }

    pub(super) fn close_segment(&self) -> Result<(), String> {
        let job = self.job.borrow();
        let mut state = self.state.borrow_mut();
        let closed = state.close_segment(&job.save.encoding.recipients);
        closed.map_err(|error| format!("compress a segment: {}", described(error)))
    }
}
