//! What has to follow a command's own work, such as its backup jobs after a change of the members.
//!
//! The planner derives it from the steps. A receipt keeps it, because the run that continues a killed
//! one has only the remaining steps, and may be killed too.

use std::collections::BTreeSet;

use etcdha_model::request::{RepointRequest, WorkflowRequest};
use etcdha_model::{MemberSpec, NodeName};
use serde::{Deserialize, Serialize};

/// Something that has to follow a command's work. They are brought in step in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Dependent {
    /// The entries of the hosts that have left or joined.
    ClusterFile,
    /// The cluster's record of the entries with `state: absent` that have taken effect.
    Removals,
    /// The releases in kubeadm's ConfigMap and of kube-proxy, which restored data takes back.
    Releases,
    KubeadmConfig,
    /// The members that kubeadm's configuration gives the apiservers.
    EtcdServers,
    /// The masters in the nodes' front ends and in the proxies.
    FrontEnds,
    /// The ConfigMaps that name the endpoint, and the masters that are published in one of them.
    Endpoint,
    /// The pods of kube-proxy, which read the CA only when they start.
    KubeProxy,
    /// The backup jobs, with the cluster file that they carry.
    BackupJobs,
}

impl Dependent {
    /// Its name in messages.
    pub fn noun(self) -> &'static str {
        match self {
            Self::ClusterFile => "the cluster file",
            Self::Removals => "the record of removed nodes",
            Self::EtcdServers => "the members that kubeadm gives the apiservers",
            Self::FrontEnds => "the front ends",
            Self::Releases => "the releases that Kubernetes has recorded",
            Self::KubeadmConfig => "kubeadm's configuration",
            Self::Endpoint => "the ConfigMaps that name the endpoint",
            Self::KubeProxy => "the pods of kube-proxy",
            Self::BackupJobs => "the backup jobs",
        }
    }

    /// Returns the warning for a part that could not be brought in step.
    pub fn warning(self, why: &str) -> String {
        let advice = match self {
            Self::ClusterFile => {
                "In that file, only the hosts that have left should have state: absent.".to_owned()
            }
            Self::EtcdServers => format!(
                "After the next kubeadm upgrade, run: {}",
                RepointRequest::default()
            ),
            Self::Releases => {
                "Compare kubernetesVersion in the ConfigMap kubeadm-config, and the image of \
                 kube-proxy, with what the masters run."
                    .to_owned()
            }
            Self::KubeProxy => {
                "Then run: kubectl -n kube-system rollout restart daemonset kube-proxy".to_owned()
            }
            Self::KubeadmConfig => format!("Then run: {}", WorkflowRequest::UploadConfig),
            Self::Removals | Self::FrontEnds | Self::Endpoint | Self::BackupJobs => {
                format!("Then run: {}", WorkflowRequest::Apply)
            }
        };
        format!("{} could not be updated: {why}\n{advice}", self.noun())
    }
}

/// What has to follow the plans of one command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ending {
    pub dependents: BTreeSet<Dependent>,
    /// The hosts that have become members, and get the backup jobs that the others have.
    pub joined: BTreeSet<NodeName>,
    /// The names of the members that were removed.
    pub removed: BTreeSet<NodeName>,
    /// The nodes that were reset.
    pub reset: BTreeSet<NodeName>,
}

impl Ending {
    /// Returns true if nothing has to follow.
    pub fn is_empty(&self) -> bool {
        self.dependents.is_empty()
    }

    /// Returns true if the host of this entry has left in this run.
    pub fn has_left(&self, entry: &MemberSpec) -> bool {
        entry.is_absent() && self.may_have_left(&entry.name)
    }

    /// Returns true if the command has removed a member or a node of this name.
    pub fn may_have_left(&self, name: &NodeName) -> bool {
        self.removed.contains(name) || self.reset.contains(name)
    }

    /// Returns the sentence for the plan, whose steps can't be known before the work is done.
    pub fn announcement(&self) -> String {
        let nouns = Vec::from_iter(self.dependents.iter().map(|it| it.noun()));
        format!(
            "Afterwards, etcdha checks and updates {}.",
            nouns.join(", ")
        )
    }
}
