//! The snapshot of a rebuild, and the hosts that it goes onto.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use etcdha_formats::snapshot::saved_files::SavedHost;
use etcdha_manifest::kubeadm::component::ComponentPod;
use etcdha_model::host::Account;
pub use etcdha_model::host::TcpProbeResult;
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{ClusterId, EtcdUrl, FileText, NodeName};
use etcdha_steps::{ApiClient, InitFiles, Step, Transient};
use serde_json::Value;

use crate::nodes::EtcdHost;
use crate::restoring::{MemberTarget, ObservedSnapshot};

#[derive(Clone, Debug)]
pub struct Rebuilding {
    pub snapshot: ObservedSnapshot,
    /// The hosts of an external etcd, as they will be once they have etcd and its user.
    pub external: Vec<EtcdHost>,
    /// The steps that give them both.
    pub supplies: Vec<Step>,
    /// The members that get the snapshot.
    pub members: BTreeMap<NodeName, MemberDirectories>,
    /// The directory in which each member's host keeps what earlier runs have left.
    pub backup_dirs: BTreeMap<NodeName, PathBuf>,
    /// It is only known if an external etcd is to keep its data.
    pub kept_data: Option<KeptData>,
    /// The masters, if only an external etcd is lost.
    pub kept_masters: BTreeMap<NodeName, KeptMaster>,
    /// The manifests on the first master that are neither kubeadm's nor etcdha's.
    pub foreign_manifests: Vec<String>,
    /// It is `None` unless the first master has yet to be set up.
    pub first_master: Option<FirstMaster>,
    /// The steps that pause the backup jobs on the hosts.
    pub job_pauses: Vec<Step>,
    /// The steps that let them run again.
    pub job_resumptions: Vec<Step>,
    /// It is `None` until the first master serves.
    pub nodes: Option<RestoredNodes>,
}

impl Rebuilding {
    /// Returns the facts before any host has been read.
    pub fn new(snapshot: ObservedSnapshot) -> Self {
        Self {
            snapshot,
            external: Vec::new(),
            supplies: Vec::new(),
            members: BTreeMap::new(),
            backup_dirs: BTreeMap::new(),
            kept_data: None,
            kept_masters: BTreeMap::new(),
            foreign_manifests: Vec::new(),
            first_master: None,
            job_pauses: Vec::new(),
            job_resumptions: Vec::new(),
            nodes: None,
        }
    }

    /// Returns the account of etcd's user on an external member's host, which may not have been made yet.
    pub fn account_on(&self, name: &NodeName) -> Option<Account> {
        self.external
            .iter()
            .find(|host| host.member.name == *name)?
            .account
    }
}

#[derive(Clone, Debug)]
pub struct MemberDirectories {
    pub target: MemberTarget,
    /// The cluster whose log and database are there.
    pub cluster: Option<ClusterId>,
}

/// What an external etcd answers.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeptData {
    pub revision: i64,
    /// The number of keys below the apiserver's prefix.
    pub keys: u64,
}

#[derive(Clone, Debug)]
pub struct KeptMaster {
    pub apiserver: ComponentPod,
    /// The text of that pod's manifest.
    pub manifest: FileText,
    /// The files that a backup of it would have.
    pub listed: SavedHost,
    /// The digest of the CA that its apiserver trusts for etcd.
    pub etcd_signer: Option<String>,
    /// The servers of its apiserver that are not being rebuilt, and still accept connections.
    pub other_servers: Vec<EtcdUrl>,
}

/// What `kubeadm init` is given.
#[derive(Clone, Debug)]
pub struct FirstMaster {
    pub certificates_dir: PathBuf,
    pub files: Transient<InitFiles>,
}

/// The Nodes in the restored data, once the first master has registered its own.
#[derive(Clone, Debug)]
pub struct RestoredNodes {
    pub first: NodeName,
    pub api: ApiClient,
    pub listed: Vec<ListedNode>,
    /// The Node of a lost master, whose labels and taints the first one gets.
    pub model: Value,
}

/// A port at which a host of the lost cluster used to serve.
#[derive(Clone, Debug)]
pub struct FormerPort {
    pub host: String,
    pub address: IpAddr,
    pub port: u16,
    /// What listened there, for messages.
    pub program: &'static str,
}
