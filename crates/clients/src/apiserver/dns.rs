//! The pods of cluster DNS, and their Deployment.

use etcdha_model::kubernetes::{ClusterDns, DEPLOYMENTS, DnsDeployment};
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;
use super::pages::Pages;
use super::pod::list_pods;

/// `k8s-app in (kube-dns,coredns)`: the label that kubeadm gives CoreDNS, and that of its Helm chart.
const SELECTOR: &str = "labelSelector=k8s-app+in+%28kube-dns%2Ccoredns%29";

/// Reads the pods and the Deployment.
pub async fn cluster_dns(access: &ApiAccess) -> Result<ClusterDns, ApiError> {
    let path = format!("{DEPLOYMENTS}?{SELECTOR}");
    let (pods, mut deployments) = tokio::try_join!(
        list_pods(access, SELECTOR),
        Pages::new(access, &path).collect(deployment_of),
    )?;
    deployments.retain(|deployment| deployment.replicas > 0);
    let deployment = if deployments.len() == 1 {
        deployments.pop()
    } else {
        None
    };
    Ok(ClusterDns { pods, deployment })
}

fn deployment_of(deployment: &Value) -> DnsDeployment {
    let metadata = &deployment["metadata"];
    let created = metadata["creationTimestamp"].as_str();
    DnsDeployment {
        name: metadata["name"].as_str().unwrap_or_default().to_owned(),
        replicas: deployment["spec"]["replicas"].as_u64().unwrap_or_default(),
        created: created.and_then(|time| time.parse().ok()),
        pod_spec: deployment["spec"]["template"]["spec"].clone(),
    }
}
