//! Lets members of the previous minor release start (`etcdctl downgrade enable`).

use std::fmt;

use etcdha_model::EtcdVersion;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The downgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EnableDowngrade {
    /// Its target.
    pub release: EtcdVersion,
}

impl fmt::Display for EnableDowngrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "enable the downgrade to {}", self.release)
    }
}

impl Description for EnableDowngrade {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
