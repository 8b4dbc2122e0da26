//! Changes a host's kernel state until its next boot.

use std::fmt;

use etcdha_model::host::KernelChange;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// A kernel change and its inverse.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChangeKernel {
    /// The change to apply.
    pub now: KernelChange,
    /// The change that undoes it.
    pub back: KernelChange,
}

impl fmt::Display for ChangeKernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.now.fmt(f)
    }
}

impl Description for ChangeKernel {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
