//! The last check before data is replaced, made when every member has stopped.
//!
//! A quorum can return while the operator reads the plan. Every write that it acknowledges is in
//! the logs of a majority, so the last write of some log is then one that the plan has not seen.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::NodeName;
use etcdha_model::request::Query;
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::remote_steps::client_writes;
use crate::step::{Outcome, Reversibility, StepError};

/// Logs that must not have gained a client write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyNoWrites {
    /// The log directories, by node.
    pub logs: Vec<(NodeName, PathBuf)>,
    /// Term and index of each log's last write when the plan was made. A member may have received
    /// another's since.
    pub known: Vec<(u64, u64)>,
}

impl fmt::Display for VerifyNoWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("verify that no client has written since")
    }
}

impl Operation for VerifyNoWrites {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        for (on, log) in &self.logs {
            let last = client_writes(context.node(on.as_str())?, log)?.last;
            if let Some((term, index)) = last.filter(|last| !self.known.contains(last)) {
                return Err(StepError::PreconditionFailed {
                    what: format!("the log of {on}"),
                    expected: "no new write".into(),
                    found: format!(
                        "a client's write at term {term}, index {index}, which the restore would \
                         lose: the cluster has had a leader meanwhile (see {})",
                        Query::Status
                    ),
                });
            }
        }
        Ok(Outcome::Plain)
    }
}
