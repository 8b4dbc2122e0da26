//! Reads the members' Nodes and kubeadm's ConfigMap.

use std::path::Path;
use std::time::Duration;

use etcdha_clients::apiserver::{ApiAccess, ApiError, KubeadmConfigMap, node_state};
use etcdha_inventory::{Fact, KubernetesView, Part};
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_model::kubernetes::NodeState;
use etcdha_model::{ClusterSpec, Topology};
use etcdha_steps::{CredentialFiles, SetKubeadmState, UpdateKubeadmConfig};

use super::Collector;
use crate::Cluster;
use crate::apiserver::api::Api;

impl Collector<'_> {
    pub(super) fn kubernetes(&self) -> Fact<KubernetesView> {
        let sources = &self.sources;
        self.when(Part::Kubernetes, |spec| {
            self.wait(observe_kubernetes(
                spec,
                sources.kubeconfig,
                sources.timeout,
            ))
        })
    }
}

/// Queries whichever apiserver responds first, with the operator's kubeconfig or else a master's.
pub(crate) async fn observe_kubernetes(
    spec: &Cluster,
    kubeconfig: Option<&Path>,
    timeout: Duration,
) -> Fact<KubernetesView> {
    match Api::find(spec, kubeconfig, timeout) {
        Ok(Some(api)) => {
            let view = Box::pin(api.query(|access| read(spec, access, &api.files))).await;
            Fact::of(view.map(Some))
        }
        Ok(None) => Fact::Absent,
        Err(why) => Fact::Unreadable(why),
    }
}

async fn read(
    spec: &ClusterSpec,
    access: ApiAccess,
    files: &CredentialFiles,
) -> Result<KubernetesView, ApiError> {
    let mut view = KubernetesView::default();
    for member in spec
        .etcd_members()
        .filter(|member| spec.topology_of(member) == Topology::Stacked)
    {
        let addresses: Vec<_> = member.addresses().collect();
        let state = node_state(&access, member.name.as_str(), &addresses).await?;
        view.nodes.push((member.name.clone(), state));
    }
    // Kubelets that only run static pods register nothing.
    if view
        .nodes
        .iter()
        .all(|(_, state)| *state == NodeState::Missing)
    {
        view.nodes.clear();
    }
    let Some(config_map) = KubeadmConfigMap::read(&access).await? else {
        return Ok(view);
    };
    let text = config_map.text();
    if spec.topology == Topology::Stacked {
        let step = SetKubeadmState {
            url: access.url.clone(),
            credentials: files.clone(),
        };
        let edited = ClusterConfiguration::with_existing_state(text);
        view.kubeadm_state = edited.transpose().map(|edited| edited.map(|_| step));
        let parsed = ClusterConfiguration::parse(text).ok();
        view.kubeadm_data_dir =
            parsed.and_then(|(configuration, _)| configuration.data_dir().map(Into::into));
    }
    view.kubeadm = Some(UpdateKubeadmConfig {
        url: access.url,
        credentials: files.clone(),
        before: text.to_owned(),
        after: text.to_owned(),
        what: None,
    });
    Ok(view)
}
