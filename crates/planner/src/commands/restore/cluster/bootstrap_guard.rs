//! Keeps restored members from bootstrapping a cluster on an empty disk: a restore starts each one
//! with the state `existing` and without `--force-new-cluster`. The members are stopped anyway.
//!
//! Invariant: a configuration that can't be edited does not block a restore; the plan notes it.

use etcdha_inventory::restoring::Restoring;
use etcdha_inventory::supervisor::{EtcdPod, FoundEtcd, MemberSupervisor};
use etcdha_manifest::bootstrap::joining_pod;
use etcdha_model::Topology;
use etcdha_steps::{Action, CredentialFiles, FileExpectation, SetKubeadmState, Step, Target};

use super::ClusterRestore;

/// The text that the pod is started with.
pub(super) fn manifest(pod: &EtcdPod) -> String {
    joining_pod(&pod.text).unwrap_or_else(|_| pod.text.clone())
}

/// Edits the files of services.
pub(super) fn unit_steps(observed: &Restoring) -> impl Iterator<Item = Step> {
    observed.members.iter().filter_map(|member| {
        let Some(MemberSupervisor::Service { found, .. }) = &member.supervisor else {
            return None;
        };
        let file = found.as_ref()?.joining_edit().ok()?;
        (file.expect != FileExpectation::of_text(&file.contents))
            .then(|| Step::new(&member.name, Action::WriteFile(file)))
    })
}

/// Edits the kubeadm ConfigMap that the snapshot restores. Only a kubeconfig is sure to have
/// permission for that.
pub(super) fn kubeadm_step(request: &ClusterRestore, observed: &Restoring) -> Option<Step> {
    let mut targets = observed
        .apiservers
        .iter()
        .filter_map(|it| it.target.as_ref());
    let target = targets.find(|it| matches!(it.credentials, CredentialFiles::Kubeconfig { .. }))?;
    (request.spec.topology == Topology::Stacked).then(|| {
        Step::new(
            Target::Cluster,
            Action::SetKubeadmState(SetKubeadmState {
                url: target.url.clone(),
                credentials: target.credentials.clone(),
            }),
        )
    })
}

/// Lists the members whose configuration can't be edited.
pub(super) fn notes(observed: &Restoring) -> impl Iterator<Item = String> {
    observed.members.iter().filter_map(|member| {
        let why = match member.supervisor.as_ref()? {
            MemberSupervisor::Pod(FoundEtcd::One(pod)) => joining_pod(&pod.text).err()?,
            MemberSupervisor::Service { found, .. } => found.as_ref()?.joining_edit().err()?,
            MemberSupervisor::Pod(_) => return None,
        };
        Some(format!(
            "Check that {} has --initial-cluster-state=existing and no --force-new-cluster. etcdha \
             can't set that, because {why}.",
            member.name
        ))
    })
}
