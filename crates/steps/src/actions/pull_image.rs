//! Pulls an image that a host lacks, so that no member waits for it while it is down.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PullImage {
    /// Its full name.
    pub image: String,
}

impl fmt::Display for PullImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "pull {}",
            self.image.rsplit('/').next().unwrap_or_default()
        )
    }
}

impl Description for PullImage {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
