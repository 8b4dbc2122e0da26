//! Takes an apiserver out of a node's front end for a restart, or puts it back. That includes the
//! haproxy or nginx that `apply` has installed there.

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_model::NodeName;
use etcdha_model::host::HOST_STATE;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{Action, Reversibility, Step};

/// The apiserver and the front end. One that the operator has drained is left as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetDrained {
    /// The apiserver.
    pub server: SocketAddr,
    /// Whether it is to get no new connections.
    pub is_drained: bool,
    /// The front end's file.
    pub config: PathBuf,
    /// Its list of drained servers.
    pub list: PathBuf,
    /// True if the node's front end goes on using the apiserver, or has never used it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_proxy_only: bool,
}

impl fmt::Display for SetDrained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.is_proxy_only {
            "proxy"
        } else {
            "front end"
        };
        write!(f, "{what}: {} {}", verb(self.is_drained), self.server)
    }
}

impl Description for SetDrained {
    fn reversibility(&self) -> Reversibility {
        if self.is_drained {
            Reversibility::Exact
        } else {
            Reversibility::NotNeeded
        }
    }
}

impl SetDrained {
    /// The front end's file on a node.
    pub const CONFIG: &str = "/etc/etcdha/frontend/frontend.yaml";

    /// The list of drained servers, below the state directory.
    pub const LIST: &str = "frontend/drained.json";

    /// Returns the step that takes an apiserver out of a node's front end, or puts it back.
    pub fn step(node: &NodeName, server: SocketAddr, is_drained: bool) -> Step {
        Self::step_for(node, server, is_drained, false)
    }

    /// Like [`Self::step`], and may leave the front end alone.
    pub fn step_for(
        node: &NodeName,
        server: SocketAddr,
        is_drained: bool,
        is_proxy_only: bool,
    ) -> Step {
        let drain = Self {
            server,
            is_drained,
            is_proxy_only,
            config: Self::CONFIG.into(),
            list: Path::new(HOST_STATE).join(Self::LIST),
        };
        Step::new(node, Action::SetDrained(drain)).independent()
    }

    /// The directory with a file for each server that this step has drained, named by its address.
    pub const MARKS: &str = "/var/lib/etcdha/frontend/restarting";
}

pub fn verb(is_drained: bool) -> &'static str {
    if is_drained { "drain" } else { "undrain" }
}
