//! Waits until an apiserver's pod runs, is ready and reaches its etcd.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::{ApiserverTarget, EtcdUse, Reversibility};

/// The apiserver to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitApiserver {
    pub target: Box<ApiserverTarget>,
    /// The etcd it is to run with.
    pub etcd: EtcdUse,
    /// Its manifest.
    pub file: PathBuf,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitApiserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "wait until the new apiserver is ready (≤ {longest})")
    }
}

impl Description for WaitApiserver {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
