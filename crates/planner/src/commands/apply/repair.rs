//! Limits `apply` to a repair, which is how `doctor --fix` runs it.
//!
//! Invariant: it sets up the nodes that have lost their setup, and changes no other. Settings,
//! releases, add-ons and the endpoint stay as they are, whatever the cluster file says.

use etcdha_inventory::nodes::ClusterNodes;
use etcdha_model::{ClusterSpec, NodeName, Refusal, RefusalId, advice};
use etcdha_steps::{Plan, Step};

use super::endpoint::shared_endpoint;
use super::order::Work;
use super::stage::Stage;
use crate::request::WorkflowRequest;

/// Returns the nodes to set up.
///
/// # Errors
/// They could join only through an endpoint or a front end that the cluster does not have yet.
pub fn broken_nodes(spec: &ClusterSpec, facts: &ClusterNodes) -> Result<Vec<NodeName>, Refusal> {
    let mut healthy = facts.nodes.iter().filter(|node| !node.is_joining());
    let lacks_front_end = spec.frontend.vip.is_some() && healthy.all(|it| it.frontend.is_empty());
    let endpoint = shared_endpoint(spec);
    if lacks_front_end || (endpoint.is_some() && endpoint != facts.kubeadm.endpoint) {
        let what = "the cluster file has an endpoint or a front end that the cluster lacks, and a \
                    repair changes no healthy node";
        let fix = advice!("to apply the whole file, run: {}", WorkflowRequest::Apply);
        return Err(Refusal::new(RefusalId::EndpointDiffers, what, fix));
    }
    let broken = facts.nodes.iter().filter(|node| node.is_joining());
    Ok(broken.map(|node| node.member.name.clone()).collect())
}

/// Returns true for a phase that a repair may need.
pub fn needs(work: &Work) -> bool {
    match work {
        Work::Nodes(stage) => {
            covers_all_nodes(stage)
                || matches!(
                    stage,
                    Stage::Preflight
                        | Stage::Prepare
                        | Stage::Join
                        | Stage::ControlPlane
                        | Stage::RestoreApiservers
                )
        }
        // The other kind restarts members that are healthy.
        Work::Add(add, _) => !add.existing.in_apply,
        // The other kind removes an absent node.
        Work::Remove { absent, .. } => absent.is_none(),
        Work::UseAllMembers | Work::Turns(_) => false,
    }
}

/// Returns true for a phase that a new node needs, but that also updates the others.
fn covers_all_nodes(stage: &Stage) -> bool {
    matches!(
        stage,
        Stage::BypassProxy | Stage::Frontend | Stage::OwnApiserver | Stage::Proxy
    )
}

/// Leaves out the steps of a phase that are not for the `broken` nodes.
pub(super) fn limit(plan: &mut Plan, stage: &Stage, broken: &[NodeName]) {
    if covers_all_nodes(stage) {
        let is_needed = |step: &Step| broken.iter().any(|it| step.on.node() == Some(it.as_str()));
        plan.steps.retain(is_needed);
    }
}
