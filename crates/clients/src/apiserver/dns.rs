//! The pods of cluster DNS, and their Deployment.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;
use super::pages::Pages;
use super::pod::Pod;

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/kube-system/deployments";

/// `k8s-app in (kube-dns,coredns)`: the label that kubeadm gives CoreDNS, and that of its Helm chart.
const SELECTOR: &str = "labelSelector=k8s-app+in+%28kube-dns%2Ccoredns%29";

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
    /// Reads the pods and the Deployment.
    pub async fn read(access: &ApiAccess) -> Result<Self, ApiError> {
        let path = format!("{DEPLOYMENTS}?{SELECTOR}");
        let (pods, mut deployments) = tokio::try_join!(
            Pod::list(access, SELECTOR),
            Pages::new(access, &path).collect(DnsDeployment::of),
        )?;
        deployments.retain(|deployment| deployment.replicas > 0);
        let deployment = if deployments.len() == 1 {
            deployments.pop()
        } else {
            None
        };
        Ok(Self { pods, deployment })
    }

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

    fn of(deployment: &Value) -> Self {
        let metadata = &deployment["metadata"];
        let created = metadata["creationTimestamp"].as_str();
        Self {
            name: metadata["name"].as_str().unwrap_or_default().to_owned(),
            replicas: deployment["spec"]["replicas"].as_u64().unwrap_or_default(),
            created: created.and_then(|time| time.parse().ok()),
            pod_spec: deployment["spec"]["template"]["spec"].clone(),
        }
    }
}
