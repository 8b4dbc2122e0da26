//! Lets a member start before the next one does.
//!
//! With the initial corruption check, a member asks its peers for their hashes before it answers
//! them. Members that start together each wait 7 s for every other one, and compare nothing.

use std::fmt;

use etcdha_model::PeerUrl;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The member to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitPeerPort {
    pub peer_url: PeerUrl,
}

impl fmt::Display for WaitPeerPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("wait until it answers its peers")
    }
}

impl Description for WaitPeerPort {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
