//! What `apply` has observed of Kubernetes and the hosts.

use std::fmt;
use std::net::SocketAddr;

use etcdha_clients::apiserver::ListedNode;
use etcdha_inventory::control_plane::ConfigMap;
use etcdha_manifest::kubeadm::{ClusterConfiguration, KubeadmApi};
use etcdha_model::{Endpoint, MemberSpec, NodeName, Role};
use etcdha_plan::{ApiClient, KUBELET_CONF, KubeProxyEdit, Plan};
use serde_json::Value;

use super::kubelet::KubeletFacts;
use super::newcomers::Newcomers;
use crate::certs::ca_copy::CaCopy;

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
    pub(super) kube_proxy: KubeProxyFacts,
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
    /// What the hosts that join are given. Only the phases that use it observe it.
    pub(super) newcomers: Newcomers,
}

/// kube-proxy's objects. Each is null if it does not exist.
#[derive(Clone, Default)]
pub(super) struct KubeProxyFacts {
    pub(super) config_map: Value,
    pub(super) daemon_set: Value,
}

/// The DaemonSet's variables may hold the password of an HTTP proxy.
impl fmt::Debug for KubeProxyFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KubeProxyFacts").finish_non_exhaustive()
    }
}

impl KubeProxyFacts {
    /// Returns true if the edit would change something.
    pub(super) fn lacks(&self, edit: &KubeProxyEdit) -> bool {
        edit.is_due(&self.config_map, &self.daemon_set)
    }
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
    /// True if that endpoint is a name that was seen to lead to a single master.
    pub(super) leads_to_one_master: bool,
    /// Its text now.
    pub(super) text: String,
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
    /// The Node that its kubelet is, or else the one with its name or its address.
    pub(super) listed: Option<ListedNode>,
    /// The kubeconfigs that should name the endpoint, each with its server.
    pub(super) kubeconfigs: Vec<(&'static str, Endpoint)>,
    /// How its Kubernetes CA relates to the source's, if it has one.
    pub(super) ca: Option<CaCopy>,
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
    /// Its kubelet, if it has joined.
    pub(super) kubelet: KubeletFacts,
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

    /// kube-proxy's ConfigMap, unless a network plugin has taken kube-proxy's place.
    pub(super) fn kube_proxy_map(&self) -> Option<&ConfigMapFacts> {
        let mut maps = self.config_maps.iter();
        let found = maps.find(|found| found.map == ConfigMap::KubeProxy);
        found.filter(|_| !self.kube_proxy.daemon_set.is_null())
    }

    /// Returns the hosts that are not nodes of the cluster yet.
    pub(super) fn nodes_to_join(&self) -> Vec<NodeName> {
        let new = self.nodes.iter().filter(|node| !node.has_joined());
        new.map(|node| node.member.name.clone()).collect()
    }
}

impl NodeFacts {
    pub(super) fn has_joined(&self) -> bool {
        self.kubelet_server().is_some()
    }

    /// The server in its kubelet's kubeconfig.
    pub(super) fn kubelet_server(&self) -> Option<&Endpoint> {
        let mut files = self.kubeconfigs.iter();
        let (_, server) = files.find(|(path, _)| *path == KUBELET_CONF)?;
        Some(server)
    }

    /// True if it has yet to become a node, or a master.
    pub(super) fn is_joining(&self) -> bool {
        !self.has_joined() || (!self.member.is_worker() && !self.is_marked())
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
        let known = listed
            .map(|node| &node.name)
            .or(self.kubelet.node_name.as_ref());
        known.map_or(self.member.name.as_str(), String::as_str)
    }
}
