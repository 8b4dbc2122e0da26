//! `apiserver repoint` and `apiserver rollback`: replaces the manifest of one apiserver at a time,
//! and verifies that it works before moving on to the next.
//!
//! `observe.rs` and `etcd.rs` collect facts, `desired.rs` renders the new manifest, `preflight.rs`
//! has the refusals, and `plan.rs` orders the steps.

mod desired;
mod etcd;
mod history;
mod observe;
mod observed;
mod plan;
mod preflight;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_model::{ClientUrl, NodeName, Topology};
use etcdha_plan::Plan;

use super::nodes::apiservers_where;
use crate::{Cluster, ObserveError, apply};
#[cfg(test)]
pub(crate) use history::LastRepoint;
pub(crate) use history::unverified_first;
pub use observe::{bootstrap_warnings, observe};
pub use observed::Observed;
pub(crate) use observed::Serving;
#[cfg(test)]
pub(crate) use observed::{DesiredManifest, EtcdProbe, Migration, ObservedNode};
pub use plan::plan;
#[cfg(test)]
pub(crate) use preflight::REFUSALS;

/// Plans for the apiservers that use only some of the declared members. One that uses anything else,
/// such as a proxy or a member that is leaving, is left alone.
pub(crate) async fn plan_incomplete(
    request: &RepointRequest,
    access: &ClusterAccess,
    joining: &[NodeName],
) -> Result<Plan, ObserveError> {
    let spec = &request.spec;
    let members = spec.staying_members();
    let all: Vec<_> = members.map(|it| spec.client_url(it)).collect();
    let names = apiservers_where(spec, |used| {
        used.iter().all(|it| all.contains(it)) && all.iter().any(|it| !used.contains(it))
    })?;
    let request = RepointRequest {
        names: unverified_first(spec, &request.receipts, &[apply::COMMAND], names),
        joining: joining.to_vec(),
        ..request.clone()
    };
    if request.names.is_empty() {
        return Ok(Plan::default());
    }
    Ok(plan(&request, &observe(&request, access).await?)?)
}

/// The operator's options.
#[derive(Clone, Debug)]
pub struct RepointRequest {
    /// The cluster file.
    pub spec: Cluster,
    /// The nodes whose apiservers to repoint, in order.
    pub names: Vec<NodeName>,
    /// Which etcd servers they should use.
    pub selection: ServerSelection,
    /// The TLS files they should use; missing ones are looked up.
    pub files: EtcdTlsFiles,
    /// Members that earlier steps of the same plan add and promote before the first apiserver is
    /// repointed. They can't be probed yet.
    pub joining: Vec<NodeName>,
    /// A node whose manifest must also get its address from the cluster file, for kubeadm to read.
    pub moved: Option<NodeName>,
    /// Accept another cluster that holds the same data.
    pub migrate: bool,
    /// Longest wait for an apiserver, in seconds.
    pub wait_seconds: u64,
    /// The operator's kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// Where receipts of earlier runs are.
    pub receipts: PathBuf,
    /// Where earlier runs kept copies of manifests, on each node.
    pub backup_dir: PathBuf,
}

/// Which etcd servers an apiserver should use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerSelection {
    /// Every remaining voting member, the node's own first. The order implies no preference.
    LocalFirst,
    /// Every remaining voting member, in the file's order.
    All,
    /// Only the node's own member.
    Local,
    /// These servers.
    Urls(Vec<ClientUrl>),
    /// What it used before it was last repointed.
    Previous,
}

impl ServerSelection {
    /// The default for a topology: the node's own member first, if it has one.
    pub fn of(topology: Topology) -> Self {
        match topology {
            Topology::Stacked => Self::LocalFirst,
            Topology::External => Self::All,
        }
    }

    /// The command that this selection belongs to.
    pub fn command(&self) -> &'static str {
        match self {
            Self::Previous => "apiserver rollback",
            _ => "apiserver repoint",
        }
    }

    /// True if the servers come from the running cluster's member list.
    pub fn needs_members(&self) -> bool {
        matches!(self, Self::LocalFirst | Self::All | Self::Local)
    }
}

/// Host paths of the apiserver's etcd TLS files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdTlsFiles {
    /// The CA that etcd's servers are verified with.
    pub ca_file: Option<PathBuf>,
    /// The client certificate.
    pub cert_file: Option<PathBuf>,
    pub key_file: Option<PathBuf>,
}
