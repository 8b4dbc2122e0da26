//! Takes an apiserver out of a node's front end for a restart, or puts it back.

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_host::node::{HOST_STATE, Node};
use etcdha_host::{files, stat};
use etcdha_model::{Drains, NodeName};
use serde::{Deserialize, Serialize};

use super::{Action, Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, Step, StepError};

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
}

impl fmt::Display for SetDrained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "front end: {} {}", verb(self.is_drained), self.server)
    }
}

impl Operation for SetDrained {
    fn reversibility(&self) -> Reversibility {
        if self.is_drained {
            Reversibility::Exact
        } else {
            Reversibility::NotNeeded
        }
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        if !self.is_drained {
            return self.undrain(node);
        }
        let list = node.read(&self.list)?.unwrap_or_default();
        let list = Drains::parse(&String::from_utf8_lossy(&list));
        if !stat::exists(node.path(&self.config))? || list.is_ok_and(|it| it.contains(self.server))
        {
            return Ok(Outcome::Unchanged);
        }
        files::ensure_dir(node.path(Self::MARKS), 0o755)?;
        files::write_atomic(
            node.path(Self::MARKS).join(self.server.to_string()),
            b"",
            0o644,
        )?;
        self.call(node, true)?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        self.undrain(context.node(on)?).map(drop)
    }
}

impl SetDrained {
    /// The front end's file on a node.
    pub const CONFIG: &str = "/etc/etcdha/frontend/frontend.yaml";

    /// The list of drained servers, below the state directory.
    pub const LIST: &str = "frontend/drained.json";

    /// Returns the step that takes an apiserver out of a node's front end, or puts it back.
    pub fn step(node: &NodeName, server: SocketAddr, is_drained: bool) -> Step {
        let drain = Self {
            server,
            is_drained,
            config: Self::CONFIG.into(),
            list: Path::new(HOST_STATE).join(Self::LIST),
        };
        Step::new(node, Action::SetDrained(drain)).independent()
    }

    /// The directory with a file for each server that this step has drained, named by its address.
    pub const MARKS: &str = "/var/lib/etcdha/frontend/restarting";

    fn undrain(&self, node: &Node) -> Result<Outcome, StepError> {
        let mark = node.path(Self::MARKS).join(self.server.to_string());
        if !stat::exists(&mark)? {
            return Ok(Outcome::Unchanged);
        }
        self.call(node, false)?;
        files::remove(mark)?;
        Ok(Outcome::Plain)
    }

    fn call(&self, node: &Node, is_drained: bool) -> Result<(), StepError> {
        let config = format!("--config={}", self.config.display());
        tool::frontend(node, &[verb(is_drained), &self.server.to_string(), &config])
    }
}

fn verb(is_drained: bool) -> &'static str {
    if is_drained { "drain" } else { "undrain" }
}
