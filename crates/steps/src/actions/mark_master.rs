//! Gives a Node the labels of a master, which is the last step of its join.
//!
//! kubeadm's own phase for this would also taint the Node and exclude it from load balancers. That
//! would take the pods and the traffic away from a node that has been a worker.

use std::collections::BTreeMap;
use std::fmt;

use etcdha_model::request::WorkflowRequest;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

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

impl Description for MarkMaster {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible(WorkflowRequest::Reset.to_string())
    }
}
