//! Stores the segments in their order, so that an outage leaves no hole in a timeline.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use etcdha_clients::s3::S3Client;
use etcdha_host::files::{self, FileError};
use etcdha_host::staged::StagedFile;
use etcdha_model::SnapshotLocation;
use jiff::{SignedDuration, Timestamp};
use tokio::time::sleep;

use super::described;
use super::follower::{Follower, POLL};
use super::state::{Queued, Task};
use crate::HostReader;
use crate::save::{Reserve, run_blocking};

/// The pause after an upload has failed.
const PAUSE: Duration = Duration::from_secs(2);

impl Follower<'_> {
    /// While uploads are slow or fail, segments are closed only when they are full.
    pub(super) async fn keep_uploading(&self) {
        let age = SignedDuration::try_from(self.options.interval).unwrap_or(SignedDuration::MAX);
        loop {
            let is_due = self.state.borrow().is_due(age, Timestamp::now());
            let closed = if is_due && self.state.borrow().queue.is_empty() {
                self.close_segment()
            } else {
                Ok(())
            };
            match closed.and(self.upload_queue().await) {
                Ok(()) => sleep(POLL).await,
                Err(why) => {
                    self.failed(Task::Upload, why);
                    sleep(PAUSE).await;
                }
            }
        }
    }

    pub(super) async fn upload_queue(&self) -> Result<(), String> {
        loop {
            // It leaves the queue only when it is stored.
            let Some(first) = self.state.borrow().queue.front().cloned() else {
                return Ok(());
            };
            self.upload(first).await?;
            self.state.borrow_mut().queue.pop_front();
            self.succeeded(Task::Upload);
        }
    }

    async fn upload(&self, segment: Queued) -> Result<(), String> {
        let store = self.job.borrow().save.store.clone();
        let location = self.location.join(&segment.name.path(&segment.timeline));
        match (location, store) {
            (SnapshotLocation::Path(path), _) => {
                let hosts = self.job.borrow().save.hosts.clone();
                let written = run_blocking(move || write(&*hosts, &path, &segment.packed)).await;
                written.map_err(described)
            }
            (SnapshotLocation::Object(object), Some(store)) => {
                let client = S3Client::new(&store, &object.bucket).map_err(described)?;
                let put = client.put(&object.key, segment.packed).await;
                put.map_err(described)
            }
            (SnapshotLocation::Object(_), None) => Err("no access to it is configured".to_owned()),
        }
    }
}

fn write(hosts: &dyn HostReader, path: &Path, packed: &[u8]) -> Result<(), FileError> {
    let failed = |source| FileError {
        action: "write",
        path: path.to_owned(),
        source,
    };
    // These are the location, the folder of all segments, the timeline and the hour.
    let folders: Vec<_> = path.ancestors().skip(1).take(4).collect();
    for folder in folders.iter().rev() {
        files::ensure_dir(*folder, 0o700)?;
    }
    let (directory, needed) = (path.parent().unwrap_or(path), packed.len() as u64);
    Reserve::for_etcd(hosts, &[]).ensure_fits(directory, path, needed)?;
    let mut staged = StagedFile::begin(path, 0o600)?;
    staged.write_all(packed).map_err(failed)?;
    staged.sync()?;
    match staged.commit_new() {
        // An earlier attempt has succeeded, although it was cancelled or reported an error.
        Err(error) if error.source.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        done => done,
    }
}
