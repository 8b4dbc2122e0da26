//! Runs the step [`SpreadDns`].

use etcdha_clients::apiserver::{ApiAccess, cluster_dns, nodes_that_take};
use etcdha_model::kubernetes::{ClusterDns, Pod};
use etcdha_steps::{Outcome, SpreadDns};
use serde_json::json;

use super::Operation;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

const TEMPLATE_HASH: &str = "pod-template-hash";

/// Longest wait for a first ready pod and a second node, in seconds. Both need a network plugin.
const NODE_TIMEOUT: u64 = 60;

/// Longest wait for a new pod, in seconds. Its node may have to pull the image.
const POD_TIMEOUT: u64 = 120;

/// How often a pod is replaced, if the scheduler chooses the same node again.
const ATTEMPTS: usize = 3;

impl Operation for SpreadDns {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        let spread = spread(&access, progress).await;
        settle_released(&access).await?;
        match spread {
            Ok(()) => Ok(Outcome::Plain),
            Err(error @ StepError::Timeout { .. }) => Ok(Outcome::Noted {
                text: format!("CoreDNS was not spread: {error}"),
            }),
            Err(error) => Err(error),
        }
    }

    async fn undo(&self, context: &Context, _on: &str, _: &Outcome) -> Result<(), StepError> {
        settle_released(&api_access(&self.api, context)?).await
    }
}

fn is_released(pod: &Pod) -> bool {
    pod.labels.contains_key(SpreadDns::RELEASED)
}

/// True if the Deployment has all its pods ready without the released ones.
fn is_complete(dns: &ClusterDns) -> bool {
    let ready = dns
        .pods
        .iter()
        .filter(|pod| pod.is_ready && !is_released(pod));
    let replicas = dns
        .deployment
        .as_ref()
        .map(|deployment| deployment.replicas);
    ready.count() as u64 >= replicas.unwrap_or(0)
}

async fn spread(access: &ApiAccess, progress: &dyn Fn(Progress)) -> Result<(), StepError> {
    for _ in 0..ATTEMPTS {
        settle_released(access).await?;
        let dns = wait_for_second_node(access, progress).await?;
        let (Some(deployment), Some(_)) = (&dns.deployment, dns.only_node()) else {
            return Ok(());
        };
        if deployment.replicas < 2 {
            access
                .patch(&deployment.path(), &json!({"spec": {"replicas": 2}}))
                .await?;
        } else if is_complete(&dns) {
            release_one(access, &dns).await?;
        } else {
            // A pod that no node has taken, or that is starting, may yet be the second one.
            progress(Progress::note("a pod of CoreDNS is not ready"));
        }
        let check = async || {
            let dns = cluster_dns(access).await?;
            let waiting = dns
                .pods
                .iter()
                .find(|pod| !pod.is_ready && !pod.is_terminating);
            Ok(match waiting {
                _ if is_complete(&dns) => Ok(()),
                Some(pod) => Err(format!("{} is not ready ({})", pod.name, pod.state)),
                None => Err("there is no new pod".to_owned()),
            })
        };
        let poll = Poll::for_seconds(POD_TIMEOUT, INTERVAL).reporting(progress);
        poll.until("a new pod of CoreDNS", check).await?;
    }
    Ok(())
}

/// Waits until DNS is spread, or serves on one node while another could run it.
async fn wait_for_second_node(
    access: &ApiAccess,
    progress: &dyn Fn(Progress),
) -> Result<ClusterDns, StepError> {
    let check = async || {
        let dns = cluster_dns(access).await?;
        let serving = dns.serving_nodes();
        let Some(deployment) = dns.deployment.as_ref().filter(|_| serving.len() < 2) else {
            return Ok(Ok(dns));
        };
        if serving.is_empty() {
            return Ok(Err("no pod of CoreDNS is ready".to_owned()));
        }
        let nodes = nodes_that_take(access, &deployment.pod_spec).await?;
        if nodes.iter().all(|node| serving.contains(node.as_str())) {
            return Ok(Err("no other ready node takes its pods".to_owned()));
        }
        Ok(Ok(dns))
    };
    let poll = Poll::for_seconds(NODE_TIMEOUT, INTERVAL).reporting(progress);
    poll.until("a second node for CoreDNS", check).await
}

async fn release_one(access: &ApiAccess, dns: &ClusterDns) -> Result<(), StepError> {
    let mut ready = dns.pods.iter().filter(|pod| pod.is_ready);
    if let Some((pod, hash)) = ready.find_map(|pod| Some((pod, pod.labels.get(TEMPLATE_HASH)?))) {
        let labels = json!({TEMPLATE_HASH: null, SpreadDns::RELEASED: hash});
        access
            .patch(&pod.path(), &json!({"metadata": {"labels": labels}}))
            .await?;
    }
    Ok(())
}

/// Deletes the released pods if their successors are ready, and else gives them back.
async fn settle_released(access: &ApiAccess) -> Result<(), StepError> {
    let dns = cluster_dns(access).await?;
    for pod in dns.pods.iter().filter(|pod| !pod.is_terminating) {
        let Some(hash) = pod.labels.get(SpreadDns::RELEASED) else {
            continue;
        };
        if is_complete(&dns) {
            access.delete(&pod.path()).await?;
        } else {
            let labels = json!({TEMPLATE_HASH: hash, SpreadDns::RELEASED: null});
            access
                .patch(&pod.path(), &json!({"metadata": {"labels": labels}}))
                .await?;
        }
    }
    Ok(())
}
