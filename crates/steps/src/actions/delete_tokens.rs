//! Deletes the join tokens that a killed run has left.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// Deletes only tokens that etcdha has made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteTokens {
    /// The apiserver to use.
    pub api: ApiClient,
}

impl fmt::Display for DeleteTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "delete the join tokens of an earlier run")
    }
}

impl Description for DeleteTokens {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
