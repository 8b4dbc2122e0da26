//! Runs the step [`ImportImages`].

use etcdha_host::containerd::{self, CTR, IMAGE_TIMEOUT};
use etcdha_host::files;
use etcdha_model::host::HOST_STATE;
use etcdha_steps::{ImportImages, Outcome};

use super::packaged::Sender;
use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

/// Where a host holds one archive at a time.
fn upload_path() -> String {
    format!("{HOST_STATE}/import.tar")
}

impl Operation for ImportImages {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (node, file) = (context.node(on)?, upload_path());
        let mut sender = Sender::new(context, self.size(), progress);
        let mut command = [&CTR[..], &["images", "import"]].concat();
        if let Some(platform) = &self.platform
            && containerd::can_import_one_platform(&node.host)?
        {
            command.extend(["--platform", platform]);
        }
        command.push(&file);
        // containerd may have been started just now, with images that no plan could see.
        let present = containerd::images(&node.host)?;
        files::ensure_dir(node.path(HOST_STATE), 0o700)?;
        for archive in &self.archives {
            if archive.names.iter().all(|name| present.contains(name)) {
                continue;
            }
            sender.send(&archive.sha256, &node.path(&file), 0o600)?;
            let imported = tool::run(node, &command, IMAGE_TIMEOUT, None, &drop);
            imported.and(files::remove(node.path(&file)).map_err(StepError::from))?;
        }
        let present = containerd::images(&node.host)?;
        match self.names().find(|name| !present.contains(*name)) {
            Some(name) => Err(StepError::Message(format!(
                "the packages list the image {name}, but their archive does not hold it"
            ))),
            None => Ok(Outcome::Plain),
        }
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        let node = context.node(on)?;
        files::sweep(node.path(HOST_STATE));
        Ok(files::remove(node.path(upload_path()))?)
    }
}
