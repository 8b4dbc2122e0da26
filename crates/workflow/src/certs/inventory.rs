//! Lists the certificates that the control plane and the kubelets use, and who reads each.
//!
//! Invariant: no directory is searched. A stray file may be a backup, or a certificate that should
//! end.

use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{HostPath, parallel_map};
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_model::{Endpoint, EtcdUrl, MemberSpec, NodeName, PkiLayout, PkiSpec, Role, Scheme};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_pki::{ca_paths, kinds_of};
use etcdha_plan::certificate_file::{Chain, chains};
use etcdha_planner::member_files::{ca_in, pair_in};
use jiff::Timestamp;
use zeroize::Zeroizing;

use crate::Cluster;
use crate::apiserver::nodes::find_manifest;
use crate::frontend::files::CONFIG_DIR;
use crate::hosts::ca_location::{ca_files, is_reachable, rotation_files};
use crate::hosts::etcd_setup::read_setup;
use crate::hosts::files::{if_readable, operator_node};
use crate::hosts::identity;

pub(crate) const ETCD: &str = "etcd";
pub(crate) const APISERVER: &str = "kube-apiserver";
pub(crate) const CONTROLLER_MANAGER: &str = "kube-controller-manager";
pub(crate) const SCHEDULER: &str = "kube-scheduler";
pub(crate) const KUBELET: &str = "kubelet";

/// The programs that read a file only when they start.
type Readers = &'static [&'static str];

const KUBELET_PKI: &str = "/var/lib/kubelet/pki";

/// kubeadm's files, absolute or in its directory of certificates.
const KUBERNETES_FILES: [(&str, Readers); 13] = [
    ("ca.crt", &[APISERVER, CONTROLLER_MANAGER, KUBELET]),
    ("front-proxy-ca.crt", &[APISERVER, CONTROLLER_MANAGER]),
    ("apiserver.crt", &[]),
    ("apiserver-kubelet-client.crt", &[]),
    ("front-proxy-client.crt", &[]),
    ("/etc/kubernetes/pki/ca.crt", &[KUBELET]),
    ("/etc/kubernetes/admin.conf", &[]),
    ("/etc/kubernetes/super-admin.conf", &[]),
    (
        "/etc/kubernetes/controller-manager.conf",
        &[CONTROLLER_MANAGER],
    ),
    ("/etc/kubernetes/scheduler.conf", &[SCHEDULER]),
    ("/etc/kubernetes/kubelet.conf", &[KUBELET]),
    (
        "/var/lib/kubelet/pki/kubelet-client-current.pem",
        &[KUBELET],
    ),
    (
        "/var/lib/kubelet/pki/kubelet-server-current.pem",
        &[KUBELET],
    ),
];

/// The certificates of a cluster.
#[derive(Clone, Debug, Default)]
pub struct CertificateFiles {
    /// The files that exist, each once.
    pub files: Vec<CertificateFile>,
    /// The nodes whose hosts can't be read.
    pub unreachable: Vec<NodeName>,
}

/// A PEM file or a kubeconfig.
#[derive(Clone, Debug)]
pub struct CertificateFile {
    /// Its node, or the operator's machine.
    pub node: Node,
    /// Its path there.
    pub path: PathBuf,
    pub(crate) chains: Vec<Chain>,
    /// Why it has none.
    pub(crate) damage: Option<String>,
    /// False if it is for connections to Kubernetes, too.
    pub(crate) is_for_etcd: bool,
    pub(crate) readers: Vec<&'static str>,
    /// The ports that present it, with their programs.
    pub(crate) servers: Vec<(&'static str, Endpoint)>,
}

impl CertificateFile {
    fn at(node: &Node, path: PathBuf, is_for_etcd: bool, readers: Readers) -> Self {
        Self {
            node: node.clone(),
            path,
            chains: Vec::new(),
            damage: None,
            is_for_etcd,
            readers: readers.to_vec(),
            servers: Vec::new(),
        }
    }

    pub(crate) fn host_path(&self) -> HostPath {
        self.node.path(&self.path)
    }

    /// All of its certificates.
    pub fn certificates(&self) -> impl Iterator<Item = &CertificateFacts> {
        self.chains.iter().flatten()
    }

    /// True for a kubelet's own file while the kubelet is still expected to replace it, which it
    /// does by 90 % of the lifetime.
    pub fn is_rotated_by_kubelet(&self, now: Timestamp) -> bool {
        let has_time = |it: &CertificateFacts| {
            it.not_after.duration_since(now) > it.not_after.duration_since(it.not_before) / 10
        };
        self.is_kubelets_own() && self.certificates().all(has_time)
    }

    pub(crate) fn is_kubelets_own(&self) -> bool {
        self.path.starts_with(KUBELET_PKI)
    }

    fn read(mut self) -> Result<Option<Self>, FileError> {
        let Some(bytes) = files::read_optional(self.host_path())?.map(Zeroizing::new) else {
            return Ok(None);
        };
        match chains(&bytes) {
            Ok(chains) => self.chains = chains,
            Err(why) => self.damage = Some(why),
        }
        Ok(Some(self))
    }
}

impl CertificateFiles {
    /// Reads the files of all nodes, and the operator's copies of etcd's.
    ///
    /// # Errors
    /// A file of a host that answers can't be read.
    pub fn observe(spec: &Cluster) -> Result<Self, FileError> {
        let (mut inventory, mut all) = (Self::default(), Vec::new());
        let read = |member| {
            identity::ensure(spec, [member])
                .ok()
                .map(|()| of_member(spec, member))
        };
        for (member, found) in spec.members.iter().zip(parallel_map(&spec.members, read)) {
            match found {
                Some(files) => all.extend(files?),
                None => inventory.unreachable.push(member.name.clone()),
            }
        }
        for file in of_operator(spec) {
            all.extend(if_readable(file.read())?.flatten());
        }
        for file in all {
            match inventory
                .files
                .iter_mut()
                .find(|it| it.node.host == file.node.host && it.path == file.path)
            {
                None => inventory.files.push(file),
                Some(known) => {
                    known.is_for_etcd &= file.is_for_etcd;
                    known.readers.extend(file.readers);
                    known.servers.extend(file.servers);
                }
            }
        }
        Ok(inventory)
    }

    pub(crate) fn on<'a>(
        &'a self,
        node: &'a NodeName,
    ) -> impl Iterator<Item = &'a CertificateFile> {
        self.files.iter().filter(move |it| it.node.name == *node)
    }

    pub(crate) fn certificates(&self) -> impl Iterator<Item = &CertificateFacts> {
        self.files.iter().flat_map(CertificateFile::certificates)
    }
}

/// kubeadm's directory of certificates. With another layout, the declared one is etcd's alone.
pub(crate) fn kubernetes_dir(spec: &Cluster) -> PathBuf {
    match spec.pki.layout {
        PkiLayout::Kubeadm => spec.pki.host_dir.clone(),
        PkiLayout::Cfssl => PkiSpec::default().host_dir,
    }
}

/// The node of a path in the cluster file, such as `m1:/etc/ca.crt`, and the path there.
pub(crate) fn locate(spec: &Cluster, path: &Path) -> (Node, PathBuf) {
    let resolved = spec.hosts.resolve(path);
    let mut elsewhere = spec.all_but_workers().filter(|it| it.is_elsewhere());
    let found = elsewhere.find_map(|member| {
        let node = spec.node(member);
        let inside = Path::new("/").join(resolved.strip_prefix(&node.path("/"))?);
        Some((node, inside))
    });
    found.unwrap_or_else(|| (operator_node(), path.to_owned()))
}

fn of_member(spec: &Cluster, member: &MemberSpec) -> Result<Vec<CertificateFile>, FileError> {
    let (node, directory) = (spec.node(member), kubernetes_dir(spec));
    let mut files = if member.is_worker() {
        Vec::new()
    } else {
        of_etcd(spec, member, &node)?
    };
    let apiserver = match find_manifest(&node, member, spec)? {
        FoundManifest::One(manifest) => Some(manifest.settings),
        _ => None,
    };
    if let Some(etcd) = apiserver.as_ref().map(|it| it.etcd.clone()) {
        files.extend(
            etcd.ca_file
                .map(|it| CertificateFile::at(&node, it, true, &[APISERVER])),
        );
        files.extend(
            etcd.cert_file
                .map(|it| CertificateFile::at(&node, it, true, &[])),
        );
    }
    // Other installers keep etcd's own ca.crt in that directory.
    for (name, readers) in KUBERNETES_FILES
        .into_iter()
        .filter(|(name, _)| apiserver.is_some() || name.starts_with('/'))
    {
        let mut file = CertificateFile::at(&node, directory.join(name), false, readers);
        let server = apiserver.as_ref().filter(|_| name == "apiserver.crt");
        file.servers
            .extend(server.map(|it| (APISERVER, it.url.endpoint())));
        files.push(file);
    }
    files.push(CertificateFile::at(
        &node,
        Path::new(CONFIG_DIR).join("ca.crt"),
        false,
        &[],
    ));
    files
        .into_iter()
        .filter_map(|it| it.read().transpose())
        .collect()
}

fn of_etcd(
    spec: &Cluster,
    member: &MemberSpec,
    node: &Node,
) -> Result<Vec<CertificateFile>, FileError> {
    let mut files = declared(spec, member, node, &spec.pki.host_dir);
    let setup = read_setup(spec, member, node)?.filter(|_| member.roles.contains(&Role::Etcd));
    for (prefix, url) in [
        ("", spec.client_url(member).0),
        ("peer-", spec.peer_url(member).0),
    ] {
        let named = |flag: &str, readers| {
            let path = setup.as_ref()?.file(&format!("{prefix}{flag}"))?;
            Some(CertificateFile::at(node, path.to_owned(), true, readers))
        };
        let EtcdUrl { scheme, host, port } = url;
        let servers =
            Vec::from_iter((scheme == Scheme::Https).then_some((ETCD, Endpoint { host, port })));
        files.extend(named("cert-file", &[]).map(|file| CertificateFile { servers, ..file }));
        files.extend(named("client-cert-file", &[]));
        files.extend(named("trusted-ca-file", &[ETCD]));
    }
    Ok(files)
}

/// etcdha itself connects with these, if they exist.
fn of_operator(spec: &Cluster) -> Vec<CertificateFile> {
    let authorities = [
        ca_files(&spec.pki).cert,
        rotation_files(spec).cert,
        spec.pki.dir.join(ca_paths(spec.pki.layout).cert),
    ];
    let authorities = authorities
        .into_iter()
        .filter(|path| is_reachable(spec, path))
        .map(|path| locate(spec, &path));
    let authorities = authorities.map(|(node, path)| CertificateFile::at(&node, path, true, &[]));
    let copies = spec.all_but_workers().flat_map(|it| {
        declared(
            spec,
            it,
            &operator_node(),
            &spec.pki.dir.join("nodes").join(it.name.as_str()),
        )
    });
    authorities.chain(copies).collect()
}

fn declared(
    spec: &Cluster,
    member: &MemberSpec,
    node: &Node,
    directory: &Path,
) -> Vec<CertificateFile> {
    let leaves = kinds_of(spec, member)
        .into_iter()
        .map(|kind| pair_in(directory, spec, member, kind).cert);
    leaves
        .chain([ca_in(directory, spec)])
        .map(|path| CertificateFile::at(node, path, true, &[]))
        .collect()
}
