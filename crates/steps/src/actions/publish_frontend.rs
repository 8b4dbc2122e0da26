//! Stores the front end's file in the ConfigMap `cluster-info`, for workers outside the cluster file.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// The file before and afterwards; `None` if there is none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishFrontend {
    /// The apiserver to use.
    pub api: ApiClient,
    pub from: Option<String>,
    pub to: Option<String>,
}

impl PublishFrontend {
    /// Namespace, name and key of the file.
    pub const LOCATION: [&str; 3] = ["kube-public", "cluster-info", "etcdha-frontend.yaml"];
}

impl fmt::Display for PublishFrontend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.to {
            Some(_) => "list the masters in cluster-info",
            None => "remove the masters from cluster-info",
        })
    }
}

impl Description for PublishFrontend {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
