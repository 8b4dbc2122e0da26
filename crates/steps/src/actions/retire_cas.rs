//! Takes replaced CAs out of the ConfigMaps that keep them.
//!
//! Joining nodes take their CA from `cluster-info`. Schedulers and aggregated apiservers take theirs from
//! `extension-apiserver-authentication`, to which the apiservers only ever add. If `cluster-info` has a
//! replaced CA, the bootstrap tokens are as old, and are deleted: each would get a node's certificate
//! from the new CA.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::key_rotation::MovedFiles;
use crate::{ApiClient, Reversibility};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RetireCas {
    pub api: ApiClient,
    /// The directory on the step's node that has the present CAs.
    pub directory: PathBuf,
    #[serde(default, skip_serializing_if = "MovedFiles::is_empty")]
    pub moved: MovedFiles,
}

impl fmt::Display for RetireCas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("take replaced CAs out of the ConfigMaps")
    }
}

impl Description for RetireCas {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("go on instead".into())
    }
}
