//! Runs the step [`RemoveSegments`].

use std::{fs, io};

use etcdha_clients::s3::{S3Client, S3Error};
use etcdha_host::HostPath;
use etcdha_host::files::{self, FileError};
use etcdha_model::SnapshotLocation;
use etcdha_steps::{Outcome, RemoveSegments};
use futures_util::{StreamExt as _, stream};

use super::Operation;
use super::store_removal::StoreRemoval;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

/// How many objects are removed at a time.
const CONCURRENCY: usize = 16;

/// After so many failures in one folder, the rest is left to the next run.
const MAX_FAILURES: usize = 64;

impl Operation for RemoveSegments {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let prefix = match &self.path {
            SnapshotLocation::Path(path) => {
                remove_files(self, &context.path(on, path)?)?;
                return Ok(Outcome::Plain);
            }
            SnapshotLocation::Object(prefix) => prefix,
        };
        let client = S3Client::new(context.store()?, &prefix.bucket)?;
        let mut removal = StoreRemoval::default();
        for hour in &self.hours {
            let folder = prefix.join(hour).join("").key;
            if !remove_objects(self, &client, &folder, &mut removal).await? {
                break;
            }
        }
        Ok(removal.outcome())
    }
}

fn remove_files(step: &RemoveSegments, timeline: &HostPath) -> Result<(), FileError> {
    for hour in &step.hours {
        let folder = timeline.join(hour);
        for name in files::list(&folder)?.iter().filter(|it| step.includes(it)) {
            // A sync for each file would slow down an etcd on the same disk. One that comes
            // back after a power cut is removed by the next run.
            let path = folder.join(name);
            match fs::remove_file(path.local()?) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(path.error("remove", error));
                }
                _ => {}
            }
        }
        files::remove_empty_dir(&folder)?;
    }
    files::remove_empty_dir(timeline)
}

/// Returns false if it has given up. Where many segments are locked, the later ones are too.
async fn remove_objects(
    step: &RemoveSegments,
    client: &S3Client,
    prefix: &str,
    removal: &mut StoreRemoval,
) -> Result<bool, S3Error> {
    let mut objects = client.list(prefix).await?;
    objects.retain(|it| {
        it.key
            .strip_prefix(prefix)
            .is_some_and(|name| step.includes(name))
    });
    let removals = objects.iter().map(|object| client.remove(&object.key));
    let mut removals = stream::iter(removals).buffer_unordered(CONCURRENCY);
    let mut failures = 0;
    while let Some(result) = removals.next().await {
        failures += usize::from(!removal.note(result));
        if failures == MAX_FAILURES {
            return Ok(false);
        }
    }
    Ok(true)
}
