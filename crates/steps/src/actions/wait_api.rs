//! Waits until a node reaches a ready apiserver at a URL.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::{ApiClient, Reversibility};

/// The node resolves the name and connects, so this verifies its `/etc/hosts`, its front end and
/// the server's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitApi {
    /// The URL, and credentials for it.
    pub api: ApiClient,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (server, longest) = (self.api.url.endpoint(), duration(self.deadline_seconds));
        write!(f, "wait for {server} (≤ {longest})")
    }
}

impl Description for WaitApi {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
