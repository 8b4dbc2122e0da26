//! Writes keys of an earlier moment back to etcd. Each is written only if it is still as the plan has
//! found it.
//!
//! The keys are not in the step, because there may be very many.

use std::fmt;

use etcdha_formats::snapshot::undelete::StoredKey;
use etcdha_model::counted;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreKeys {
    /// True for the keys that exist, and false for the missing ones.
    pub replaces: bool,
    pub count: usize,
    /// The first few keys.
    pub examples: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyWrite {
    pub stored: StoredKey,
    /// The revision of the value that it replaces, or 0 for a missing key.
    pub revision: i64,
}

impl fmt::Display for RestoreKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.replaces { "replace" } else { "create" };
        write!(
            f,
            "{verb} {}: {}",
            counted(self.count, "key"),
            self.examples
        )
    }
}

impl Description for RestoreKeys {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("it stays".into())
    }
}
