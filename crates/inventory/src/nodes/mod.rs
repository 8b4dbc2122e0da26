//! What `apply` and `reset` know of Kubernetes and its hosts. These facts are never saved.

mod checks;
mod kubelet;
mod newcomers;
mod resolved;

use std::fmt;
use std::net::SocketAddr;

use etcdha_manifest::kubeadm::{ClusterConfiguration, KubeadmApi};
use etcdha_model::kubernetes::{ListedNode, NodeRemoval};
use etcdha_model::{Endpoint, KubernetesVersion, MemberSpec, NodeName, Role};
use etcdha_steps::{ApiClient, KUBELET_CONF, KubeProxyEdit, Plan};
use jiff::Timestamp;
use serde_json::Value;

use crate::CaCopy;
use crate::control_plane::ConfigMap;

pub use checks::{Balancer, BareHosts, EtcdHost, NewCluster, NodeChecks, StartingMaster};
pub use kubelet::KubeletFacts;
pub use newcomers::{Missing, Model, NewHost, Newcomer, Newcomers, Obstacle, SharedFiles};
pub use resolved::{NameUse, Resolved};

/// Where a kubelet has the cluster's CA, whatever `certificatesDir` says.
pub const NODE_CA: &str = "/etc/kubernetes/pki/ca.crt";

/// The Kubernetes nodes of a cluster, and what they are joined with.
#[derive(Clone, Debug)]
pub struct ClusterNodes {
    /// A master whose apiserver is ready. New masters get their files from it.
    pub source: NodeName,
    /// Its apiserver.
    pub api: ApiClient,
    pub kubeadm: KubeadmFacts,
    /// The ConfigMaps that hold a kubeconfig.
    pub config_maps: Vec<ConfigMapFacts>,
    pub kube_proxy: KubeProxyFacts,
    /// The front end's file in `cluster-info`.
    pub published_frontend: Option<String>,
    /// The digests of the add-ons that were applied, by name.
    pub addons: Value,
    /// The Nodes that are neither among `nodes` nor among `absent`.
    pub other_nodes: Vec<ListedNode>,
    /// True if an earlier run has left a token.
    pub has_tokens: bool,
    /// The Nodes whose labels an earlier run has saved, and not put back yet.
    pub saved_labels: Vec<String>,
    /// The Nodes whose turn in an upgrade has begun and not ended.
    pub upgrading: Vec<String>,
    /// The masters and workers that can be reached.
    pub nodes: Vec<NodeFacts>,
    /// The hosts of etcd that can be reached, and whether each was set up.
    pub etcd_hosts: Vec<(MemberSpec, bool)>,
    pub absent: Vec<AbsentFacts>,
    /// What the hosts that join are given. Only the phases that use it observe it.
    pub newcomers: Newcomers,
}

/// kube-proxy's objects. Each is null if it does not exist.
#[derive(Clone, Default)]
pub struct KubeProxyFacts {
    pub config_map: Value,
    pub daemon_set: Value,
}

/// The DaemonSet's variables may hold the password of an HTTP proxy.
impl fmt::Debug for KubeProxyFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KubeProxyFacts").finish_non_exhaustive()
    }
}

impl KubeProxyFacts {
    /// Returns true if the edit would change something.
    pub fn lacks(&self, edit: &KubeProxyEdit) -> bool {
        edit.is_due(&self.config_map, &self.daemon_set)
    }
}

/// A node with `state: absent`.
#[derive(Clone, Debug)]
pub struct AbsentFacts {
    pub member: MemberSpec,
    /// The Node with its name.
    pub listed: Option<ListedNode>,
    pub host: AbsentHost,
    /// The latest removal of a node of this name.
    pub removal: Option<NodeRemoval>,
    /// When the present node is first known to have been in the cluster: the creation of its Node
    /// or of its kubelet's certificate, whichever was earlier. Each of the two may be renewed.
    pub joined_at: Option<Timestamp>,
}

/// The host of such a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AbsentHost {
    /// It is still a node of this cluster.
    Joined { has_etcd: bool },
    /// It is no node of any cluster.
    Bare,
    /// It can't be reached, or it is another node or another cluster's by now.
    Unavailable,
}

impl AbsentFacts {
    pub fn has_joined(&self) -> bool {
        matches!(self.host, AbsentHost::Joined { .. })
    }
}

/// The ConfigMap `kubeadm-config`.
#[derive(Clone, Debug)]
pub struct KubeadmFacts {
    /// Its endpoint now.
    pub endpoint: Option<Endpoint>,
    /// True if that endpoint is a name that was seen to lead to a single master.
    pub leads_to_one_master: bool,
    /// Its text now.
    pub text: String,
    /// The plan of `config upload`.
    pub update: Plan,
    /// Its configuration after that plan.
    pub config: ClusterConfiguration,
    pub api: KubeadmApi,
}

#[derive(Clone, Debug)]
pub struct ConfigMapFacts {
    pub map: ConfigMap,
    pub server: Endpoint,
    /// True if a run was killed before it had restarted the pods that use it.
    pub is_restart_due: bool,
}

/// A node of the cluster file.
#[derive(Clone, Debug)]
pub struct NodeFacts {
    pub member: MemberSpec,
    /// The Node that its kubelet is, or else the one with its name or its address.
    pub listed: Option<ListedNode>,
    /// The kubeconfigs that should name the endpoint, each with its server.
    pub kubeconfigs: Vec<(&'static str, Endpoint)>,
    /// How its Kubernetes CA relates to the source's, if it has one.
    pub ca: Option<CaCopy>,
    /// The virtual addresses of its front end.
    pub frontend: Vec<SocketAddr>,
    /// Which of `KubeadmJoin::MANIFESTS` it has.
    pub manifests: [bool; 3],
    /// The releases in the images of those, as far as their tags name one.
    pub releases: [Option<KubernetesVersion>; 3],
    /// True if it has etcd's manifest.
    pub has_etcd: bool,
    /// True if kubeadm has configured its kubelet, even if the join then failed.
    pub has_kubelet_flags: bool,
    /// True if its kubelet has written its kubeconfig, but has not got the certificate that it names.
    pub lacks_certificate: bool,
    /// True if a run was killed before it had restarted the kubelet.
    pub is_restart_due: bool,
    /// The apiservers that a killed run has left drained in its front end.
    pub drained: Vec<SocketAddr>,
    /// Its kubelet, if it has joined.
    pub kubelet: KubeletFacts,
}

/// False for a host that runs only etcd.
pub fn is_node(member: &MemberSpec) -> bool {
    member.is_worker() || member.roles.contains(&Role::ControlPlane)
}

impl ClusterNodes {
    pub fn masters(&self) -> impl Iterator<Item = &NodeFacts> {
        self.nodes.iter().filter(|node| !node.member.is_worker())
    }

    /// Returns true if a master can use its own apiserver. A manifest alone may be that of a join that has
    /// stopped before etcd was there.
    pub fn is_serving(&self, master: &NodeFacts) -> bool {
        master.has_apiserver() && (master.is_marked() || master.member.name == self.source)
    }

    pub fn names(&self) -> Vec<NodeName> {
        Vec::from_iter(self.nodes.iter().map(|node| node.member.name.clone()))
    }

    /// kube-proxy's ConfigMap, unless a network plugin has taken kube-proxy's place.
    pub fn kube_proxy_map(&self) -> Option<&ConfigMapFacts> {
        let mut maps = self.config_maps.iter();
        let found = maps.find(|found| found.map == ConfigMap::KubeProxy);
        found.filter(|_| !self.kube_proxy.daemon_set.is_null())
    }

    /// Returns the nodes on which kubeadm has yet to run.
    pub fn new_nodes(&self) -> impl Iterator<Item = &NodeFacts> {
        self.nodes
            .iter()
            .filter(|node| !node.has_joined() || node.is_new_master())
    }

    /// Returns the absent nodes that are still part of the cluster.
    pub fn leaving(&self) -> impl Iterator<Item = &AbsentFacts> {
        self.absent.iter().filter(|absent| absent.has_joined())
    }

    /// Returns the hosts that are not nodes of the cluster yet.
    pub fn nodes_to_join(&self) -> Vec<NodeName> {
        let new = self.nodes.iter().filter(|node| !node.has_joined());
        new.map(|node| node.member.name.clone()).collect()
    }
}

impl NodeFacts {
    pub fn has_joined(&self) -> bool {
        self.kubelet_server().is_some()
    }

    /// The server in its kubelet's kubeconfig.
    pub fn kubelet_server(&self) -> Option<&Endpoint> {
        let mut files = self.kubeconfigs.iter();
        let (_, server) = files.find(|(path, _)| *path == KUBELET_CONF)?;
        Some(server)
    }

    /// True if it has yet to become a node, or a master.
    pub fn is_joining(&self) -> bool {
        !self.has_joined() || (!self.member.is_worker() && !self.is_marked())
    }

    pub fn has_apiserver(&self) -> bool {
        self.manifests[0]
    }

    /// True if its Node has a master's label, which is the last step of a join.
    pub fn is_marked(&self) -> bool {
        self.has_joined()
            && self
                .listed
                .as_ref()
                .is_some_and(|listed| listed.is_control_plane)
    }

    /// True for a master of the file whose control plane kubeadm has yet to write.
    pub fn is_new_master(&self) -> bool {
        !self.member.is_worker() && !self.is_marked() && self.manifests.contains(&false)
    }

    /// The name that its Node has, or will have.
    pub fn node_name(&self) -> &str {
        let listed = self.listed.as_ref().filter(|_| self.has_joined());
        let known = listed
            .map(|node| &node.name)
            .or(self.kubelet.node_name.as_ref());
        known.map_or(self.member.name.as_str(), String::as_str)
    }
}
