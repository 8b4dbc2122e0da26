//! Gives a Node the labels of a master, which is the last step of its join.
//!
//! kubeadm's own phase for this would also taint the Node and exclude it from load balancers. That
//! would take the pods and the traffic away from a node that has been a worker.

use std::collections::BTreeMap;
use std::fmt;

use etcdha_model::request::WorkflowRequest;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Operation;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The Node and its new labels. Its other labels stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkMaster {
    /// The apiserver to use.
    pub api: ApiClient,
    /// The name of the Node.
    pub node: String,
    /// The labels to set.
    pub labels: BTreeMap<String, String>,
    /// The annotations to set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// The taints that replace its own. If there are none, its own stay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taints: Vec<serde_json::Value>,
}

impl fmt::Display for MarkMaster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "mark it as a master")
    }
}

impl Operation for MarkMaster {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible(WorkflowRequest::Reset.to_string())
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let path = format!("/api/v1/nodes/{}", self.node);
        let mut patch = json!({"metadata": {"labels": self.labels}});
        if !self.annotations.is_empty() {
            patch["metadata"]["annotations"] = json!(self.annotations);
        }
        if !self.taints.is_empty() {
            patch["spec"] = json!({"taints": self.taints});
        }
        self.api.access(context)?.patch(&path, &patch).await?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, _: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        Err(StepError::Missing(format!("{on} may be a master by now")))
    }
}
