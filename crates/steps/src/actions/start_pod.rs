//! Starts a static pod by writing its manifest to the kubelet's directory.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::file_name;
use crate::{DataSwap, Reversibility};

/// The static pod to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StartPod {
    /// The manifest.
    pub path: PathBuf,
    /// Its permission bits.
    pub mode: u32,
    /// Its contents: the manifest that was set aside, numbered as another attempt, because the
    /// kubelet delays a pod whose exact manifest has crashed before.
    #[serde(serialize_with = "etcdha_model::serialize_recorded")]
    pub contents: String,
    /// The member it starts, so that it can be stopped again. `None` for an apiserver, which is
    /// never stopped again, because clients may have written through it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<Box<DataSwap>>,
}

impl fmt::Display for StartPod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "put {} back", file_name(&self.path))
    }
}

impl Description for StartPod {
    fn reversibility(&self) -> Reversibility {
        match self.member {
            Some(_) => Reversibility::Exact,
            None => Reversibility::Irreversible("it is left to run".into()),
        }
    }
}
