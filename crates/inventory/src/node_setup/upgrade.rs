//! What an upgrade of Kubernetes depends on.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use etcdha_model::systemd::ServiceFile;
use etcdha_model::{KubernetesVersion, NodeName};
use etcdha_steps::PackageManager;

use super::ComponentFacts;

/// The nodes whose turn is still to come.
#[derive(Clone, Debug, Default)]
pub struct UpgradeFacts {
    pub hosts: BTreeMap<NodeName, UpgradeHost>,
    /// The images of the new release, once a master has the kubeadm that knows them.
    pub images: Option<Vec<String>>,
    /// Some of the Nodes that take pods: more than a batch has, if there are so many.
    pub open_nodes: Vec<String>,
    /// True if the cluster has kubeadm's Deployment of CoreDNS.
    pub has_coredns: bool,
}

#[derive(Clone, Debug, Default)]
pub struct UpgradeHost {
    /// Those of kubeadm, the kubelet and kubectl that it has, by name.
    pub programs: BTreeMap<&'static str, InstalledProgram>,
    /// The files of its package manager that name a repository of Kubernetes.
    pub repositories: Vec<ServiceFile>,
    /// The control plane of a master, if that is behind.
    pub components: Vec<UpgradedComponent>,
}

#[derive(Clone, Debug)]
pub struct InstalledProgram {
    pub path: PathBuf,
    pub release: Option<KubernetesVersion>,
    pub owner: ProgramOwner,
    /// The release, the SHA-256 and the permission bits of a successor that an earlier run has put
    /// beside it.
    pub staged: Option<(Option<KubernetesVersion>, (String, u32))>,
}

/// What has installed a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProgramOwner {
    /// It is in a package of its own name.
    Package(PackageManager),
    /// It is in a package of another name, as some distributions have them.
    OtherPackage,
    Nobody,
}

#[derive(Clone)]
pub struct UpgradedComponent {
    pub facts: ComponentFacts,
    /// The IDs of its processes.
    pub processes: Vec<u32>,
    /// The manifests that kubeadm writes for the present release and for the new one. Until the host
    /// has the new kubeadm, the second is a copy of the first.
    pub rendered: [Vec<u8>; 2],
}

/// A manifest may hold credentials.
impl fmt::Debug for UpgradedComponent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.facts.fmt(f)
    }
}

/// What an upgrade may disturb.
#[derive(Clone, Debug, Default)]
pub struct Workloads {
    /// The disruption budgets that allow no eviction.
    pub exhausted_budgets: Vec<String>,
    /// The pods without a controller, each with its Node.
    pub bare_pods: Vec<(String, String)>,
    /// The APIs in use that the new release no longer has.
    pub removed_apis: Vec<String>,
}
