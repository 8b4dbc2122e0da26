//! Has the controller manager put new tokens into token Secrets, which ends the copies of the old ones.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::counted;
use crate::{ApiClient, Reversibility};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RefillTokens {
    pub api: ApiClient,
    /// The Secrets, as `NAMESPACE/NAME`.
    pub secrets: Vec<String>,
    /// The ID of the new key.
    pub key_id: String,
    /// Longest wait for the tokens, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for RefillTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "replace the tokens in {}",
            counted(self.secrets.len(), "Secret")
        )
    }
}

impl Description for RefillTokens {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("go on instead".into())
    }
}
