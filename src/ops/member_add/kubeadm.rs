//! kubeadm finds stacked members by their pods. Those of an external etcd it has in a list.

use std::path::Path;
use std::time::Duration;

use crate::model::Topology;
use crate::ops::kubernetes_view::KubernetesView;
use crate::plan::Plan;

use super::MemberAddRequest;

/// Has the plan put the new members on that list, once they vote.
pub async fn tell_kubeadm(
    request: &MemberAddRequest,
    kubeconfig: Option<&Path>,
    timeout: Duration,
    plan: &mut Plan,
) {
    let spec = &request.spec;
    if spec.topology != Topology::External {
        return;
    }
    let joining = spec
        .staying_members()
        .filter(|member| request.names.contains(&member.name));
    let urls: Vec<_> = joining.map(|member| spec.client_url(member)).collect();
    let before_proof = plan.steps.len().saturating_sub(1);
    let kubernetes = KubernetesView::look(spec, kubeconfig, timeout).await;
    kubernetes.correct(spec, &[], &urls, plan, before_proof);
}
