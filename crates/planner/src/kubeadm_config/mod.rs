//! kubeadm's configuration, and the steps that keep its ConfigMap in line with the members.

pub mod render;
pub mod update;

use etcdha_inventory::{Fact, KubernetesView};
use etcdha_manifest::kubeadm::external_endpoints::{external_endpoints, with_external_endpoints};
use etcdha_model::request::Query;
use etcdha_model::{ClientUrl, ClusterSpec, Refusal, RefusalId, Topology, advice};
use etcdha_steps::{Action, Plan, Step, Target, UpdateKubeadmConfig};

/// Inserts a step at index `at` that sets the state `existing` in kubeadm's ConfigMap.
pub fn set_state(kubernetes: &Fact<KubernetesView>, plan: &mut Plan, at: usize) {
    match kubernetes
        .known()
        .and_then(|view| view.kubeadm_state.as_ref())
    {
        None => {}
        Some(Err(why)) => plan.notes.push(format!("Afterwards, {}.", by_hand(why))),
        Some(Ok(step)) => {
            let step = Step::new(Target::Cluster, Action::SetKubeadmState(step.clone()))
                .with_voters(plan.steps[..at].last().and_then(|step| step.voters));
            plan.steps.insert(at, step);
        }
    }
}

/// Inserts a step at index `at` that updates kubeadm's list of etcd endpoints. A list that
/// names none of our members is left alone: it may point at a load balancer.
pub fn update_endpoints(
    kubernetes: &Fact<KubernetesView>,
    spec: &ClusterSpec,
    removed: &[ClientUrl],
    new: &[ClientUrl],
    plan: &mut Plan,
    at: usize,
) {
    if let Some(why) = kubernetes.failure().filter(|_| !plan.is_empty()) {
        plan.notes
            .push(format!("Nodes and kubeadm-config were not checked: {why}"));
    }
    let config_map = kubernetes.known().and_then(|view| view.kubeadm.as_ref());
    // Only the configuration of an external etcd lists endpoints.
    let Some(kubeadm) = config_map.filter(|_| spec.topology == Topology::External) else {
        return;
    };
    let before = external_endpoints(&kubeadm.before);
    let is_among =
        |text: &String, urls: &[ClientUrl]| text.parse().is_ok_and(|url| urls.contains(&url));
    let ours = spec.etcd_members().map(|member| spec.client_url(member));
    let ours: Vec<_> = ours.chain(removed.iter().cloned()).collect();
    let mut urls = before.clone();
    urls.retain(|url| !is_among(url, removed));
    urls.extend(
        new.iter()
            .map(ToString::to_string)
            .filter(|url| !before.contains(url)),
    );
    if urls == before || !before.iter().any(|url| is_among(url, &ours)) {
        return;
    }
    let Some(after) = with_external_endpoints(&kubeadm.before, &urls).filter(|_| !urls.is_empty())
    else {
        plan.notes.push(
            "Afterwards, correct etcd.external.endpoints in the ConfigMap kubeadm-config.".into(),
        );
        return;
    };
    let step = Step::new(
        Target::Cluster,
        Action::UpdateKubeadmConfig(UpdateKubeadmConfig {
            after,
            ..kubeadm.clone()
        }),
    )
    .with_voters(plan.steps[..at].last().and_then(|step| step.voters));
    plan.steps.insert(at, step);
}

/// Returns the advice for a ConfigMap that etcdha can't edit.
pub(crate) fn by_hand(why: &str) -> String {
    format!(
        "add initial-cluster-state=existing to etcd.local.extraArgs in the ConfigMap kubeadm-config \
         ({why})"
    )
}

pub fn unread(why: &str) -> Refusal {
    let what = format!("the ConfigMap kubeadm-config can't be read: {why}");
    let fix = advice!(
        "check the apiservers with {}, or name a --kubeconfig",
        Query::Status
    );
    Refusal::new(RefusalId::KubeadmConfigUnread, what, fix)
}
