//! Updates kubeadm's ConfigMap after members were added: the endpoints of an external etcd, or the
//! cluster state `existing` for a stacked one. kubeadm finds stacked members by their pods.

use std::time::Duration;

use etcdha_model::Topology;
use etcdha_plan::{Action, Plan};
use etcdha_planner::kubeadm_config::{set_state, update_endpoints};

use super::preflight::voters_at_end;
use super::{MemberAddRequest, Observed};
use crate::collect::observe_kubernetes;

/// Adds steps to the plan that update kubeadm's ConfigMap once the new members vote.
pub(crate) async fn update_kubeadm_config(
    request: &MemberAddRequest,
    observed: &Observed,
    timeout: Duration,
    plan: &mut Plan,
) {
    let spec = &request.spec;
    let joining = spec
        .staying_members()
        .filter(|member| request.names.contains(&member.name));
    let urls: Vec<_> = joining.map(|member| spec.client_url(member)).collect();
    // Update before any restart, during which an apiserver may be unavailable.
    let mut steps = plan.steps.iter();
    let verify_step = steps.position(|step| matches!(step.action, Action::VerifyMembers(_)));
    let insert_at = verify_step.unwrap_or(0);
    let kubernetes = match &observed.surroundings {
        Some(surroundings) => surroundings.kubernetes.clone(),
        None => observe_kubernetes(spec, request.kubeconfig.as_deref(), timeout).await,
    };
    update_endpoints(&kubernetes, spec, &[], &urls, plan, insert_at);
    if spec.topology == Topology::Stacked && voters_at_end(request, observed) > 1 {
        set_state(&kubernetes, plan, insert_at);
    }
}
