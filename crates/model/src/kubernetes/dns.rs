//! The pods of cluster DNS, and their Deployment.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::pod::Pod;

/// The path of the Deployments of kube-system in the API.
pub const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/kube-system/deployments";

/// Cluster DNS, as Kubernetes reports it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterDns {
    pub pods: Vec<Pod>,
    /// Its Deployment; `None` if it has none, or several.
    pub deployment: Option<DnsDeployment>,
}

/// The Deployment of cluster DNS.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DnsDeployment {
    pub name: String,
    /// How many pods it is to have.
    pub replicas: u64,
    /// When it was created.
    pub created: Option<Timestamp>,
    /// The `spec` of its pods.
    /// It is never saved, because its variables may hold secrets.
    #[serde(skip)]
    pub pod_spec: Value,
}

impl ClusterDns {
    /// The Nodes that have a ready pod.
    pub fn serving_nodes(&self) -> BTreeSet<&str> {
        let ready = self.pods.iter().filter(|pod| pod.is_ready);
        ready.filter_map(|pod| pod.node.as_deref()).collect()
    }

    /// The Node that has all ready pods, if there is one.
    pub fn only_node(&self) -> Option<&str> {
        let mut nodes = self.serving_nodes();
        if nodes.len() == 1 {
            nodes.pop_first()
        } else {
            None
        }
    }
}

impl DnsDeployment {
    /// Its path in the API.
    pub fn path(&self) -> String {
        format!("{DEPLOYMENTS}/{}", self.name)
    }
}
