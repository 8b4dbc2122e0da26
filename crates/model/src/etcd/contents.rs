//! What has been found out about the keys that a cluster holds.

use serde::{Deserialize, Serialize};

use crate::{Revision, counted};

/// What happened to the keys of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// How many of the existing keys were written.
    pub written: usize,
    /// The first of them.
    pub first: Option<String>,
    /// How many keys were removed. One that was then recreated counts as both.
    pub removed: usize,
}

impl Changes {
    /// Returns true if nothing changed.
    pub fn is_empty(&self) -> bool {
        self.written == 0 && self.removed == 0
    }
}

impl std::fmt::Display for Changes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let removed = counted(self.removed, "removal");
        match (&self.first, self.written) {
            (None, _) => return write!(f, "{removed}"),
            (Some(first), 0..=1) => write!(f, "{first}")?,
            (Some(first), written) => write!(f, "{first} and {} more", written - 1)?,
        }
        match self.removed {
            0 => Ok(()),
            _ => write!(f, ", and {removed}"),
        }
    }
}

/// The outcome of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Consistency {
    /// The revision that was compared.
    pub revision: Revision,
    /// The hash that every member returned.
    pub hash: u32,
    /// How many members were compared.
    pub members: usize,
}

impl std::fmt::Display for Consistency {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "HashKV {} equal at revision {}",
            self.hash, self.revision
        )
    }
}

/// What the v2 API of a cluster shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum V2Contents {
    /// These top-level keys, at least one. Names that begin with `_` are never listed.
    Keys(Vec<String>),
    /// Nothing, because it has a password of its own.
    Protected,
}
