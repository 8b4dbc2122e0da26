//! Gives the new Node of a reinstalled host the labels of its old one.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// The Node, whose labels [`super::DeleteNode`] has saved in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreLabels {
    /// The apiserver to use.
    pub api: ApiClient,
    pub name: String,
}

impl fmt::Display for RestoreLabels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "give the Node {} its labels back", self.name)
    }
}

impl Description for RestoreLabels {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
