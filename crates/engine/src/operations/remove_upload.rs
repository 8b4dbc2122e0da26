//! Runs the step [`RemoveUpload`].

use etcdha_clients::s3::S3Client;
use etcdha_model::SnapshotLocation;
use etcdha_steps::{Outcome, RemoveUpload};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for RemoveUpload {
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
