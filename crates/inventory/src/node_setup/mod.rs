//! What is installed on the nodes, as far as the phases of `apply` need to know it. These facts are
//! never saved.

mod components;
mod front_end;
mod master_settings;
mod packages;
mod preparation;
mod program;
mod services;
mod upgrade;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use etcdha_model::NodeName;
use etcdha_model::kubernetes::ClusterDns;
use etcdha_model::systemd::Service;
use etcdha_pki::CertificateAuthority;
use etcdha_pki::inspect::CertificateFacts;
use etcdha_steps::FileExpectation;

pub use components::{
    ComponentFacts, ComponentSettings, ConfiguredComponent, EncryptionState, RenderedComponent,
    SecretsEncryption,
};
pub use front_end::{FrontEndHost, FrontEnds, KernelFacts, UnitFacts};
pub use master_settings::MasterSettings;
pub use packages::{KUBELET_UNIT, PACKAGE_PLACES, PackageHost, RUNTIME_UNIT, Runtime};
pub use preparation::{BYPASS_DROP_IN, FSTAB, HostToPrepare, KernelState, ResolvedName};
pub use program::{BINARY_ON_HOST, HostProgram, OUTSIDE_USR, PACKAGED};
pub use services::{
    BackupJobs, CarriedArchive, FoundFile, JobHost, ProxyHost, Services, UnitActivity,
};
pub use upgrade::{
    InstalledProgram, ProgramOwner, UpgradeFacts, UpgradeHost, UpgradedComponent, Workloads,
};

use crate::Fact;
use crate::certificate_files::CertificateUse;

/// A phase names the parts that it reads, and the collector fills only those.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetupPart {
    Packages,
    Preparation,
    KubeletUnits,
    Certificates,
    FrontEnds,
    Proxies,
    Dns,
    BackupJobs,
    Components,
    Upgrade,
    Workloads,
    /// All certificates of the cluster.
    Renewal,
    /// `ClusterNodes::newcomers`.
    Newcomers,
    /// What has to be wiped on the absent nodes.
    Leaving,
    /// What has to be wiped on the absent hosts that have only run etcd.
    Departed,
}

#[derive(Clone, Debug, Default)]
pub struct NodeSetup {
    /// It is absent if the operator has brought no packages.
    pub packages: Fact<Vec<PackageHost>>,
    /// The hosts that have not joined.
    pub preparation: Fact<Vec<HostToPrepare>>,
    /// The kubelets that may use an HTTP proxy.
    pub kubelet_units: Fact<BTreeMap<NodeName, KubeletUnit>>,
    /// The certificates for which the cluster file declares names.
    pub certificates: Fact<Vec<ServerCertificate>>,
    /// It is absent if the cluster file has no virtual address.
    pub front_ends: Fact<FrontEnds>,
    pub proxies: Fact<Vec<ProxyHost>>,
    /// It is absent if there is only one master.
    pub dns: Fact<DnsFacts>,
    pub backup_jobs: Fact<BackupJobs>,
    /// It is absent if no settings are declared or recorded.
    pub components: Fact<ComponentSettings>,
    pub upgrade: Fact<UpgradeFacts>,
    pub workloads: Fact<Workloads>,
    pub renewal: Fact<CertificateUse>,
}

/// What gives a kubelet its variables.
#[derive(Clone)]
pub struct KubeletUnit {
    pub service: Service,
    /// The variables that it has without its unit, as by systemd's `DefaultEnvironment=`.
    pub inherited: BTreeMap<String, String>,
}

/// The variables may hold the password of an HTTP proxy.
impl std::fmt::Debug for KubeletUnit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KubeletUnit").finish_non_exhaustive()
    }
}

/// Who presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    Apiserver,
    /// A member of etcd, to its clients.
    Member,
    /// A member of etcd, to the other members.
    Peer,
}

/// A certificate that a server presents.
#[derive(Clone, Debug)]
pub struct ServerCertificate {
    pub node: NodeName,
    pub server: Server,
    pub cert_path: PathBuf,
    pub key_path: PathBuf,
    /// The certificate and the digest of its file, or why it can't be read.
    pub found: Result<(CertificateFacts, FileExpectation), String>,
    /// The CA that can sign its successor. It is only looked for if a name is missing.
    pub authority: Fact<Arc<CertificateAuthority>>,
}

/// Where the pods of cluster DNS run, and where they could.
#[derive(Clone, Debug, Default)]
pub struct DnsFacts {
    pub dns: ClusterDns,
    /// Some of the ready Nodes that take its pods.
    pub suitable: Vec<String>,
    /// True if the cluster is so new that the pods may still be waiting for a network plugin.
    pub is_new: bool,
}
