//! What was observed of the control plane and its clients.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use etcdha_model::kubernetes::{ClusterDns, ComponentHealth, ListedNode, ProbeResult, ProxySync};
use etcdha_model::{Endpoint, Host, KubernetesVersion, NodeName};
use serde::{Deserialize, Serialize};

use crate::trials::Trials;

/// A component that works on one master at a time.
#[derive(Clone, Copy, Debug)]
pub struct Component {
    /// The name of its program and of its manifest.
    pub name: &'static str,
    /// The default port of its health checks.
    pub port: u16,
}

pub const ELECTED: [Component; 2] = [
    Component {
        name: "kube-controller-manager",
        port: 10257,
    },
    Component {
        name: "kube-scheduler",
        port: 10259,
    },
];

/// The kubeconfig that a node has once it has joined.
pub const KUBELET_CONF: &str = "kubelet.conf";

/// The observed control plane.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ControlPlaneFacts {
    /// The nodes that have an apiserver.
    pub masters: Vec<Master>,
    /// The masters and workers that could be read. Empty with a single master.
    pub nodes: Vec<NodeFacts>,
    /// The ConfigMaps that exist, each with the server that it names.
    pub config_maps: Vec<(ConfigMap, Option<Endpoint>)>,
    /// Workers of the cluster file whose Nodes are not ready.
    pub unready_workers: Vec<NodeName>,
    /// Workers of the cluster file that have joined the cluster, and have no Node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers_without_node: Vec<NodeName>,
    /// The masters whose Nodes lack the label of a control plane.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unlabelled_masters: Vec<NodeName>,
    /// The nodes of the cluster file that have a Node. It is `None` if the API did not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registered: Option<Vec<NodeName>>,
    /// The nodes of the cluster file whose Nodes somebody has cordoned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cordoned: Vec<NodeName>,
    /// The master that alone has the address of an endpoint which is not etcdha's front end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_holder: Option<(NodeName, IpAddr)>,
    /// The names of all Nodes, by the release of their kubelets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub kubelet_releases: BTreeMap<KubernetesVersion, Vec<String>>,
    /// The Nodes that the cluster file does not name.
    pub undeclared_nodes: Vec<ListedNode>,
    /// The nodes on which a proxy that `apply` has installed does not run, each with these units.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped_proxies: Vec<(NodeName, Vec<String>)>,
    /// The absent masters that have no Node any more, and whose apiserver or etcd still answers with
    /// a certificate of this cluster's CA.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub returned_masters: Vec<NodeName>,
    /// What the probes through the API have shown; `None` if it could not be read.
    pub behaviour: Option<Behaviour>,
    /// They are made only for an examination, and only while an apiserver is ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trials: Option<Trials>,
    /// The error, if the API has refused the credentials with which it was to be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// The apiservers that somebody has drained in a front end, each with that front end's node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drained: Vec<(String, NodeName)>,
    /// What could not be read, one line each.
    pub unchecked: Vec<String>,
}

/// The results of the probes. A field is `None` if `unanswered` says why.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Behaviour {
    /// A sentence for each setting of a running DaemonSet that names a master.
    pub pinned_daemons: Vec<String>,
    /// The member of the cluster file that each Node is, by the Node's name.
    pub members: BTreeMap<String, NodeName>,
    /// The addresses that several ready Nodes have, each with their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shared_addresses: BTreeMap<IpAddr, Vec<String>>,
    /// One entry for each ready apiserver.
    pub apiservers: Vec<ApiserverProbes>,
    /// The addresses behind the Service `kubernetes`.
    pub service: Option<Vec<IpAddr>>,
    /// The kube-proxies of the nodes that can be reached.
    pub kube_proxies: Vec<(NodeName, ProxySync)>,
    /// The number of Nodes that should have a pod of kube-proxy, and have none.
    pub missing_proxies: usize,
    pub dns: Option<ClusterDns>,
    /// The Nodes that take ordinary pods; at least two of them, if there are several.
    pub pod_nodes: Option<Vec<String>>,
    /// The requests that have failed, one line each.
    pub unanswered: Vec<String>,
}

/// What one apiserver was asked to do.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ApiserverProbes {
    pub master: NodeName,
    pub secrets: ProbeResult,
    /// Whether it reaches each kubelet that was tried, by the name of its Node.
    pub kubelets: Vec<(String, ProbeResult)>,
}

/// A node with an apiserver.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Master {
    pub name: NodeName,
    /// Where its own apiserver serves.
    pub server: SocketAddr,
    /// All addresses that are known to be its own.
    pub addresses: Vec<IpAddr>,
    pub is_ready: bool,
    /// The etcd servers of its apiserver, members by name; `None` if they are unknown.
    pub etcd_servers: Option<Vec<String>>,
    /// `None` if its apiserver does not answer.
    pub certificate: Option<ServingCertificate>,
}

/// The certificate that an apiserver presents.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServingCertificate {
    pub days_left: i64,
    /// The names and addresses that clients use and that it does not cover.
    pub lacks: Vec<Host>,
}

/// How one node reaches the apiservers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeFacts {
    pub name: NodeName,
    /// Its kubeconfigs in `/etc/kubernetes`, each with its server.
    pub kubeconfigs: Vec<(String, Endpoint)>,
    /// What the servers' names resolve to there. Empty if the host can't be asked.
    pub addresses: BTreeMap<String, Vec<IpAddr>>,
    /// The virtual addresses in its front end's file.
    pub frontend: BTreeMap<SocketAddr, Balancing>,
    /// Those of [`ELECTED`] that it has, by name.
    pub components: BTreeMap<String, ComponentHealth>,
    /// The masters to whose ready apiservers it can't connect, each with the reason. `None` if the
    /// host can't be asked.
    pub unreached: Option<BTreeMap<NodeName, String>>,
}

/// The state of a virtual address on one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Balancing {
    /// The controller knows these servers as ready.
    Over(Vec<IpAddr>),
    /// Why a dead server would keep getting connections, or a ready one gets none.
    Broken(String),
    /// The host can't be asked.
    Unknown,
}

/// A ConfigMap of kubeadm that names the control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ConfigMap {
    /// New masters get their certificates and kubeconfigs from it.
    KubeadmConfig,
    /// `kubeadm join` finds the cluster in it.
    ClusterInfo,
    /// kube-proxy can't use the Service `kubernetes`, which it implements itself.
    KubeProxy,
}

impl ConfigMap {
    pub const ALL: [Self; 3] = [Self::KubeadmConfig, Self::ClusterInfo, Self::KubeProxy];

    /// Its namespace, its name, and the key under which the server is.
    pub fn location(self) -> [&'static str; 3] {
        match self {
            Self::KubeadmConfig => ["kube-system", "kubeadm-config", "ClusterConfiguration"],
            Self::ClusterInfo => ["kube-public", "cluster-info", "kubeconfig"],
            Self::KubeProxy => ["kube-system", "kube-proxy", "kubeconfig.conf"],
        }
    }

    pub fn name(self) -> &'static str {
        self.location()[1]
    }
}

impl ControlPlaneFacts {
    /// The servers that the running kube-proxies use, each with its node.
    pub fn proxy_servers(&self) -> impl Iterator<Item = (&NodeName, &Endpoint)> {
        let proxies = self.behaviour.iter().flat_map(|found| &found.kube_proxies);
        proxies.filter_map(|(node, sync)| match sync {
            ProxySync::Synced(Some(server)) => Some((node, server)),
            _ => None,
        })
    }

    /// Every server that a kubeconfig or a ConfigMap names, or that a kube-proxy uses.
    pub fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        let files = self.nodes.iter().flat_map(|node| &node.kubeconfigs);
        let maps = self.config_maps.iter().flat_map(|(_, server)| server);
        let proxies = self.proxy_servers().map(|(_, server)| server);
        files.map(|(_, server)| server).chain(maps).chain(proxies)
    }
}
