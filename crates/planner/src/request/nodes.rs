//! What `apply` needs beside the cluster file, to join nodes and to apply add-ons.

use std::collections::BTreeMap;
use std::path::PathBuf;

use etcdha_formats::packages::Index;
use etcdha_manifest::kubeadm::UserConfig;
use etcdha_model::NodeName;
use etcdha_steps::WriteFile;

#[derive(Clone, Debug, Default)]
pub struct NodesRequest {
    pub inputs: Inputs,
    /// The preflight checks of kubeadm whose errors are only warnings.
    pub ignored_checks: Vec<String>,
    /// The edit that puts defaults into the cluster file.
    pub declaration: Option<WriteFile>,
    /// The programs and images that the operator has brought.
    pub packages: Option<Index>,
    /// True at the end of a rebuild by `restore`.
    pub is_restoring: bool,
    /// True if the operator has allowed the API to pause while the control plane restarts.
    pub allows_pause: bool,
    /// True if the operator reads the plan before anything is applied.
    pub is_reviewed: bool,
    /// True if restarts are only reported.
    pub no_restart: bool,
    /// In a repair, the only nodes that are changed.
    pub repaired: Option<Vec<NodeName>>,
}

impl crate::Planning<NodesRequest> {
    /// Returns the options for a phase in which members or apiservers take turns.
    pub(crate) fn options(&self) -> crate::Options {
        crate::Options {
            allow_quorum_risk: self.allows_pause,
            is_reviewed: self.is_reviewed,
            wait_seconds: self.wait_seconds,
            ..crate::Options::default()
        }
    }
}

/// The files on the operator's machine that the cluster file names.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    pub kubeadm: UserConfig,
    pub addons: Vec<Addon>,
    /// The SHA-256 of each file for a component, or why it can't be read. A restore needs none of them.
    pub component_files: BTreeMap<PathBuf, Result<String, String>>,
}

#[derive(Clone, Debug)]
pub struct Addon {
    /// Its file name, as a ConfigMap's key.
    pub name: String,
    pub path: PathBuf,
    pub sha256: String,
}
