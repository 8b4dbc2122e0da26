//! What `apply` has observed of Kubernetes and the hosts.

use std::net::SocketAddr;
use std::path::PathBuf;

use etcdha_clients::apiserver::ListedNode;
use etcdha_manifest::kubeadm::{ClusterConfiguration, KubeadmApi};
use etcdha_model::{Endpoint, MemberSpec, NodeName, Role};
use etcdha_plan::{ApiClient, KUBELET_CONF, Plan};
use serde_json::Value;

use crate::control_plane::ConfigMap;

/// The input of every phase.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    /// A master whose apiserver is ready. New masters get their files from it.
    pub(super) source: NodeName,
    /// Its apiserver.
    pub(super) api: ApiClient,
    pub(super) kubeadm: KubeadmFacts,
    /// The ConfigMaps that hold a kubeconfig.
    pub(super) config_maps: Vec<ConfigMapFacts>,
    /// The digests of the add-ons that were applied, by name.
    pub(super) addons: Value,
    /// The Nodes that are neither among `nodes` nor among `absent`.
    pub(super) other_nodes: Vec<ListedNode>,
    /// True if an earlier run has left a token.
    pub(super) has_tokens: bool,
    /// The masters and workers that can be reached.
    pub(super) nodes: Vec<NodeFacts>,
    /// The hosts of etcd that can be reached, and whether each was set up.
    pub(super) etcd_hosts: Vec<(MemberSpec, bool)>,
    pub(super) absent: Vec<AbsentFacts>,
}

/// A node with `state: absent`.
#[derive(Clone, Debug)]
pub(super) struct AbsentFacts {
    pub(super) member: MemberSpec,
    /// The Node with its name.
    pub(super) listed: Option<ListedNode>,
    pub(super) host: AbsentHost,
}

/// The host of such a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AbsentHost {
    /// It is still a node of this cluster.
    Joined { has_etcd: bool },
    /// It is no node of any cluster.
    Bare,
    /// It can't be reached, or it is another node or another cluster's by now.
    Unavailable,
}

impl AbsentFacts {
    pub(super) fn has_joined(&self) -> bool {
        matches!(self.host, AbsentHost::Joined { .. })
    }
}

/// The ConfigMap `kubeadm-config`.
#[derive(Clone, Debug)]
pub(super) struct KubeadmFacts {
    /// Its endpoint now.
    pub(super) endpoint: Option<Endpoint>,
    /// The plan of `kubeadm update`.
    pub(super) update: Plan,
    /// Its configuration after that plan.
    pub(super) config: ClusterConfiguration,
    pub(super) api: KubeadmApi,
}

#[derive(Clone, Debug)]
pub(super) struct ConfigMapFacts {
    pub(super) map: ConfigMap,
    pub(super) server: Endpoint,
    /// True if a run was killed before it had restarted the pods that use it.
    pub(super) is_restart_due: bool,
}

/// A node of the cluster file.
#[derive(Clone, Debug)]
pub(super) struct NodeFacts {
    pub(super) member: MemberSpec,
    /// The Node with its name or its address.
    pub(super) listed: Option<ListedNode>,
    /// The kubeconfigs that should name the endpoint, each with its server.
    pub(super) kubeconfigs: Vec<(&'static str, Endpoint)>,
    /// True if it has the certificate of another CA than the source's.
    pub(super) has_other_ca: bool,
    /// The virtual addresses of its front end.
    pub(super) frontend: Vec<SocketAddr>,
    /// Which of `KubeadmJoin::MANIFESTS` it has.
    pub(super) manifests: [bool; 3],
    /// True if it has etcd's manifest.
    pub(super) has_etcd: bool,
    /// True if kubeadm has configured its kubelet, even if the join then failed.
    pub(super) has_kubelet_flags: bool,
    /// True if a run was killed before it had restarted the kubelet.
    pub(super) is_restart_due: bool,
    /// The apiservers that a killed run has left drained in its front end.
    pub(super) drained: Vec<SocketAddr>,
    /// For a new master, the shared files that it lacks.
    pub(super) missing_files: Vec<PathBuf>,
}

/// False for a host that runs only etcd.
pub(super) fn is_node(member: &MemberSpec) -> bool {
    member.is_worker() || member.roles.contains(&Role::ControlPlane)
}

impl Facts {
    pub(super) fn masters(&self) -> impl Iterator<Item = &NodeFacts> {
        self.nodes.iter().filter(|node| !node.member.is_worker())
    }

    pub(super) fn names(&self) -> Vec<NodeName> {
        Vec::from_iter(self.nodes.iter().map(|node| node.member.name.clone()))
    }

    /// True for a host on which `apply` is going to start the kubelet.
    pub(crate) fn is_to_join(&self, name: &NodeName) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|node| node.member.name == *name && !node.has_joined())
    }
}

impl NodeFacts {
    pub(super) fn has_joined(&self) -> bool {
        let mut files = self.kubeconfigs.iter();
        files.any(|(path, _)| *path == KUBELET_CONF)
    }

    pub(super) fn has_apiserver(&self) -> bool {
        self.manifests[0]
    }

    /// True if its Node has a master's label, which is the last step of a join.
    pub(super) fn is_marked(&self) -> bool {
        self.has_joined() && self.listed.as_ref().is_some_and(|it| it.is_control_plane)
    }

    /// True for a master of the file whose control plane kubeadm has yet to write.
    pub(super) fn is_new_master(&self) -> bool {
        !self.member.is_worker() && !self.is_marked() && self.manifests.contains(&false)
    }

    /// The name that its Node has, or will have.
    pub(super) fn node_name(&self) -> &str {
        let listed = self.listed.as_ref().filter(|_| self.has_joined());
        listed.map_or(self.member.name.as_str(), |it| &it.name)
    }
}
