//! The facts that `member add` decides on.

use std::path::Path;

use etcdha_clients::etcd::{ClusterError, ClusterView, Consistency};
use etcdha_host::node::{Account, DataDirState};
use etcdha_inventory::MemberConfig;
use etcdha_model::{ClusterId, ClusterSpec, EtcdVersion, NodeName};
use etcdha_pki::{CertificateKind, TemplateSet};
use etcdha_plan::{RetireMember, Supervisor, WriteFile};
use etcdha_planner::rolling::Surroundings;

use super::inherit::{Inherited, SeparateLog};
use super::links::Links;
use crate::certs::on_host::PairState;
use crate::certs::peer_ca::PeerCa;

/// The input of the `member add` planner.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The running cluster.
    pub view: ClusterView,
    /// Whether its members hold the same data.
    pub consistency: Result<Consistency, ConsistencyError>,
    /// Declared members that are not in the member list and hold another cluster's data, with that
    /// cluster's ID.
    pub foreign_members: Vec<(NodeName, ClusterId)>,
    /// The cluster's lowest server release.
    pub version: Option<EtcdVersion>,
    /// Seconds by which the clock of each member and new host is ahead of ours, where it could be
    /// read. The resolution is one second.
    pub clocks: Vec<(String, i64)>,
    /// The subject of the CA that signs, or why none can.
    pub ca: Result<String, String>,
    /// The node whose copy of the CA signs, if the configured one is unavailable.
    pub ca_fallback_node: Option<NodeName>,
    pub peer_ca: Option<PeerCa>,
    /// The certificate templates.
    pub templates: TemplateSet,
    /// The configurations of the running members.
    pub configs: Vec<MemberConfig>,
    /// What depends on the members. It is only collected if one of them may have to restart.
    pub(crate) surroundings: Option<Surroundings>,
    /// The hosts that join.
    pub targets: Vec<ObservedTarget>,
    /// The connections between them and the members.
    pub links: Links,
}

/// Why the members are not known to hold the same data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsistencyError {
    /// Their data differs.
    Differ(String),
    /// They could not be compared, which says nothing about the data.
    NotCompared(String),
}

impl From<ClusterError> for ConsistencyError {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Inconsistent { .. } => Self::Differ(error.to_string()),
            _ => Self::NotCompared(error.to_string()),
        }
    }
}

/// A host that is to join.
#[derive(Clone, Debug)]
pub struct ObservedTarget {
    pub name: NodeName,
    /// What its data directory holds.
    pub data_dir: DataDirState,
    /// The existing manifest or unit at the path of ours.
    pub manifest: Option<String>,
    /// Facts for a member under systemd; `None` for a static pod.
    pub service: Option<ObservedService>,
    /// True if it is to run a static pod, and systemd says that no kubelet runs.
    pub is_kubelet_down: bool,
    /// The highest attempt number among this member's manifests that earlier runs removed, or 0 if
    /// there are none.
    pub earlier_attempts: u32,
    /// Other files in the manifest directory that hold an etcd pod.
    pub other_etcd_manifests: Vec<String>,
    /// The state of the ports that the member will use.
    pub ports: Vec<(u16, PortState)>,
    /// Free bytes where the data directory will be.
    pub free_bytes: u64,
    /// The certificates found, by kind.
    pub certificates: Vec<(CertificateKind, PairState)>,
    /// The subjects that its certificates keep if they are reissued.
    pub subjects: Vec<(CertificateKind, etcdha_pki::Name)>,
    /// The CA's certificate on the host.
    pub ca_file: CaFileState,
    /// The step that gives it the CA for peers, if there is one and it lacks that.
    pub peer_ca_file: Option<WriteFile>,
}

impl ObservedTarget {
    /// Another installer's service, if the member gets one.
    pub(super) fn inherited(&self) -> Option<&Inherited> {
        self.service.as_ref()?.inherited.as_ref()
    }

    pub(super) fn separate_log(&self) -> Option<&SeparateLog> {
        self.inherited()?.separate_log.as_ref()
    }

    /// Where the member will keep its data.
    pub(super) fn data_path<'a>(&'a self, spec: &'a ClusterSpec) -> &'a Path {
        self.inherited()
            .map_or(&spec.etcd.data_dir, |it| &it.data_dir)
    }

    /// Changes the facts to those after a step that stops its etcd and sets its files aside.
    pub(super) fn expect_retired(&mut self, retire: &RetireMember, data_dir: &Path) {
        if retire.data_dir == data_dir {
            let mut left = match &self.data_dir {
                DataDirState::Occupied(names) => names.clone(),
                DataDirState::Empty | DataDirState::Member { .. } => Vec::new(),
            };
            left.retain(|name| name != "member");
            self.data_dir = if left.is_empty() {
                DataDirState::Empty
            } else {
                DataDirState::Occupied(left)
            };
        }
        if let Some(inherited) = self.service.as_mut().and_then(|it| it.inherited.as_mut()) {
            inherited.runs_other = false;
            if let Some(log) = inherited
                .separate_log
                .as_mut()
                .filter(|_| retire.wal_dir.is_some())
            {
                log.owner = None;
            }
        }
        if let Supervisor::Manifest { path, .. } = &retire.starter {
            self.manifest.take_if(|_| {
                self.service.is_none() && *path == crate::node::files::etcd_manifest()
            });
            self.other_etcd_manifests
                .retain(|other| Path::new(other) != path);
        }
        for (_, state) in self
            .ports
            .iter_mut()
            .filter(|(_, it)| *it == PortState::InUse)
        {
            *state = PortState::Free;
        }
    }
}

/// Facts about the host of a member under systemd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedService {
    /// The existing environment file at the path of ours.
    pub environment: Option<String>,
    /// Whether etcd is installed.
    pub binary_exists: bool,
    /// Whether etcdha starts and stops the service itself.
    pub is_managed: bool,
    /// The account that runs it.
    pub account: Option<Account>,
    /// Another installer's service, which takes the place of ours.
    pub inherited: Option<Inherited>,
}

/// The result of a TCP connection attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortState {
    /// Refused: the host is up, and nothing listens.
    Free,
    /// Something accepts connections.
    InUse,
    /// The connection was neither accepted nor refused.
    Unreachable(String),
}

/// The CA's certificate on a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CaFileState {
    /// There is none.
    Missing,
    /// It holds the CA that the cluster trusts.
    Trusted,
    /// It holds a different CA, or no certificate.
    Foreign,
}
