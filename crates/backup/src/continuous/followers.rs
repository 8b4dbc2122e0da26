//! Runs a follower for each location of a job, and reports how far the slowest has come.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use etcdha_clients::etcd::ClusterAccess;
use etcdha_formats::snapshot::packing::Recipient;
use etcdha_formats::snapshot::schedule::{FollowerStatus, Share};
use etcdha_formats::snapshot::segments::Checkpoint;
use etcdha_host::files::{self, FileError};
use etcdha_host::metrics_file;
use etcdha_model::{Metric, MetricKind};
use futures_util::future::join_all;
use jiff::Timestamp;
use tokio::time::sleep;

use super::described;
use super::follower::{Follower, POLL};
use super::state::{FULL_SEGMENT_BYTES, Task};
use crate::save::{SaveRequest, run_blocking};

/// The memory for revisions that wait for their locations. An idle Kubernetes fills it in half a
/// day.
const WAITING_BYTES: usize = 8 << 20;

/// How often the status is written although nothing has changed.
const REPORT_INTERVAL: Duration = Duration::from_secs(8);

/// How etcd and the locations are reached.
#[derive(Clone, Debug)]
pub struct FollowJob {
    pub access: ClusterAccess,
    /// How snapshots are saved. Its location and each of its copies gets a follower.
    pub save: SaveRequest,
}

/// The parameters of `snapshot schedule follow`.
#[derive(Clone, Debug)]
pub struct FollowOptions {
    /// How long a revision waits for others to share its segment.
    pub interval: Duration,
    pub share: Option<Share>,
    /// The directory for the checkpoints.
    pub state_dir: PathBuf,
    pub status_file: Option<PathBuf>,
    /// The metrics file of the schedule. The follower's is beside it.
    pub metrics_file: Option<PathBuf>,
}

impl FollowOptions {
    /// The shortest time between two reports of progress. A busy cluster fills several segments a
    /// second, and each report syncs files on a disk that may be etcd's.
    fn progress_interval(&self) -> Duration {
        self.interval / 2
    }

    /// This is a minute by default. Asking for the users writes a raft entry.
    pub(super) fn settings_interval(&self) -> Duration {
        self.interval * 6
    }

    /// This is five minutes by default.
    pub(super) fn hash_interval(&self) -> Duration {
        self.interval * 30
    }
}

/// What followers need of their caller.
pub trait FollowEvents {
    fn note(&self, text: &str);
    fn warn(&self, text: &str);
    /// Reads certificates and credentials again. Returns `None` if that fails.
    fn reload(&self) -> Option<FollowJob>;
    /// Reads the recipients again. Returns `None` if that fails.
    fn recipients(&self) -> Option<Vec<Recipient>>;
}

/// The followers of a job.
pub struct Followers<'a> {
    all: Vec<Follower<'a>>,
    options: &'a FollowOptions,
    events: &'a dyn FollowEvents,
    /// The checkpoint that each follower's file has.
    written: RefCell<Vec<Option<Checkpoint>>>,
}

impl<'a> Followers<'a> {
    /// Continues from the checkpoints of an earlier run, if there are any.
    pub fn new(job: &FollowJob, options: &'a FollowOptions, events: &'a dyn FollowEvents) -> Self {
        let count = 1 + job.save.copies.len();
        let bytes = (WAITING_BYTES / count).max(4 * FULL_SEGMENT_BYTES);
        let locations = [&job.save.location].into_iter().chain(&job.save.copies);
        let all = locations.map(|location| Follower::new(location, job, options, events, bytes));
        Self {
            all: all.collect(),
            options,
            events,
            written: RefCell::new(vec![None; count]),
        }
    }

    /// Never returns. The future may be dropped at any time, and [`Followers::flush`] follows.
    pub async fn run(&self) {
        let following = join_all(self.all.iter().map(Follower::run));
        tokio::join!(following, self.keep_reporting());
    }

    /// Stores what has been received, as far as that is possible within `limit`.
    pub async fn flush(&self, limit: Duration) {
        let flushing = self.all.iter().map(|follower| async move {
            let flushed = follower.close_segment().and(follower.upload_queue().await);
            if let Err(why) = flushed {
                self.events.warn(&format!("{}: {why}", follower.location));
            }
        });
        // What is left is fetched from etcd again after the next start.
        let _ = tokio::time::timeout(limit, join_all(flushing)).await;
        for follower in &self.all {
            let mut state = follower.state.borrow_mut();
            let why = "the follower has been stopped".to_owned();
            state.errors.insert(Task::Watch, why);
        }
        if let Err(error) = self.report(self.status()).await {
            self.events.warn(&described(error));
        }
    }

    async fn keep_reporting(&self) {
        let (mut last, mut last_revision, mut has_failed) = (None, None, false);
        let mut reported = Instant::now();
        loop {
            let status = self.status();
            let summary = Some((status.saved_revision.is_some(), status.error.is_some()));
            let has_progress = status.saved_revision != last_revision
                && reported.elapsed() >= self.options.progress_interval();
            if summary != last || has_progress || reported.elapsed() >= REPORT_INTERVAL {
                (last, last_revision, reported) = (summary, status.saved_revision, Instant::now());
                let failure = self.report(status).await.err();
                let is_new = !std::mem::replace(&mut has_failed, failure.is_some());
                if let Some(error) = failure.filter(|_| is_new) {
                    self.events.warn(&described(error));
                }
            }
            sleep(POLL).await;
        }
    }

    fn status(&self) -> FollowerStatus {
        let now = Timestamp::now();
        let of_each = |follower: &Follower<'_>| follower.state.borrow_mut().status(now);
        let all: Vec<_> = self.all.iter().map(of_each).collect();
        FollowerStatus {
            updated_at: now,
            saved_revision: all.iter().map(|it| it.saved_revision).min().flatten(),
            unsaved_since: all.iter().filter_map(|it| it.unsaved_since).min(),
            error: all.into_iter().find_map(|it| it.error),
        }
    }

    /// Writes the checkpoints that have changed, the status and the metrics.
    async fn report(&self, status: FollowerStatus) -> Result<(), FileError> {
        let mut texts = Vec::new();
        for (follower, written) in self.all.iter().zip(self.written.borrow_mut().iter_mut()) {
            let Some(now) = follower.state.borrow().checkpoint() else {
                continue;
            };
            if written.as_ref() != Some(&now) {
                texts.push((follower.checkpoint_file.clone(), now.to_json(), 0o600));
                *written = Some(now);
            }
        }
        let status_file = self.options.status_file.clone();
        texts.extend(status_file.map(|path| (path, status.to_json(), 0o644)));
        let metrics_file = self.options.metrics_file.as_deref().map(metrics_path);
        run_blocking(move || {
            // One file that can't be written does not keep the others from it.
            let results = texts
                .iter()
                .map(|(path, text, mode)| write(path, text, *mode));
            let mut results: Vec<_> = results.collect();
            results.extend(metrics_file.map(|path| metrics_file::write(&path, &metrics(&status))));
            results.into_iter().collect()
        })
        .await
    }
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), FileError> {
    if let Some(directory) = path.parent().filter(|it| !it.as_os_str().is_empty()) {
        files::ensure_dir(directory, 0o700)?;
    }
    files::write_atomic(path, text.as_bytes(), mode)
}

/// Returns `X-follow.prom` for `X.prom`.
fn metrics_path(of_schedule: &Path) -> PathBuf {
    let stem = of_schedule.file_stem().unwrap_or_default().display();
    of_schedule.with_file_name(format!("{stem}-follow.prom"))
}

fn metrics(status: &FollowerStatus) -> [Metric; 3] {
    let gauge = |name, help, value: Option<i64>| Metric {
        name,
        help,
        kind: MetricKind::Gauge,
        value: value.map(|value| value as f64),
    };
    let now = status.updated_at;
    let unsaved = status
        .unsaved_since
        .map(|it| now.duration_since(it).as_secs());
    [
        gauge(
            "etcdha_follower_last_update_timestamp_seconds",
            "When the follower last wrote these metrics.",
            Some(now.as_second()),
        ),
        gauge(
            "etcdha_follower_unsaved_seconds",
            "For how long writes may have been missing from the backup.",
            Some(unsaved.unwrap_or(0).max(0)),
        ),
        gauge(
            "etcdha_follower_saved_revision",
            "The last revision that is known to be in the backup.",
            status.saved_revision,
        ),
    ]
}
