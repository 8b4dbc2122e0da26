//! Imports container images from packages into a host's containerd.

use std::fmt;

use etcdha_formats::packages::ImageArchive;
use etcdha_model::{bytes, counted};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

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

    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.archives.iter().flat_map(|it| &it.names)
    }
}

impl Description for ImportImages {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the images are kept")
    }
}
