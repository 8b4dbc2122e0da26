//! Lists the certificates that the nodes and the operator use, and who reads each.
//!
//! Invariant: no directory is searched, except etcdha's own for applications. A stray file may be a
//! backup, or a certificate that should end.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::parallel_map;
use etcdha_inventory::certificate_files::{CertificateFile, CertificateFiles};
use etcdha_manifest::kubeadm::embedded_certificates;
use etcdha_model::{MemberSpec, Role};
use etcdha_pki::{ca_paths, kinds_of};
use etcdha_planner::frontend_files::CONFIG_DIR;
use etcdha_planner::member_files::{ca_in, pair_in};
use etcdha_steps::certificate_file::chains;
use zeroize::Zeroizing;

use super::sign::absolute;
use super::{applications, node_files, revocation_lists};
use crate::Cluster;
use crate::hosts::ca_location::{ca_files, is_reachable, rotation_files};
use crate::hosts::etcd_setup::read_setup;
use crate::hosts::files::{if_readable, operator_node};
use crate::hosts::identity;

/// A file that may exist, with the host on which to look for it.
pub(super) struct Candidate {
    host: Node,
    pub(super) file: CertificateFile,
}

impl Candidate {
    pub(super) fn at(node: &Node, path: PathBuf, is_for_etcd: bool) -> Self {
        let file = CertificateFile {
            node: node.name.clone(),
            shown: node.path(&path).shown(),
            path,
            chains: Vec::new(),
            key: None,
            damage: None,
            is_for_etcd,
            is_kubeconfig: false,
            readers: Vec::new(),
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

    pub(super) fn read(mut self) -> Result<Option<Self>, FileError> {
        let Some(bytes) = self.host.read(&self.file.path)?.map(Zeroizing::new) else {
            return Ok(None);
        };
        self.file.is_kubeconfig |= embedded_certificates(&bytes).is_ok();
        match chains(&bytes) {
            Ok(chains) => self.file.chains = chains,
            Err(why) => self.file.damage = Some(why),
        }
        Ok(Some(self))
    }

    /// Adds another use of a file to those that are known, or else the file itself.
    pub(super) fn merge_into(self, all: &mut Vec<Self>) {
        let is_same = |known: &&mut Self| {
            known.file.path == self.file.path && known.host.host == self.host.host
        };
        let Some(Self { file: known, .. }) = all.iter_mut().find(is_same) else {
            return all.push(self);
        };
        known.is_for_etcd &= self.file.is_for_etcd;
        known.is_kubeconfig |= self.file.is_kubeconfig;
        // A program's flags come later, and know better than the layout.
        known.key = self.file.key.or(known.key.take());
        for reader in self.file.readers {
            if !known.readers.contains(&reader) {
                known.readers.push(reader);
            }
        }
        known.servers.extend(self.file.servers);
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
                let (files, of_node) = found?;
                all.extend(files);
                inventory.lists.ports.extend(of_node.lists.ports);
                inventory
                    .signing_authorities
                    .extend(of_node.signing_authorities);
                inventory.moved.extend(of_node.moved);
                inventory.other_pods.extend(of_node.other_pods);
            }
            None => inventory.unreachable.push(member.name.clone()),
        }
    }
    for candidate in of_operator(spec) {
        all.extend(if_readable(candidate.read())?.flatten());
    }
    let mut distinct: Vec<Candidate> = Vec::new();
    for found in all {
        found.merge_into(&mut distinct);
    }
    inventory.files = distinct.into_iter().map(|found| found.file).collect();
    inventory.lists.of_ca = revocation_lists::of_ca(spec)?;
    add_applications(spec, &mut inventory)?;
    Ok(inventory)
}

fn add_applications(spec: &Cluster, inventory: &mut CertificateFiles) -> Result<(), FileError> {
    for (mut application, client) in applications::find(&spec.pki, inventory)? {
        let at = |path| Candidate::at(&operator_node(), path, true);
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

/// Returns the files of a node, and what else it adds to the cluster's inventory.
fn of_member(
    spec: &Cluster,
    member: &MemberSpec,
) -> Result<(Vec<Candidate>, CertificateFiles), FileError> {
    let node = spec.node(member);
    let (mut files, mut inventory) = (Vec::new(), CertificateFiles::default());
    let mut setup = None;
    if !member.is_worker() {
        setup = read_setup(spec, member, &node)?.filter(|_| member.roles.contains(&Role::Etcd));
        files = declared(spec, member, &node, &spec.pki.host_dir);
    }
    if let Some(setup) = &setup {
        inventory.lists.ports = revocation_lists::of_member(spec, member, &node, setup)?;
    }
    let mut files = node_files::read(spec, member, setup.as_ref(), files, &mut inventory)?;
    let of_front_end = Candidate::at(&node, Path::new(CONFIG_DIR).join("ca.crt"), false);
    files.extend(of_front_end.read()?);
    Ok((files, inventory))
}

/// etcdha itself connects with these, if they exist.
fn of_operator(spec: &Cluster) -> Vec<Candidate> {
    // The paths on a node are absolute, also on the operator's.
    let directory = absolute(&spec.pki.dir);
    let authorities = [
        absolute(&ca_files(&spec.pki).cert),
        absolute(&rotation_files(spec).cert),
        directory.join(ca_paths(spec.pki.layout).cert),
    ];
    let authorities = authorities
        .into_iter()
        .filter(|path| is_reachable(spec, path))
        .map(|path| locate(spec, &path));
    let authorities = authorities.map(|(node, path)| Candidate::at(&node, path, true));
    let copies = spec.all_but_workers().flat_map(|it| {
        declared(
            spec,
            it,
            &operator_node(),
            &directory.join("nodes").join(it.name.as_str()),
        )
    });
    authorities.chain(copies).collect()
}

fn declared(spec: &Cluster, member: &MemberSpec, node: &Node, directory: &Path) -> Vec<Candidate> {
    let leaves = kinds_of(spec, member)
        .into_iter()
        .map(|kind| pair_in(directory, spec, member, kind))
        .map(|pair| Candidate::at(node, pair.cert, true).with_key(Some(pair.key)));
    leaves
        .chain([Candidate::at(node, ca_in(directory, spec), true)])
        .collect()
}
