//! Deletes the ConfigMaps in which etcdha keeps its records, from a cluster that it hands back.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRecords {
    /// The apiserver to use.
    pub api: ApiClient,
    /// The names of the ConfigMaps in `kube-system`.
    pub names: Vec<String>,
}

impl fmt::Display for DeleteRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("delete etcdha's ConfigMaps")
    }
}

impl Description for DeleteRecords {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("they stay deleted")
    }
}
