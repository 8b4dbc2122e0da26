//! Lists the certificates that the control plane and the kubelets use, and who reads each.
//!
//! Invariant: no directory is searched, except etcdha's own for applications. A stray file may be a
//! backup, or a certificate that should end.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::parallel_map;
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::certificate_files::{
    APISERVER, CONTROLLER_MANAGER, CertificateFile, CertificateFiles, ETCD, KUBELET, SCHEDULER,
    kubernetes_dir,
};
use etcdha_inventory::revocation_lists::PortList;
use etcdha_model::{Endpoint, EtcdUrl, MemberSpec, Role, Scheme};
use etcdha_pki::{ca_paths, key_beside, kinds_of};
use etcdha_planner::frontend_files::CONFIG_DIR;
use etcdha_planner::member_files::{ca_in, pair_in};
use etcdha_steps::certificate_file::chains;
use zeroize::Zeroizing;

use super::{applications, revocation_lists};
use crate::Cluster;
use crate::apiserver::nodes::find_manifest;
use crate::hosts::ca_location::{ca_files, is_reachable, rotation_files};
use crate::hosts::etcd_setup::read_setup;
use crate::hosts::files::{if_readable, operator_node};
use crate::hosts::identity;

/// The programs that read a file only when they start.
type Readers = &'static [&'static str];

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

/// A file that may exist, with the host on which to look for it.
struct Candidate {
    host: Node,
    file: CertificateFile,
}

impl Candidate {
    fn at(node: &Node, path: PathBuf, is_for_etcd: bool, readers: Readers) -> Self {
        let file = CertificateFile {
            node: node.name.clone(),
            shown: node.path(&path).shown(),
            path,
            chains: Vec::new(),
            key: None,
            damage: None,
            is_for_etcd,
            readers: readers.to_vec(),
            servers: Vec::new(),
        };
        Self {
            host: node.clone(),
            file,
        }
    }

    fn with_key(mut self, key: Option<PathBuf>) -> Self {
        self.file.key = key;
        self
    }

    fn read(mut self) -> Result<Option<Self>, FileError> {
        let Some(bytes) = self.host.read(&self.file.path)?.map(Zeroizing::new) else {
            return Ok(None);
        };
        match chains(&bytes) {
            Ok(chains) => self.file.chains = chains,
            Err(why) => self.file.damage = Some(why),
        }
        Ok(Some(self))
    }
}

/// Reads the files of all nodes, the operator's copies of etcd's, and those of applications.
///
/// # Errors
/// A file of a host that answers can't be read.
pub fn read_certificate_files(spec: &Cluster) -> Result<CertificateFiles, FileError> {
    let mut inventory = CertificateFiles::default();
    let mut all = Vec::new();
    let read = |member| {
        identity::ensure(spec, [member])
            .ok()
            .map(|()| of_member(spec, member))
    };
    for (member, found) in spec.members.iter().zip(parallel_map(&spec.members, read)) {
        match found {
            Some(found) => {
                let (files, ports) = found?;
                all.extend(files);
                inventory.lists.ports.extend(ports);
            }
            None => inventory.unreachable.push(member.name.clone()),
        }
    }
    for candidate in of_operator(spec) {
        all.extend(if_readable(candidate.read())?.flatten());
    }
    let mut distinct: Vec<Candidate> = Vec::new();
    for found in all {
        let is_same = |known: &&mut Candidate| {
            known.file.path == found.file.path && known.host.host == found.host.host
        };
        match distinct.iter_mut().find(is_same) {
            None => distinct.push(found),
            Some(Candidate { file: known, .. }) => {
                known.is_for_etcd &= found.file.is_for_etcd;
                // A program's flags come later, and know better than the layout.
                known.key = found.file.key.or(known.key.take());
                known.readers.extend(found.file.readers);
                known.servers.extend(found.file.servers);
            }
        }
    }
    inventory.files = distinct.into_iter().map(|found| found.file).collect();
    inventory.lists.of_ca = revocation_lists::of_ca(spec)?;
    add_applications(spec, &mut inventory)?;
    Ok(inventory)
}

fn add_applications(spec: &Cluster, inventory: &mut CertificateFiles) -> Result<(), FileError> {
    for (mut application, client) in applications::find(&spec.pki, inventory)? {
        let at = |path| Candidate::at(&operator_node(), path, true, &[]);
        let mut files = Vec::new();
        for candidate in [at(client.cert).with_key(Some(client.key)), at(client.ca)] {
            files.extend(if_readable(candidate.read())?.flatten().map(|it| it.file));
        }
        let damage = files.iter().find_map(|file| {
            let why = file.damage.as_ref()?;
            Some(format!("{}: {why}", file.path.display()))
        });
        application.problem = application.problem.or(damage);
        if application.problem.is_none() {
            inventory.files.extend(files);
        }
        inventory.applications.push(application);
    }
    Ok(())
}

/// Returns the host that has a file.
pub(crate) fn node_of(spec: &Cluster, file: &CertificateFile) -> Node {
    spec.member(&file.node)
        .map_or_else(operator_node, |member| spec.node(member))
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

fn of_member(
    spec: &Cluster,
    member: &MemberSpec,
) -> Result<(Vec<Candidate>, Vec<PortList>), FileError> {
    let (node, directory) = (spec.node(member), kubernetes_dir(spec));
    let (mut files, mut ports) = (Vec::new(), Vec::new());
    if !member.is_worker() {
        let setup = read_setup(spec, member, &node)?.filter(|_| member.roles.contains(&Role::Etcd));
        files = of_etcd(spec, member, &node, setup.as_ref());
        if let Some(setup) = &setup {
            ports = revocation_lists::of_member(spec, member, &node, setup)?;
        }
    }
    let apiserver = match find_manifest(&node, member, spec)? {
        FoundManifest::One(manifest) => Some(manifest.settings),
        _ => None,
    };
    if let Some(etcd) = apiserver.as_ref().map(|it| it.etcd.clone()) {
        files.extend(
            etcd.ca_file
                .map(|it| Candidate::at(&node, it, true, &[APISERVER])),
        );
        files.extend(
            etcd.cert_file
                .map(|it| Candidate::at(&node, it, true, &[]).with_key(etcd.key_file)),
        );
    }
    // Other installers keep etcd's own ca.crt in that directory.
    for (name, readers) in KUBERNETES_FILES
        .into_iter()
        .filter(|(name, _)| apiserver.is_some() || name.starts_with('/'))
    {
        let path = directory.join(name);
        let is_separate = path.extension().is_some_and(|extension| extension == "crt");
        let key = if is_separate {
            key_beside(&path)
        } else {
            path.clone()
        };
        let mut file = Candidate::at(&node, path, false, readers).with_key(Some(key));
        let server = apiserver.as_ref().filter(|_| name == "apiserver.crt");
        file.file
            .servers
            .extend(server.map(|it| (APISERVER, it.url.endpoint())));
        files.push(file);
    }
    files.push(Candidate::at(
        &node,
        Path::new(CONFIG_DIR).join("ca.crt"),
        false,
        &[],
    ));
    let files = files.into_iter().filter_map(|it| it.read().transpose());
    Ok((files.collect::<Result<_, _>>()?, ports))
}

fn of_etcd(
    spec: &Cluster,
    member: &MemberSpec,
    node: &Node,
    setup: Option<&EtcdSetup>,
) -> Vec<Candidate> {
    let mut files = declared(spec, member, node, &spec.pki.host_dir);
    for (prefix, url) in [
        ("", spec.client_url(member).0),
        ("peer-", spec.peer_url(member).0),
    ] {
        let named = |flag: &str, readers| {
            let path = setup?.file(&format!("{prefix}{flag}"))?;
            let key = flag
                .strip_suffix("cert-file")
                .and_then(|start| setup?.file(&format!("{prefix}{start}key-file")));
            Some(
                Candidate::at(node, path.to_owned(), true, readers)
                    .with_key(key.map(Path::to_owned)),
            )
        };
        let EtcdUrl { scheme, host, port } = url;
        let servers =
            Vec::from_iter((scheme == Scheme::Https).then_some((ETCD, Endpoint { host, port })));
        files.extend(named("cert-file", &[]).map(|mut found| {
            found.file.servers = servers;
            found
        }));
        files.extend(named("client-cert-file", &[]));
        files.extend(named("trusted-ca-file", &[ETCD]));
    }
    files
}

/// etcdha itself connects with these, if they exist.
fn of_operator(spec: &Cluster) -> Vec<Candidate> {
    let authorities = [
        ca_files(&spec.pki).cert,
        rotation_files(spec).cert,
        spec.pki.dir.join(ca_paths(spec.pki.layout).cert),
    ];
    let authorities = authorities
        .into_iter()
        .filter(|path| is_reachable(spec, path))
        .map(|path| locate(spec, &path));
    let authorities = authorities.map(|(node, path)| Candidate::at(&node, path, true, &[]));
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

fn declared(spec: &Cluster, member: &MemberSpec, node: &Node, directory: &Path) -> Vec<Candidate> {
    let leaves = kinds_of(spec, member)
        .into_iter()
        .map(|kind| pair_in(directory, spec, member, kind))
        .map(|pair| Candidate::at(node, pair.cert, true, &[]).with_key(Some(pair.key)));
    leaves
        .chain([Candidate::at(node, ca_in(directory, spec), true, &[])])
        .collect()
}
