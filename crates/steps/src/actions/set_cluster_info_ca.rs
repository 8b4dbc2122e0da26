//! Puts a node's CA into the ConfigMap `cluster-info`, from which joining nodes take it.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// Where the CA is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetClusterInfoCa {
    /// The apiserver to use.
    pub api: ApiClient,
    /// The CA's file on the step's node.
    pub ca: PathBuf,
}

impl fmt::Display for SetClusterInfoCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("put the CA into cluster-info")
    }
}

impl Description for SetClusterInfoCa {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("go on instead".into())
    }
}
