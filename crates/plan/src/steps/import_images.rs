//! Imports container images from packages into a host's containerd.

use std::fmt;

use etcdha_formats::packages::ImageArchive;
use etcdha_host::containerd::{self, CTR, IMAGE_TIMEOUT};
use etcdha_host::files;
use etcdha_host::node::HOST_STATE;
use etcdha_model::{bytes, counted};
use serde::{Deserialize, Serialize};

use super::packaged::Sender;
use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// Archives with images that the host lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ImportImages {
    pub archives: Vec<ImageArchive>,
    /// The platform to import, such as `linux/amd64`. An exported image lists all its platforms and
    /// holds only one, and containerd 1 would also look for the compatible ones, such as 386.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<String>,
}

impl fmt::Display for ImportImages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let images = counted(self.names().count(), "image");
        write!(f, "import {images}, {}", bytes(self.size()))
    }
}

impl ImportImages {
    /// The size of all archives in bytes.
    pub fn size(&self) -> u64 {
        self.archives.iter().map(|it| it.size).sum()
    }

    fn names(&self) -> impl Iterator<Item = &String> {
        self.archives.iter().flat_map(|it| &it.names)
    }
}

/// Where a host holds one archive at a time.
fn upload_path() -> String {
    format!("{HOST_STATE}/import.tar")
}

impl Operation for ImportImages {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the images are kept")
    }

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
            Some(name) => Err(StepError::Missing(format!(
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
