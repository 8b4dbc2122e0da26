//! Waits until the pods of a node have tokens of the new key, and have had the time to read them.
//!
//! Only the header of each token is read, which names its key and is no secret.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitTokens {
    pub api: ApiClient,
    /// The name of the Node.
    pub node: String,
    /// The ID of the new key.
    pub key_id: String,
    /// Longest wait for the tokens, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("wait until the pods have read their new tokens")
    }
}

impl Description for WaitTokens {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
