//! What `apply` and `reset` look at once, before their first change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use etcdha_manifest::kubeadm::InitConfig;
use etcdha_model::host::{Account, Finding};
use etcdha_model::{Endpoint, KubernetesVersion, MemberSpec, NodeName};
use etcdha_steps::FirstMember;

use super::Resolved;
use crate::Fact;

/// The facts about the hosts that join or leave.
#[derive(Clone, Debug, Default)]
pub struct NodeChecks {
    /// The releases of kubeadm and of the kubelet on each of them.
    pub programs: BTreeMap<NodeName, [Option<KubernetesVersion>; 2]>,
    /// The nodes whose Nodes are ready, although nothing listens at their kubelets' port.
    pub without_kubelet: Vec<NodeName>,
    /// What `node check` finds on the hosts that join.
    pub violations: Vec<Finding>,
    /// True if the packages that `apply` installs have a container runtime.
    pub gets_runtime: bool,
    /// True if they have kubectl.
    pub gets_kubectl: bool,
    /// Whether the master that serves has kubectl.
    pub has_kubectl: Fact<bool>,
    /// A virtual address at which something answers before any front end exists, and who sees that.
    pub taken_address: Option<(SocketAddr, NodeName)>,
    /// How the nodes find their servers. It is only collected if a master leaves.
    pub ways: Vec<Resolved>,
    /// The masters that hold an address of the endpoint which no other master would take over.
    pub only_holders: BTreeMap<NodeName, IpAddr>,
    /// What connections through the operator's load balancer have reached. They are only made if a
    /// master leaves.
    pub balancers: Vec<Balancer>,
    /// A node from which something answers at the address of the proxies, before any is installed.
    pub sees_proxy_address: Option<NodeName>,
    /// The settings of DaemonSets that name a master which leaves, each with its advice.
    pub pinned_daemons: Vec<String>,
    /// Why no new pod of kube-proxy can be created. That is only tried if its pods are to restart.
    pub kube_proxy_rejection: Option<String>,
    /// Hosts that save scheduled snapshots. Those that stay are only asked if one that leaves does.
    pub with_schedule: Vec<NodeName>,
    /// Some of the Nodes that take pods: one more than leave, if there are so many.
    pub open_nodes: Vec<String>,
    /// A host that is to be reset, and a master whose Kubernetes CA is another one than its own.
    pub foreign: Option<(NodeName, NodeName)>,
}

/// A server of the nodes that is neither a master's own address nor etcdha's front end.
#[derive(Clone, Debug)]
pub struct Balancer {
    pub server: Endpoint,
    /// The masters whose certificates were presented there.
    pub reached: BTreeSet<NodeName>,
    /// True if a master that leaves has its address, which may move to another master afterwards.
    pub is_on_leaving_master: bool,
}

/// The host of an external member in a cluster that is to be created.
#[derive(Clone, Debug)]
pub struct EtcdHost {
    pub member: MemberSpec,
    /// True if its data directory is not empty.
    pub has_data: bool,
    /// True if what is there is the data of a member.
    pub has_member: bool,
    pub unit: Option<Vec<u8>>,
    pub environment: Option<Vec<u8>>,
    pub account: Option<Account>,
    pub has_binary: bool,
    pub has_systemd: bool,
    /// The steps that supply what it lacks. The other fields count on them.
    pub preparations: Vec<etcdha_steps::Action>,
}

/// The hosts on which a cluster is to be created.
#[derive(Clone, Debug, Default)]
pub struct BareHosts {
    /// The hosts of an external etcd.
    pub external: Vec<EtcdHost>,
    /// The masters that have files in the data directory of a stacked etcd.
    pub with_data: Vec<NodeName>,
    /// The absent nodes that are still part of a cluster.
    pub still_joined: Vec<NodeName>,
    /// True if `pki.ca` names the place that `apply` chooses, on the first member's host.
    pub has_default_ca: bool,
    /// How many keys an external etcd has below the apiservers' prefix. It is absent if no member has
    /// data.
    pub keys_in_etcd: Fact<u64>,
    /// The step that gives the members of an etcd without Kubernetes their first revocation list.
    pub first_list: Option<etcdha_steps::Step>,
}

/// What the first master of a new cluster is created with.
#[derive(Clone)]
pub struct NewCluster {
    pub config: InitConfig,
    /// Only a stacked etcd has one.
    pub first_member: Option<FirstMember>,
    /// True if an earlier `kubeadm init` has not ended.
    pub is_resumed: bool,
    /// The masters that start together with the first one. Any others join later.
    pub others: Vec<StartingMaster>,
}

/// A master that starts together with the first one.
#[derive(Clone, Debug)]
pub struct StartingMaster {
    pub name: NodeName,
    pub config: InitConfig,
    /// Its member, if etcd is stacked.
    pub member: Option<FirstMember>,
}

impl NewCluster {
    /// The names of the masters that start together with the first one.
    pub fn other_names(&self) -> Vec<NodeName> {
        self.others.iter().map(|it| it.name.clone()).collect()
    }
}

/// The configuration may hold a token.
impl fmt::Debug for NewCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewCluster").finish_non_exhaustive()
    }
}
