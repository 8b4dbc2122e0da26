//! The request that points apiservers at other etcd servers.

use std::path::PathBuf;

use crate::{ClientUrl, NodeName, Topology};

/// The parameters of `etcd repoint`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepointRequest {
    /// The nodes whose apiservers to repoint, in order.
    pub names: Vec<NodeName>,
    pub selection: ServerSelection,
    /// The TLS files that they should use. Missing ones are looked up.
    pub files: EtcdTlsFiles,
    /// Members that earlier steps of the same plan add and promote before the first apiserver is
    /// repointed. They can't be probed yet.
    pub joining: Vec<NodeName>,
    /// A node whose manifest must also get its address from the cluster file, for kubeadm to read.
    pub moved: Option<NodeName>,
    /// True if the operator accepts another cluster that holds the same data.
    pub migrate: bool,
}

impl Default for RepointRequest {
    fn default() -> Self {
        Self::new(ServerSelection::LocalFirst)
    }
}

impl RepointRequest {
    /// Returns a request that names no node yet.
    pub fn new(selection: ServerSelection) -> Self {
        Self {
            names: Vec::new(),
            selection,
            files: EtcdTlsFiles::default(),
            joining: Vec::new(),
            moved: None,
            migrate: false,
        }
    }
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
            Self::Previous => "etcd repoint --servers previous",
            _ => "etcd repoint",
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
