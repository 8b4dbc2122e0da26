//! What a node has of the front end.

use std::collections::BTreeMap;
use std::path::PathBuf;

use etcdha_model::{Drains, Endpoint, Frontend, NodeName};

use super::{FoundFile, HostProgram};

/// A node and what is there.
#[derive(Clone, Debug)]
pub struct FrontEndHost {
    pub name: NodeName,
    /// Its root directory as messages show it; `None` if nothing is mounted there.
    pub root: Option<PathBuf>,
    /// Files of any kind of front end, `/etc/hosts`, and cloud-init's template of that.
    pub files: BTreeMap<PathBuf, FoundFile>,
    /// The apiservers' CA as this node has it.
    pub ca: Option<String>,
    /// True if it has a client certificate and key for probes.
    pub has_client: bool,
    /// Whether the kernel modules include IPVS; `None` if no modules are installed.
    pub has_ip_vs: Option<bool>,
    /// True if it has a kube-apiserver manifest.
    pub serves: bool,
    /// True if another node's apiserver accepts its connections. Tried only from the first master,
    /// and only if no apiserver was found on the hosts.
    pub reaches_apiserver: bool,
    /// The server in its kubelet's kubeconfig, if that can be read.
    pub kubelet_server: Option<Endpoint>,
    /// True if its kubelet has joined a cluster.
    pub has_joined: bool,
    /// True if our directory exists but has no files left, which means that a removal was killed.
    pub has_empty_dir: bool,
    /// True if the state directory exists.
    pub has_state: bool,
    /// The state of the unit, if etcdha can control systemd there.
    pub unit: Option<UnitFacts>,
    /// The program of its unit, if it is to have one.
    pub program: Option<(PathBuf, HostProgram)>,
    /// True if its processes can be seen, which is not certain through a mount.
    pub shows_processes: bool,
    /// The kernel state, if the node is this host.
    pub kernel: Option<KernelFacts>,
}

/// The state of the unit on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnitFacts {
    /// True if it is running and enabled.
    pub is_on: bool,
}

/// The state of this host's kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KernelFacts {
    /// How many operations are needed to set up the declared front end or, for a removal, to remove
    /// it.
    pub missing: usize,
    /// True if a controller is running.
    pub has_controller: bool,
    /// The services in the kernel that are to be removed.
    pub to_remove: Frontend,
    /// Servers that were drained by hand here.
    pub drains: Drains,
}

/// The front ends of all nodes, for `apply`.
#[derive(Clone, Debug, Default)]
pub struct FrontEnds {
    pub hosts: Vec<FrontEndHost>,
    /// The apiservers' CA as the serving master has it. It is empty until a new cluster has one.
    pub ca: String,
}
