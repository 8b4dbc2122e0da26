//! Runs the step [`RemoveSnapshot`].

use std::path::Path;

use etcdha_clients::s3::S3Client;
use etcdha_formats::snapshot::saved_files::FILES_SUFFIX;
use etcdha_formats::snapshot::{SnapshotRecord, record_path};
use etcdha_host::{HostPath, files};
use etcdha_model::{ObjectLocation, SnapshotLocation};
use etcdha_steps::{Outcome, RemoveSnapshot};

use super::Operation;
use super::store_removal::StoreRemoval;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for RemoveSnapshot {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        match &self.path {
            SnapshotLocation::Path(path) => remove_file(&context.path(on, path)?, self),
            SnapshotLocation::Object(object) => remove_object(context, object, self).await,
        }
    }
}

fn remove_file(path: &HostPath, step: &RemoveSnapshot) -> Result<Outcome, StepError> {
    let name = Path::new(path.file_name().unwrap_or_default());
    let record_path = path.with_file_name(record_path(name));
    let Some(bytes) = files::read_optional(&record_path)? else {
        return Ok(Outcome::Unchanged);
    };
    ensure_same(&bytes, &record_path.to_string(), step)?;
    files::remove(path)?;
    files::remove(path.with_file_name(format!("{}{FILES_SUFFIX}", name.display())))?;
    files::remove(&record_path)?;
    Ok(Outcome::Plain)
}

async fn remove_object(
    context: &Context,
    object: &ObjectLocation,
    step: &RemoveSnapshot,
) -> Result<Outcome, StepError> {
    let client = S3Client::new(context.store()?, &object.bucket)?;
    let record = format!("{}.json", object.key);
    let mut removal = StoreRemoval::default();
    let bytes = match client.get(&record).await {
        Ok(Some(bytes)) => bytes,
        Ok(None) => return Ok(Outcome::Unchanged),
        Err(error) => {
            removal.note(Err(error));
            return Ok(removal.outcome());
        }
    };
    ensure_same(&bytes, &format!("{object}.json"), step)?;
    let mut keys = vec![object.key.clone()];
    if SnapshotRecord::parse(&bytes).is_ok_and(|record| record.files.is_some()) {
        keys.push(format!("{}{FILES_SUFFIX}", object.key));
    }
    for key in keys.iter().chain([&record]) {
        // The record stays as long as anything else does, so that the next run finds the rest.
        if !removal.note(client.remove(key).await) {
            break;
        }
    }
    Ok(removal.outcome())
}

/// Fails if the record now describes another snapshot.
fn ensure_same(bytes: &[u8], location: &str, step: &RemoveSnapshot) -> Result<(), StepError> {
    let found = SnapshotRecord::parse(bytes).map(|record| record.taken_at);
    if found.as_ref().ok() == Some(&step.taken_at) {
        return Ok(());
    }
    Err(StepError::PreconditionFailed {
        what: location.to_owned(),
        expected: format!("the record of {}", step.taken_at),
        found: found.map_or_else(|error| error.to_string(), |at| format!("one of {at}")),
    })
}

#[cfg(test)]
mod tests {
    use etcdha_formats::snapshot::example_record as record;

    use super::*;

    #[test]
    fn a_snapshot_that_was_replaced_after_planning_stays() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.db");
        let write = |path: &Path, bytes: &[u8]| files::write_new(path, bytes, 0o600).unwrap();
        write(&path, b"another");
        write(&record_path(&path), &record().to_json().unwrap());
        let step = |taken_at: &str| RemoveSnapshot {
            path: path.clone().into(),
            taken_at: taken_at.parse().unwrap(),
        };
        let error = remove_file(&HostPath::from(&path), &step("2026-02-03T04:05:05Z")).unwrap_err();
        assert!(
            matches!(error, StepError::PreconditionFailed { .. }),
            "{error}"
        );
        assert!(path.exists() && record_path(&path).exists());
        remove_file(&HostPath::from(&path), &step("2026-02-03T04:05:06Z")).unwrap();
        assert!(files::list(dir.path()).unwrap().is_empty());
    }
}
