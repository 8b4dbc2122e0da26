//! Removes the parts of an interrupted snapshot upload. Does nothing if the upload has ended since.

use std::fmt;

use etcdha_clients::s3::S3Client;
use etcdha_model::SnapshotLocation;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The interrupted upload whose parts are removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RemoveUpload {
    /// The object that was being uploaded.
    pub path: SnapshotLocation,
    pub id: String,
    /// When it was started.
    pub begun: Timestamp,
}

impl fmt::Display for RemoveUpload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "remove the unfinished upload to {} of {}",
            self.path, self.begun
        )
    }
}

impl Operation for RemoveUpload {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("it is gone".into())
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let SnapshotLocation::Object(object) = &self.path else {
            return Ok(Outcome::Unchanged);
        };
        let client = S3Client::new(context.store()?, &object.bucket)?;
        client.remove_upload(&object.key, &self.id).await?;
        Ok(Outcome::Plain)
    }
}
