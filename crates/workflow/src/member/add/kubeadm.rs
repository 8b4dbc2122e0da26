//! Updates kubeadm's ConfigMap after members were added: the endpoints of an external etcd, or the
//! cluster state `existing` for a stacked one. kubeadm finds stacked members by their pods.

use std::time::Duration;

use etcdha_model::Topology;
use etcdha_plan::{Action, Plan};

use super::preflight::voters_at_end;
use super::{MemberAddRequest, Observed};
use crate::member::kubernetes_view::KubernetesView;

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
        None => KubernetesView::observe(spec, request.kubeconfig.as_deref(), timeout).await,
    };
    kubernetes.update_endpoints(spec, &[], &urls, plan, insert_at);
    if spec.topology == Topology::Stacked && voters_at_end(request, observed) > 1 {
        kubernetes.set_state(plan, insert_at);
    }
}
