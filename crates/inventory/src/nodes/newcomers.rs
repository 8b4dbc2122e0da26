//! The running master that new ones are to be like, the hosts that join, and what each is given.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use etcdha_manifest::kubeadm::component::{ComponentPod, HostVolume};
use etcdha_manifest::kubeadm::{JoiningNode, KubeletConfiguration};
use etcdha_model::systemd::Service;
use etcdha_model::{MemberSpec, NodeName};
use etcdha_steps::{Step, UpdateKubeadmConfig, WriteFile};
use serde_json::Value;

use super::{KubeletFacts, NodeFacts};

/// What the hosts that join are given. It is empty for the first master of a new cluster.
#[derive(Clone, Default)]
pub struct Newcomers {
    pub hosts: BTreeMap<NodeName, Newcomer>,
    /// The edit that records the model's flags and volumes in kubeadm's configuration.
    pub kubeadm_config: Option<UpdateKubeadmConfig>,
    /// The notes of `config upload` about flags that it leaves out, and that edit records.
    pub outdated_notes: Vec<String>,
    /// The steps that switch leader election on for the running masters.
    pub elections: Vec<Step>,
    /// Sentences for the plan about what the new masters get.
    pub differences: Vec<String>,
    /// Sentences for the plan about what they don't get, or won't keep.
    pub warnings: Vec<String>,
}

/// What one host is given.
#[derive(Clone, Default)]
pub struct Newcomer {
    /// The settings of its JoinConfiguration.
    pub join: JoiningNode,
    /// kubeadm's patch of the kubelet's configuration, by file name.
    pub kubelet_patches: Vec<(String, String)>,
    /// The drop-in with the variables of the model's kubelet.
    pub kubelet_environment: Option<WriteFile>,
    /// kubeadm's patches of the control plane's pods, by file name.
    pub pod_patches: Vec<(String, String)>,
    /// The images of those pods that kubeadm would not pull.
    pub images: Vec<String>,
    /// The shared files that it lacks.
    pub missing: Missing,
    /// The labels that it gets as a master.
    pub labels: BTreeMap<String, String>,
}

/// Patches and variables may hold credentials.
impl fmt::Debug for Newcomers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.hosts.keys()).finish()
    }
}

impl Newcomers {
    /// What a host is given. Before a cluster exists, that is only kubeadm's defaults.
    pub fn of(&self, node: &NodeFacts) -> Newcomer {
        let found = self.hosts.get(&node.member.name);
        found.cloned().unwrap_or_default()
    }

    /// Sets the shared files of a master in the outline of a new cluster.
    pub fn expect_missing(&mut self, name: &NodeName, missing: Missing) {
        self.hosts.entry(name.clone()).or_default().missing = missing;
    }
}

/// The running master. If only workers join, nothing is read but `member`, `kubelet`,
/// `shared_kubelet` and `apiservers`.
pub struct Model {
    pub member: MemberSpec,
    pub node_name: String,
    /// The Nodes of all masters that have joined, by the names of the Nodes.
    pub nodes: BTreeMap<String, Value>,
    /// Its pods, in the order of `Component::ALL`.
    pub pods: Vec<ComponentPod>,
    /// The apiserver of each master that has one. All of them will call the new kubelets.
    pub apiservers: Vec<(NodeName, ComponentPod)>,
    pub kubelet: KubeletFacts,
    /// The variables that its kubelet's unit sets.
    pub kubelet_variables: BTreeMap<String, String>,
    /// The configuration that kubeadm gives the kubelet of each new node.
    pub shared_kubelet: KubeletConfiguration,
    /// The addresses in its flags that its host has and the cluster file lacks.
    pub other_addresses: Vec<IpAddr>,
    /// Its manifests that are neither etcd's, the control plane's nor etcdha's.
    pub other_manifests: Vec<String>,
    pub files: SharedFiles,
    /// The steps that switch leader election on, wherever a running master has it off.
    pub elections: Vec<Step>,
}

impl Model {
    /// Its Node.
    pub fn node(&self) -> &Value {
        self.nodes.get(&self.node_name).unwrap_or(&Value::Null)
    }
}

/// A host that is to become a node, or a master.
pub struct NewHost<'a> {
    pub facts: &'a NodeFacts,
    /// Its addresses in the cluster file that it really has, unlike one behind address translation.
    pub addresses: Vec<IpAddr>,
    /// Its kubelet's unit, if it has not joined.
    pub service: Service,
    /// The paths in the settings for its kubelet that the model has and this host lacks.
    pub lacking_paths: BTreeSet<String>,
    /// For a new master, the pods that kubeadm would write, in the order of `Component::ALL`.
    pub rendered: Option<Vec<ComponentPod>>,
    /// What it lacks of the shared files, or why it can't be given them.
    pub missing: Result<Missing, Obstacle>,
    /// True if the model's directory for FlexVolume drivers can't be created here.
    pub moves_flex_volumes: bool,
}

impl NewHost<'_> {
    pub fn is_bare_master(&self) -> bool {
        !self.facts.has_joined() && !self.facts.member.is_worker()
    }
}

/// What a running master has, and a new one needs.
#[derive(Clone, Debug, Default)]
pub struct SharedFiles {
    /// The files by path. One with a digest must be the same on all masters; the others are only in
    /// the same volume, and are copied if they are missing.
    pub files: BTreeMap<PathBuf, Option<String>>,
    /// The keys that the master should have, and has not.
    pub lost_keys: Vec<PathBuf>,
    /// The files that the master does not have where kubeadm keeps them, by that usual path.
    pub moved: BTreeMap<PathBuf, PathBuf>,
    /// The files that only its other static pods read. Like those pods, they are not copied.
    pub of_other_pods: BTreeSet<PathBuf>,
    /// The volumes of the pods, other than kubeadm's own.
    pub volumes: Vec<HostVolume>,
    /// The sockets in those volumes at which another program on the host serves, as a KMS plugin.
    pub sockets: BTreeSet<PathBuf>,
}

/// What a new master lacks of that.
#[derive(Clone, Debug, Default)]
pub struct Missing {
    /// The master that has it, unless that is the source of all other facts.
    pub from: Option<NodeName>,
    pub files: Vec<PathBuf>,
    pub directories: Vec<PathBuf>,
}

/// What keeps a new master from getting the shared files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// It has a file with other contents at this path.
    OtherFile(PathBuf),
    /// It lacks a socket at which another program serves.
    NoSocket(PathBuf),
    /// It lacks a file that the control plane writes to.
    NoWrittenFile(PathBuf),
    /// This path would be on a read-only file system.
    ReadOnly(PathBuf),
}
