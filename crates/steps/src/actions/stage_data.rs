//! Builds new data beside the old while the cluster still runs, so that a failure causes no
//! downtime.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{DataSwap, RestoreDataDir, Reversibility};

/// The new data to build beside the old, before anything is stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StageData {
    /// The restore, into the staging directories.
    pub order: RestoreDataDir,
    /// The HashKV that its server must report at its first revision.
    pub hash_kv: u32,
    /// The later swap into place.
    pub swap: DataSwap,
}

impl fmt::Display for StageData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = self.swap.data_dir.place.display();
        write!(f, "make its new data beside {place}")
    }
}

impl Description for StageData {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    fn restored_data_dir(&self) -> Option<&RestoreDataDir> {
        Some(&self.order)
    }
}
