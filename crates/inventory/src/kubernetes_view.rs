//! What Kubernetes knows about the members: their Nodes, and kubeadm's ConfigMap.
//!
//! Invariant: an unavailable API blocks no change of etcd, because etcd is repaired when the API is
//! down. So no Node counts as being at risk then, and the plan says that they were not checked.

use std::path::PathBuf;

use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::kubernetes::NodeState;
use etcdha_model::{ClusterSpec, MemberId, NodeName};
use etcdha_steps::{SetKubeadmState, UpdateKubeadmConfig};
use serde::{Deserialize, Serialize};

use crate::Fact;
use crate::matching::is_listed_as;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubernetesView {
    /// The nodes whose members are static pods.
    pub nodes: Vec<(NodeName, NodeState)>,
    /// kubeadm's ConfigMap, as a step that does not change it yet. It is never saved.
    #[serde(skip)]
    pub kubeadm: Option<UpdateKubeadmConfig>,
    /// The step that keeps `kubeadm upgrade` from writing a manifest that bootstraps a cluster, or
    /// why that must be done by hand. `None` if it is not needed.
    pub kubeadm_state: Option<Result<SetKubeadmState, String>>,
    /// The data directory that `kubeadm upgrade` writes into the manifest of every stacked member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubeadm_data_dir: Option<PathBuf>,
}

impl Fact<KubernetesView> {
    /// Returns the Nodes that were seen.
    pub fn nodes(&self) -> &[(NodeName, NodeState)] {
        self.known().map_or(&[], |view| &view.nodes)
    }

    /// The node of a listed member.
    pub fn node_of(&self, spec: &ClusterSpec, listed: &MemberView) -> Option<NodeState> {
        let is_its = |name| {
            spec.member(name)
                .is_some_and(|node| is_listed_as(spec, node, listed))
        };
        self.nodes()
            .iter()
            .find(|(name, _)| is_its(name))
            .map(|(_, state)| *state)
    }

    /// Returns the voting members whose Node is at risk (cordoned or `NotReady`).
    pub fn at_risk(&self, spec: &ClusterSpec, view: &ClusterView) -> Vec<MemberId> {
        let is_at_risk = |member: &&MemberView| {
            self.node_of(spec, member)
                .is_some_and(NodeState::is_at_risk)
        };
        view.voters()
            .filter(is_at_risk)
            .map(|member| member.info.id)
            .collect()
    }
}
