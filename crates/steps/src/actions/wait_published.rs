//! Waits until a restarted member serves at its new address, or with its new flag.

use std::fmt;

use etcdha_model::{ClientUrl, MemberId};
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::Reversibility;

/// The member to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitPublished {
    /// The member.
    pub id: MemberId,
    pub name: String,
    /// Where its clients reach it.
    pub client_url: ClientUrl,
    /// Its old client URL, which must be closed. This distinguishes the new process from the old.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gone: Option<ClientUrl>,
    /// A new `--flag=value`, which distinguishes the new process from the old if the address stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flag: Option<String>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitPublished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        if self.flag.is_some() {
            return write!(f, "wait until it has restarted (≤ {longest})");
        }
        write!(
            f,
            "wait until it serves at {} (≤ {longest})",
            self.client_url.0.host
        )
    }
}

impl Description for WaitPublished {
    fn reversibility(&self) -> Reversibility {
        match self.flag {
            // A rollback would restart a working member only to make it unsafe again.
            Some(_) => Reversibility::Irreversible("the flag stays".into()),
            None => Reversibility::NotNeeded,
        }
    }
}
