//! What was observed of the control plane and its clients.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use etcdha_model::{Endpoint, Host, NodeName};

/// The components that one master runs at a time, by the names of their manifests.
pub(super) const ELECTED: [&str; 2] = ["kube-controller-manager", "kube-scheduler"];

/// The kubeconfig that a node has once it has joined.
pub(super) const KUBELET_CONF: &str = "kubelet.conf";

/// The observed control plane.
#[derive(Clone, Debug, Default)]
pub struct ControlPlaneFacts {
    /// The nodes that have an apiserver.
    pub(super) masters: Vec<Master>,
    /// The masters and workers that could be read. Empty with a single master.
    pub(super) nodes: Vec<NodeFacts>,
    /// The ConfigMaps that exist, each with the server that it names.
    pub(super) config_maps: Vec<(ConfigMap, Option<Endpoint>)>,
    /// Workers of the cluster file whose Nodes are not ready.
    pub(super) unready_workers: Vec<NodeName>,
    /// What could not be read, one line each.
    pub(super) unchecked: Vec<String>,
}

/// A node with an apiserver.
#[derive(Clone, Debug)]
pub(super) struct Master {
    pub(super) name: NodeName,
    pub(super) is_ready: bool,
    /// The etcd servers of its apiserver, members by name; `None` if they are unknown.
    pub(super) etcd_servers: Option<Vec<String>>,
    /// `None` if its apiserver does not answer.
    pub(super) certificate: Option<ServingCertificate>,
}

/// The certificate that an apiserver presents.
#[derive(Clone, Debug)]
pub(super) struct ServingCertificate {
    pub(super) days_left: i64,
    /// The names and addresses that clients use and that it does not cover.
    pub(super) lacks: Vec<Host>,
}

/// How one node reaches the apiservers.
#[derive(Clone, Debug)]
pub(super) struct NodeFacts {
    pub(super) name: NodeName,
    /// Its kubeconfigs in `/etc/kubernetes`, each with its server.
    pub(super) kubeconfigs: Vec<(&'static str, Endpoint)>,
    /// What the servers' names resolve to there. Empty if the host can't be asked.
    pub(super) addresses: BTreeMap<String, Vec<IpAddr>>,
    /// The virtual addresses in its front end's file.
    pub(super) frontend: BTreeMap<SocketAddr, Balancing>,
    /// Those of [`ELECTED`] that it has.
    pub(super) components: Vec<&'static str>,
}

/// The state of a virtual address on one node.
#[derive(Clone, Debug)]
pub(super) enum Balancing {
    /// The controller knows these servers as ready.
    Over(Vec<IpAddr>),
    /// Why a dead server would keep getting connections, or a ready one gets none.
    Broken(String),
    /// The host can't be asked.
    Unknown,
}

/// A ConfigMap of kubeadm that names the control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ConfigMap {
    /// New masters get their certificates and kubeconfigs from it.
    KubeadmConfig,
    /// `kubeadm join` finds the cluster in it.
    ClusterInfo,
    /// kube-proxy can't use the Service `kubernetes`, which it implements itself.
    KubeProxy,
}

impl ConfigMap {
    pub(super) const ALL: [Self; 3] = [Self::KubeadmConfig, Self::ClusterInfo, Self::KubeProxy];

    /// Its namespace, its name, and the key under which the server is.
    pub(crate) fn location(self) -> [&'static str; 3] {
        match self {
            Self::KubeadmConfig => ["kube-system", "kubeadm-config", "ClusterConfiguration"],
            Self::ClusterInfo => ["kube-public", "cluster-info", "kubeconfig"],
            Self::KubeProxy => ["kube-system", "kube-proxy", "kubeconfig.conf"],
        }
    }

    pub(super) fn name(self) -> &'static str {
        self.location()[1]
    }
}

impl ControlPlaneFacts {
    /// Every server that a kubeconfig or a ConfigMap names.
    pub(super) fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        let files = self.nodes.iter().flat_map(|node| &node.kubeconfigs);
        let maps = self.config_maps.iter().flat_map(|(_, server)| server);
        files.map(|(_, server)| server).chain(maps)
    }
}
