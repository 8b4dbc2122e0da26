//! The files with the certificates of a whole cluster, and who reads each. They are never saved.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use etcdha_model::{ClusterSpec, Endpoint, NodeName, Refusal};
use etcdha_pki::CertificateAuthority;
use etcdha_pki::check::WARN_DAYS;
use etcdha_pki::inspect::{CertificateFacts, signed_by};
use etcdha_steps::certificate_file::Chain;
use etcdha_steps::key_rotation::MovedFiles;
use etcdha_steps::{NewKey, Starter, Step};
use jiff::{SignedDuration, Timestamp};

use crate::needed_files::OtherPod;
use crate::needed_files::kubelet::is_kubelets_own;
use crate::revocation_lists::RevocationLists;
use crate::{Certificates, EtcdSetup, Expiring, Expiry, Fact};

/// New certificates are valid from this long ago, so clocks may differ by less.
pub const BACKDATE: SignedDuration = Certificates::CLOCK_TOLERANCE;

pub const ETCD: &str = "etcd";
pub const APISERVER: &str = "kube-apiserver";
pub const CONTROLLER_MANAGER: &str = "kube-controller-manager";
pub const SCHEDULER: &str = "kube-scheduler";
pub const KUBELET: &str = "kubelet";

pub const YEAR: SignedDuration = SignedDuration::from_hours(365 * 24);

/// The certificates of a cluster.
#[derive(Clone, Debug, Default)]
pub struct CertificateFiles {
    /// The files that exist, each once.
    pub files: Vec<CertificateFile>,
    /// The nodes whose hosts can't be read.
    pub unreachable: Vec<NodeName>,
    /// The applications that have a certificate from `certs gen --client`, unless that is revoked.
    pub applications: Vec<Application>,
    pub lists: RevocationLists,
    /// Where each master has the certificate and the key of each CA of Kubernetes, its main one first.
    pub signing_authorities: BTreeMap<NodeName, Vec<[PathBuf; 2]>>,
    /// The files of each node that are not where kubeadm keeps them.
    pub moved: BTreeMap<NodeName, MovedFiles>,
    /// The static pods that are not ours and read one of the files, by their nodes and their names.
    pub other_pods: BTreeMap<(NodeName, &'static str), OtherPod>,
}

/// An application whose certificate is on the operator's machine.
#[derive(Clone, Debug)]
pub struct Application {
    pub name: String,
    /// The path of its certificate.
    pub cert: PathBuf,
    /// Why the members don't accept that. Its files are then not among those of the cluster, so that
    /// a forgotten application stops no renewal.
    pub problem: Option<String>,
}

/// A PEM file or a kubeconfig.
#[derive(Clone, Debug)]
pub struct CertificateFile {
    /// Its node, or the operator's machine.
    pub node: NodeName,
    /// Its path there.
    pub path: PathBuf,
    /// Its path as messages show it, with its host.
    pub shown: PathBuf,
    pub chains: Vec<Chain>,
    /// The file with the key of its leaf, if it may have a leaf. That can be the file itself.
    pub key: Option<PathBuf>,
    /// Why it has none.
    pub damage: Option<String>,
    /// False if it is for connections to Kubernetes, too.
    pub is_for_etcd: bool,
    pub is_kubeconfig: bool,
    /// The programs that read it only when they start.
    pub readers: Vec<&'static str>,
    /// The ports that present it, with their programs.
    pub servers: Vec<(&'static str, Endpoint)>,
}

impl CertificateFile {
    /// All of its certificates.
    pub fn certificates(&self) -> impl Iterator<Item = &CertificateFacts> {
        self.chains.iter().flatten()
    }

    /// True for a kubelet's own file while the kubelet is still expected to replace it, which it
    /// does by 90 % of the lifetime.
    pub fn is_rotated_by_kubelet(&self, now: Timestamp) -> bool {
        let has_time = |certificate: &CertificateFacts| {
            certificate.not_after.duration_since(now)
                > certificate.not_after.duration_since(certificate.not_before) / 10
        };
        self.is_kubelets_own() && self.certificates().all(has_time)
    }

    pub fn is_kubelets_own(&self) -> bool {
        is_kubelets_own(&self.path)
    }
}

impl CertificateFiles {
    pub fn on<'a>(&'a self, node: &'a NodeName) -> impl Iterator<Item = &'a CertificateFile> {
        self.files.iter().filter(move |file| file.node == *node)
    }

    pub fn moved_on(&self, node: &NodeName) -> MovedFiles {
        self.moved.get(node).cloned().unwrap_or_default()
    }

    /// Returns each node's copy of the file that kubeadm keeps at `usual`, wherever it is.
    pub fn in_place_of(&self, usual: PathBuf) -> impl Iterator<Item = &CertificateFile> {
        let files = self.files.iter();
        files.filter(move |file| file.path == self.moved_on(&file.node).place_of(usual.clone()))
    }

    pub fn certificates(&self) -> impl Iterator<Item = &CertificateFacts> {
        self.files.iter().flat_map(CertificateFile::certificates)
    }

    /// Returns the application whose certificate this is.
    pub fn application_of(&self, file: &CertificateFile) -> Option<&Application> {
        let mut all = self.applications.iter();
        all.find(|application| application.cert == file.shown)
    }

    /// The applications that the members accept.
    pub fn accepted_applications(&self) -> impl Iterator<Item = &Application> {
        let all = self.applications.iter();
        all.filter(|application| application.problem.is_none())
    }

    /// Returns true if another file has a later copy of this CA.
    pub fn has_renewed(&self, ca: &CertificateFacts) -> bool {
        let mut all = self.certificates();
        ca.is_ca() && all.any(|other| other.is_same_ca(ca) && other.not_after > ca.not_after)
    }

    /// Returns true for a CA that follows a leaf although a root has signed that leaf. It is only there for
    /// clients from before a rotation, so its expiry stops nothing.
    fn is_cross_certificate(&self, file: &CertificateFile, found: &CertificateFacts) -> bool {
        let mut chains = file.chains.iter().filter_map(|chain| chain.split_first());
        chains.any(|(leaf, rest)| {
            let mut roots = self.certificates().filter(|ca| ca.self_signed);
            !leaf.is_ca()
                && !found.self_signed
                && rest.contains(found)
                && roots.any(|root| signed_by(leaf, root).is_ok())
        })
    }

    /// Returns when each file expires, the earliest first. `signers` are the CAs whose keys exist.
    pub fn expiries(&self, now: Timestamp, signers: &[CertificateFacts]) -> Vec<Expiry> {
        let files = self
            .files
            .iter()
            .filter(|file| !file.is_rotated_by_kubelet(now));
        let expiries = files.filter_map(|file| {
            let needed = file
                .certificates()
                .filter(|found| !self.is_cross_certificate(file, found));
            let first = needed.min_by_key(|found| found.not_after)?;
            let kind = match (first.is_ca(), file.is_for_etcd) {
                (false, _) if self.application_of(file).is_some() => Expiring::Other,
                (false, true) => Expiring::LeafOfEtcd,
                (false, false) => Expiring::LeafOfKubernetes,
                _ if self.has_renewed(first) => Expiring::OutdatedCopy,
                _ if first.self_signed => Expiring::Root,
                _ => Expiring::Other,
            };
            let needs_key = first.days_left(now) < WARN_DAYS
                && !matches!(kind, Expiring::OutdatedCopy | Expiring::Other);
            Some(Expiry {
                not_after: first.not_after,
                node: file.node.to_string(),
                path: file.path.display().to_string(),
                shown: file.shown.clone(),
                kind,
                lacks_signing_key: needs_key
                    && signers.iter().all(|ca| signed_by(first, ca).is_err()),
            })
        });
        let mut expiries: Vec<_> = expiries.collect();
        expiries.sort();
        expiries
    }

    /// Returns the leaves that the members present at a port, each with its node.
    pub fn served_by_etcd(
        &self,
        port: u16,
    ) -> impl Iterator<Item = (&NodeName, &CertificateFacts)> {
        let serving = self.files.iter().filter(move |file| {
            let mut servers = file.servers.iter();
            servers.any(|(program, server)| *program == ETCD && server.port == port)
        });
        serving.filter_map(|file| Some((&file.node, file.certificates().next()?)))
    }
}

/// Returns how long the successor of a leaf lasts by default: as long as that, and at least a year.
pub fn renewed_lifetime(old: &CertificateFacts) -> SignedDuration {
    (old.not_after.duration_since(old.not_before) - BACKDATE).max(YEAR)
}

/// kubeadm's directory of certificates. With another layout, the declared one is etcd's alone.
pub fn kubernetes_dir(spec: &ClusterSpec) -> PathBuf {
    spec.pki.kubernetes_dir()
}

/// The certificates of a cluster, the keys that can sign them, and the programs that read them.
#[derive(Clone, Debug, Default)]
pub struct CertificateUse {
    pub now: Timestamp,
    pub stored: CertificateFiles,
    /// The CAs whose keys were found.
    pub authorities: Vec<Arc<CertificateAuthority>>,
    /// The certificates that an issuer has returned for the requests of `certs csr --all`.
    pub returned: Vec<(PathBuf, CertificateFacts)>,
    /// The keys that a rotation gives to leaves, by the node and the path of each certificate.
    pub new_keys: BTreeMap<(NodeName, PathBuf), NewKey>,
    /// Why a key that exists can't be used.
    pub key_errors: Vec<String>,
    /// Why each host that is no worker was not reached.
    pub unreached: Vec<(NodeName, Refusal)>,
    /// How far the clock of each host is ahead. It is missing where no program can be run.
    pub clocks: Vec<(NodeName, Option<SignedDuration>)>,
    /// The steps of the latest renewal that was to restart programs which an expiry had stopped.
    pub earlier_revival: Vec<Step>,
    /// The CAs in the ConfigMap `cluster-info`. Only `certs renew-ca` collects them.
    pub cluster_info: Fact<Chain>,
    /// The kubeconfig that the operator has named.
    pub kubeconfig: Option<PathBuf>,
    /// The lifetimes that the cluster file asks for.
    pub ca_validity: Option<SignedDuration>,
    pub leaf_validity: Option<SignedDuration>,
    /// What each node is set up to run.
    pub programs: BTreeMap<(NodeName, &'static str), Program>,
    /// The nodes with a stopped etcd whose member the databases show to have been removed.
    pub former_members: Vec<NodeName>,
}

#[derive(Clone, Debug)]
pub struct Program {
    pub starter: Starter,
    /// The ID and start time of each process.
    pub processes: Vec<(u32, u64)>,
    /// How long the oldest has run, in seconds.
    pub age: u64,
    /// True if a file with a CA has changed since the program read it.
    pub has_outdated_ca: bool,
    /// True if that holds for a file with its own certificate.
    pub has_outdated_leaf: bool,
    /// The files that start it, if it is etcd.
    pub setup: Option<EtcdSetup>,
}

impl CertificateUse {
    pub fn runs(&self, node: &NodeName, program: &'static str) -> bool {
        self.programs
            .get(&(node.clone(), program))
            .is_some_and(|found| !found.processes.is_empty())
    }

    /// The key of a CA, if it was found.
    pub fn authority(&self, ca: &CertificateFacts) -> Option<&CertificateAuthority> {
        let mut authorities = self.authorities.iter().map(Arc::as_ref);
        authorities.find(|authority| authority.is_subject_of(ca))
    }

    /// The files on a node with a leaf that has expired, or with only CAs that have.
    pub fn expired<'a>(&'a self, node: &'a NodeName) -> impl Iterator<Item = &'a CertificateFile> {
        let is_over = |certificate: &CertificateFacts| certificate.not_after < self.now;
        self.stored.on(node).filter(move |file| {
            file.chains.iter().any(|chain| {
                chain.iter().all(is_over) || chain.iter().any(|held| !held.is_ca() && is_over(held))
            })
        })
    }

    /// True if an expiry has stopped a program of the node, as that of admin.conf does not.
    pub fn is_out_of_service(&self, node: &NodeName) -> bool {
        let is_ours =
            |name: &&'static str| !self.stored.other_pods.contains_key(&(node.clone(), *name));
        self.expired(node)
            .any(|file| file.readers.iter().any(is_ours) || !file.servers.is_empty())
    }
}

/// A rotation of etcd's CA that is under way, or is prepared.
#[derive(Clone, Debug)]
pub struct RotationState {
    /// The new CA with its key.
    pub authority: Arc<CertificateAuthority>,
    pub new: CertificateFacts,
    pub old: CertificateFacts,
    /// The old CA with its key, if that is found. It signs the probe which proves that it is refused.
    pub old_authority: Option<Arc<CertificateAuthority>>,
    /// The leaves from before the rotation. One that still has its key is such a probe, too.
    pub old_leaves: Vec<CertificateFacts>,
    /// The step that stores this state. A rotation that is under way has none.
    pub begin: Option<Step>,
    /// The step that copies it to the hosts that get the new key, unless they all have it.
    pub share: Option<Step>,
    /// The step that installs the new key, and notes on the keys that it replaces and on the
    /// passphrase.
    pub install: (Step, Vec<String>),
    /// The steps that remove the copies of this state, and then the state itself.
    pub end: Vec<Step>,
    /// The clients of etcd that get no new certificates from etcdha.
    pub other_clients: Vec<String>,
    /// The files beside etcd's own that have a leaf of the old CA, and are not signed again.
    pub left_behind: Vec<PathBuf>,
    /// The certificate with which etcdha itself connects.
    pub own_certificate: Option<CertificateFacts>,
}
