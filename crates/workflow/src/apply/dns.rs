//! Reads where the pods of cluster DNS run, and which nodes would take one.

use etcdha_clients::apiserver::{ApiAccess, ApiError, cluster_dns, nodes_that_take};
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use etcdha_model::request::Query;
use etcdha_model::{RefusalId, advice};
use etcdha_planner::commands::apply::dns::{self, DnsFacts};
use etcdha_steps::Plan;
use jiff::{SignedDuration, Timestamp};

use super::ApplyRequest;
use crate::{ObserveError, Refusal};

/// For this long after `kubeadm init`, CoreDNS may be waiting for a network plugin among the add-ons.
const NEW_CLUSTER: SignedDuration = SignedDuration::from_mins(15);

pub(super) async fn plan(
    request: &ApplyRequest,
    facts: &ClusterNodes,
) -> Result<Plan, ObserveError> {
    if facts.masters().count() < 2 {
        return Ok(Plan::default());
    }
    let unreadable = |why: String| {
        let what = format!("the pods of cluster DNS can't be read: {why}");
        Refusal::new(
            RefusalId::NoApiserver,
            what,
            advice!("{} shows what is wrong", Query::Status),
        )
    };
    let access = super::observe::access(request, facts)?;
    let observed = observe(&access, request, facts).await;
    let observed = observed.map_err(|error| unreadable(error.to_string()))?;
    Ok(dns::plan(&observed, facts))
}

async fn observe<'a>(
    access: &ApiAccess,
    request: &ApplyRequest,
    facts: &'a ClusterNodes,
) -> Result<DnsFacts<'a>, ApiError> {
    let dns = cluster_dns(access).await?;
    let mut suitable = Vec::new();
    let mut is_new = false;
    if let Some(deployment) = &dns.deployment {
        if dns.only_node().is_some() {
            suitable = nodes_that_take(access, &deployment.pod_spec).await?;
        }
        let age = deployment
            .created
            .map(|created| Timestamp::now().duration_since(created));
        is_new = age.is_some_and(|age| age < NEW_CLUSTER);
    }
    let is_ready = |node: &NodeFacts| {
        node.has_joined() && node.listed.as_ref().is_some_and(|listed| listed.is_ready)
    };
    Ok(DnsFacts {
        dns,
        masters: facts.masters().map(NodeFacts::node_name).collect(),
        suitable,
        expects_nodes: !facts.nodes.iter().all(is_ready),
        expects_network: is_new && !request.inputs.addons.is_empty(),
    })
}
