//! Runs `kubeadm init`, or some of its phases, on a host.
//!
//! Invariant: the configuration may hold the user's tokens, so it is in no plan or receipt.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::request::WorkflowRequest;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{Reversibility, Transient};

/// A call of `kubeadm init`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeadmInit {
    /// What it does.
    pub part: InitPart,
    /// Preflight checks whose errors are only warnings.
    pub ignored_checks: Vec<String>,
    /// kubeadm's `certificatesDir`.
    #[serde(default)]
    pub certificates_dir: PathBuf,
    /// The files that it needs.
    #[serde(skip)]
    pub files: Transient<InitFiles>,
}

/// The files of a [`KubeadmInit`].
pub struct InitFiles {
    /// kubeadm's configuration.
    pub config: String,
    /// The host's member of a stacked etcd.
    pub etcd: Option<FirstMember>,
    /// The files to put into [`crate::KubeadmJoin::PATCHES`], by name. They may hold credentials.
    pub patches: Vec<(String, String)>,
    /// Set if several masters create the cluster together.
    pub joint: Option<JointStart>,
}

/// What a master needs to create a cluster together with others.
#[derive(Clone)]
pub struct JointStart {
    /// The text of [`KubeadmInit::UNFINISHED`], which names all of them.
    pub marker: String,
    /// The configuration for the phases that need an apiserver. The first one then has the others.
    pub api_config: String,
}

/// A member that starts from a prepared log. So its manifest can forbid bootstrapping a cluster
/// from the beginning, and needs no restart for that later.
#[derive(Clone, Debug)]
pub struct FirstMember {
    pub manifest: String,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// The first segment of its WAL, or `None` if its data has been restored.
    pub segment: Option<Vec<u8>>,
}

impl fmt::Debug for InitFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InitFiles").finish_non_exhaustive()
    }
}

/// What a call of `kubeadm init` does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InitPart {
    /// Checks that the host can run a control plane, and pulls the images.
    Preflight,
    /// Creates Kubernetes' CA, unless the host has one.
    Ca,
    /// Creates the keys that all masters share, before several of them start together.
    Keys,
    /// Creates the cluster.
    Cluster,
    /// Starts another master together with the first.
    OtherMaster,
    /// Records on the first master that all of them have started.
    Finish,
    /// Starts the first master of a cluster whose etcd has its objects already.
    Restored,
}

impl fmt::Display for KubeadmInit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.part {
            InitPart::Preflight => "kubeadm: check the host and pull the images",
            InitPart::Ca => "kubeadm: make the cluster's CA",
            InitPart::Keys => "kubeadm: make the keys that all masters share",
            InitPart::Cluster => "kubeadm: create the cluster",
            InitPart::OtherMaster => "kubeadm: start its control plane",
            InitPart::Finish => "record that all masters have started",
            InitPart::Restored => "kubeadm: start a control plane on the restored data",
        })
    }
}

impl Description for KubeadmInit {
    fn reversibility(&self) -> Reversibility {
        match self.part {
            InitPart::Preflight => Reversibility::NotNeeded,
            InitPart::Ca => Reversibility::Leaves("the new CA is kept"),
            InitPart::Keys => Reversibility::Leaves("the new keys are kept"),
            InitPart::Cluster | InitPart::OtherMaster | InitPart::Finish => {
                Reversibility::Irreversible(WorkflowRequest::Reset.to_string())
            }
            InitPart::Restored => Reversibility::Irreversible("the nodes begin to use it".into()),
        }
    }
}

impl KubeadmInit {
    /// Marks a host on which [`InitPart::Cluster`] has begun and not ended, and may be repeated. If
    /// masters start together, the first one keeps it until all have. `kubeadm reset` deletes it.
    pub const UNFINISHED: &str = "/etc/kubernetes/pki/.etcdha-init";
}
