//! Waits until a member has a new process that has caught up and commits a write.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::{ClientUrl, EtcdVersion, MemberId};
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::Reversibility;

/// The member, and how to tell its new process from the old one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitRestarted {
    /// The member.
    pub id: MemberId,
    /// Where its clients reach it.
    pub client_urls: Vec<ClientUrl>,
    /// The ID and start time of its old process, if it had one.
    pub old_process: Option<(u32, u64)>,
    /// The release that it must run.
    pub release: Option<EtcdVersion>,
    /// Its service. Without one it is a static pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The files that have changed. If it fails, copies are kept, because a rollback follows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new_files: Vec<PathBuf>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitRestarted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        match &self.release {
            Some(release) => write!(f, "wait until {release} serves (≤ {longest})"),
            None => write!(f, "wait until it serves again (≤ {longest})"),
        }
    }
}

impl Description for WaitRestarted {
    fn reversibility(&self) -> Reversibility {
        // A later failure is another member's, and no reason to restart one that works.
        Reversibility::Irreversible("it works".into())
    }
}
