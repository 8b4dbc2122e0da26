//! `certs check`: reads one certificate directory, or every node's, and runs the checks on it.
//!
//! Invariant: nothing is written. A missing directory is a finding if the cluster file expects it,
//! and an error if the operator named it.

use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::{link_resolver, resolve_user_path};
use etcdha_host::walk::{WalkedFile, read_one, walk};
use etcdha_host::{HostPath, parallel_map, stat};
use etcdha_inventory::backup_files::CA_ROTATION_FILE;
use etcdha_model::request::CertificateRequest;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, PkiLayout, Role, Topology};
use etcdha_pki::check::{
    self, CheckRequest, ExpectedPair, Finding, NodeTree, PairUse, Rule, Severity, TreeFile,
    guess_pairs, member_tree,
};
use etcdha_pki::inspect::{self, CertificateFacts, InspectError};
use etcdha_pki::{CertificateKind, ca_paths_of, key_beside};
use etcdha_planner::member_files::pair_in;
use etcdha_steps::StoreCa;
use jiff::Timestamp;

use super::paths::{CertsLocation, locations, unreadable_by_etcd};
use super::rotation_file::rotation_file;
use crate::certs::{key_copies, peer_ca};
use crate::hosts::ca_location::{ca_files, has_left, is_reachable};
use crate::hosts::files::if_readable;
use crate::{Cluster, Refusal};

/// Options common to all checks.
#[derive(Clone, Debug)]
pub struct CheckOptions {
    /// File of the CAs that must have signed everything; `None` trusts each directory's own CA.
    pub trust: Option<PathBuf>,
    /// How many days before it expires a certificate is reported.
    pub warn_days: i64,
    /// The current time.
    pub now: Timestamp,
}

/// One directory that was checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedTree {
    /// The node it belongs to, if any.
    pub node: Option<NodeName>,
    /// The directory.
    pub dir: PathBuf,
    /// Number of files in it.
    pub files: usize,
    /// Number of certificates in those files.
    pub certificates: usize,
    /// The file whose certificate expires first, and the days until then.
    pub first_to_expire: Option<(PathBuf, i64)>,
}

/// What was checked and found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckReport {
    /// The directories.
    pub trees: Vec<CheckedTree>,
    /// Members whose certificates are on hosts that can't be seen from here.
    pub not_checked: Vec<NodeName>,
    /// Servers that presented no certificate to compare with their file.
    pub not_compared: Vec<String>,
    /// What is wrong, by node and path.
    pub findings: Vec<Finding>,
}

/// Why nothing could be checked.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// A directory or the trust bundle can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A file was named in place of a directory.
    #[error("{} is not a directory", path.display())]
    NotADirectory {
        /// The file.
        path: PathBuf,
    },
    /// A host does not match the cluster file.
    #[error("inspect the hosts")]
    Host(#[from] Refusal),
    /// The trust bundle is invalid.
    #[error("read the CA certificates in {}", path.display())]
    Trust {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        #[source]
        source: Box<InspectError>,
    },
}

impl CheckReport {
    /// How many findings are of that severity.
    pub fn count(&self, severity: Severity) -> usize {
        severity.count_in(&self.findings)
    }
}

/// Checks one directory. Which pairs it should hold is guessed from the names of its files.
pub fn check_directory(
    dir: &HostPath,
    node: Option<&NodeName>,
    options: &CheckOptions,
) -> Result<CheckReport, CheckError> {
    let files = read(dir, None)?;
    let tree = NodeTree {
        node: node.cloned(),
        expected: guess_pairs(files.iter().map(|file| file.path.as_path())),
        // An operator who names a directory knows whether the CA's key belongs there.
        keeps_ca_key: true,
        files,
        ..NodeTree::default()
    };
    let trusted = trusted(options.trust.as_ref().map(HostPath::from))?;
    Ok(run_checks(
        vec![(resolve(dir, None).shown(), tree)],
        trusted,
        options,
    ))
}

/// Checks one directory as that of a member.
pub fn check_member(
    cluster: &Cluster,
    member: &MemberSpec,
    dir: &HostPath,
    options: &CheckOptions,
) -> Result<CheckReport, CheckError> {
    let resolved = resolve(dir, member.root.as_deref());
    let mut tree = tree_of(cluster, member, &resolved)?;
    tree.files = read(dir, member.root.as_deref())?;
    let trusted = trusted(options.trust.as_ref().map(HostPath::from))?;
    Ok(run_checks(vec![(resolved.shown(), tree)], trusted, options))
}

/// Checks the CA, and every member's directory against the cluster file and each other. With
/// `only`, checks just that member's directory.
pub fn check_cluster(
    cluster: &Cluster,
    only: Option<&MemberSpec>,
    options: &CheckOptions,
) -> Result<CheckReport, CheckError> {
    let members: Vec<_> = match only {
        Some(member) => vec![member],
        None => cluster.all_but_workers().collect(),
    };
    let (mut not_checked, mut seen) = (Vec::new(), Vec::new());
    for (member, location) in members.iter().zip(locations(cluster, &members)?) {
        match location {
            CertsLocation::Host(dir) | CertsLocation::Generated(dir) => seen.push((member, dir)),
            CertsLocation::Unreachable => not_checked.push(member.name.clone()),
        }
    }
    let mut trees = Vec::new();
    let ca = ca_files(&cluster.pki).cert;
    if only.is_none() && !has_left(cluster, &ca) {
        trees.extend(ca_tree(cluster)?);
    }
    let found = parallel_map(seen, |(member, dir)| {
        let mut tree = tree_of(cluster, member, &dir)?;
        if stat::is_dir(&dir)? {
            tree.files = read(&dir, member.root.as_deref())?;
        }
        if dir == cluster.node(member).path(&cluster.pki.host_dir) {
            add_outside_files(cluster, member, &dir, &mut tree)?;
        }
        Ok((dir.shown(), tree))
    });
    trees.extend(found.into_iter().collect::<Result<Vec<_>, CheckError>>()?);
    let ca_file = cluster.hosts.resolve(&ca);
    let trusted = trusted(match &options.trust {
        Some(path) => Some(path.into()),
        // Without the declared CA's host, each node is checked against its own CA.
        None if !is_reachable(cluster, &ca) => None,
        None => (if_readable(stat::is_file(&ca_file))? == Some(true)).then_some(ca_file),
    })?;
    let rotation = if_readable(rotation_file(cluster))?.flatten();
    // That file and its copies have the old leaves, which are no longer in use.
    for (_, tree) in trees.iter_mut().filter(|_| rotation.is_some()) {
        tree.files.retain(|it| !it.path.ends_with(CA_ROTATION_FILE));
    }
    let summaries = trees
        .iter()
        .map(|(dir, tree)| summary(dir, tree, options.now));
    let mut report = CheckReport {
        trees: summaries.collect(),
        not_checked,
        ..CheckReport::default()
    };
    let of_peers = parallel_map(&mut trees, |(_, tree)| {
        split_off_peers(cluster, tree, &trusted)
    });
    let of_peers = of_peers.into_iter().collect::<Result<Vec<_>, _>>()?;
    report.findings = findings(
        trees.into_iter().map(|(_, tree)| tree).collect(),
        trusted,
        options,
    );
    // Each of these trees is checked against its own copy of the CA for peers.
    report.findings.extend(findings(
        of_peers.into_iter().flatten().collect(),
        Vec::new(),
        options,
    ));
    // An unfinished rotation leaves the new CA beside the old key, and renewals are refused.
    for found in report.findings.iter_mut().filter(|_| rotation.is_some()) {
        if found.severity == Severity::Error && found.rule != Rule::Expired {
            format!(
                "first finish the rotation: {}",
                CertificateRequest::ROTATE_CA
            )
            .clone_into(&mut found.fix);
        }
    }
    Ok(report)
}

/// Moves the peer's pair and its CA into a tree of their own, if a member has a separate CA for peers.
fn split_off_peers(
    cluster: &Cluster,
    tree: &mut NodeTree,
    trusted: &[CertificateFacts],
) -> Result<Option<NodeTree>, FileError> {
    let member = tree.node.as_ref().and_then(|name| cluster.member(name));
    let position = tree
        .expected
        .iter()
        .position(|pair| pair.used_as == PairUse::Peer);
    let Some((member, position)) = member.zip(position) else {
        return Ok(None);
    };
    let node = cluster.node(member);
    // The tree may as well be the operator's copy of the member's files.
    let on_host = pair_in(
        &cluster.pki.host_dir,
        cluster,
        member,
        CertificateKind::Peer,
    )
    .cert;
    if tree.expected[position].cert != node.path(on_host).shown() {
        return Ok(None);
    }
    let own_ca = tree
        .expected
        .iter()
        .filter(|pair| pair.used_as == PairUse::Ca);
    let own_ca = own_ca.flat_map(|pair| tree.files.iter().filter(|file| file.path == pair.cert));
    let own_ca = own_ca.filter_map(|file| inspect::certificates(file.contents.as_ref().ok()?).ok());
    let for_clients: Vec<_> = own_ca.flatten().chain(trusted.iter().cloned()).collect();
    let Some(ca) = if_readable(peer_ca::of_member(cluster, member, &for_clients))?.flatten() else {
        return Ok(None);
    };
    let authority = ExpectedPair {
        used_as: PairUse::Ca,
        cert: node.path(&ca.path).shown(),
        key: node.path(key_beside(&ca.path)).shown(),
        extra_names: Vec::new(),
    };
    let expected = vec![authority, tree.expected.remove(position)];
    let is_for_peers = |file: &mut TreeFile| {
        expected
            .iter()
            .any(|pair| pair.cert == file.path || pair.key == file.path)
    };
    let mut files: Vec<_> = tree.files.extract_if(.., is_for_peers).collect();
    if files.iter().all(|file| file.path != expected[0].cert) {
        files.push(tree_file(read_one(node.path(&ca.path))?));
    }
    Ok(Some(NodeTree {
        node: tree.node.clone(),
        addresses: tree.addresses.clone(),
        // A member is the only place where etcdha looks for that key.
        keeps_ca_key: true,
        files,
        expected,
        ..NodeTree::default()
    }))
}

/// Adds the expected files that a host has outside its certificate directory.
fn add_outside_files(
    cluster: &Cluster,
    member: &MemberSpec,
    dir: &HostPath,
    tree: &mut NodeTree,
) -> Result<(), FileError> {
    let on_host = member_tree(cluster, member, &cluster.pki.host_dir).expected;
    for (pair, on_host) in tree.expected.iter_mut().zip(on_host) {
        for (shown, path) in [(&mut pair.cert, on_host.cert), (&mut pair.key, on_host.key)] {
            if !path.starts_with(&cluster.pki.host_dir) {
                let path = cluster.node(member).path(path);
                *shown = path.shown();
                if path.strip_prefix(dir).is_none() && stat::exists(&path)? {
                    tree.files.push(tree_file(read_one(path)?));
                }
            }
        }
    }
    Ok(())
}

/// Reads the CA, if certificates are issued here. Only its two files are read, because the nodes'
/// directories may be below the same directory.
fn ca_tree(cluster: &Cluster) -> Result<Option<(PathBuf, NodeTree)>, FileError> {
    let (ca, mut files) = (ca_files(&cluster.pki), Vec::new());
    for path in [&ca.cert, &ca.key] {
        files.extend(if_readable(read_one(cluster.hosts.resolve(path)))?.map(tree_file));
    }
    let tree = NodeTree {
        expected: vec![ExpectedPair {
            used_as: PairUse::Ca,
            cert: ca.cert.clone(),
            key: ca.key.clone(),
            extra_names: Vec::new(),
        }],
        keeps_ca_key: true,
        files,
        ..NodeTree::default()
    };
    // With neither file here, certificates are made elsewhere.
    let dir = ca.cert.parent().filter(|_| !tree.files.is_empty());
    Ok(dir.map(|dir| (dir.to_owned(), tree)))
}

/// Describes what a member's directory should hold. The CA's key belongs there if certificates are
/// issued in that directory, if there is no other host, or if kubeadm or etcdha has put it there.
fn tree_of(cluster: &Cluster, member: &MemberSpec, dir: &HostPath) -> Result<NodeTree, FileError> {
    let ca_key = cluster.hosts.resolve(&ca_files(&cluster.pki).key);
    Ok(NodeTree {
        keeps_ca_key: is_single_host(cluster)
            || ca_key.strip_prefix(dir).is_some()
            || ca_key == cluster.node(member).path(ca_paths_of(&cluster.pki).key)
            || (key_copies::are_on_members(cluster)
                && *dir == cluster.node(member).path(&cluster.pki.host_dir))
            || is_kubeadm_signer(cluster, member, dir)?,
        inaccessible: unreadable_by_etcd(cluster, member, dir)?,
        ..member_tree(cluster, member, &dir.shown())
    })
}

/// `kubeadm join --control-plane` copies the keys of all CAs, and `kubeadm certs renew` needs them.
/// Beside the key of Kubernetes' own CA, that of etcd gives an intruder no further access.
fn is_kubeadm_signer(
    cluster: &ClusterSpec,
    member: &MemberSpec,
    dir: &HostPath,
) -> Result<bool, FileError> {
    let is_stacked_master = cluster.pki.layout == PkiLayout::Kubeadm
        && cluster.topology == Topology::Stacked
        && member.roles.contains(&Role::ControlPlane);
    Ok(is_stacked_master && if_readable(stat::is_file(dir.join("ca.key")))? == Some(true))
}

/// True if only one host needs certificates.
fn is_single_host(cluster: &ClusterSpec) -> bool {
    cluster.all_but_workers().count() == 1
}

/// Reads a directory that must exist. `root` is where its host is mounted, if that is known.
fn read(typed: &HostPath, root: Option<&Path>) -> Result<Vec<TreeFile>, CheckError> {
    let dir = resolve(typed, root);
    // The walk reports why a path can't be inspected.
    if matches!(stat::is_file(&dir), Ok(true)) {
        return Err(CheckError::NotADirectory { path: dir.shown() });
    }
    let found = match typed.local() {
        Ok(local) => walk(dir, &link_resolver(local, root)),
        Err(_) => walk(dir, &Path::to_owned),
    };
    let mut found = found?;
    // Nothing uses the CA that a rotation has set aside, and it is meant to expire.
    found.retain(|file| {
        let name = file.path.file_name().unwrap_or_default();
        !name.to_string_lossy().contains(StoreCa::KEPT_MARKER)
    });
    Ok(found.into_iter().map(tree_file).collect())
}

/// Follows the links below a mounted `root` as its host would. Over ssh, the host does that itself.
fn resolve(typed: &HostPath, root: Option<&Path>) -> HostPath {
    match typed.local() {
        Ok(local) => resolve_user_path(local, root).into(),
        Err(_) => typed.clone(),
    }
}

fn trusted(path: Option<HostPath>) -> Result<Vec<CertificateFacts>, CheckError> {
    let Some(path) = path else {
        return Ok(Vec::new());
    };
    inspect::certificates(&files::read(&path)?).map_err(|source| CheckError::Trust {
        path: path.shown(),
        source: Box::new(source),
    })
}

fn run_checks(
    trees: Vec<(PathBuf, NodeTree)>,
    trusted: Vec<CertificateFacts>,
    options: &CheckOptions,
) -> CheckReport {
    let checked = trees
        .iter()
        .map(|(dir, tree)| summary(dir, tree, options.now));
    CheckReport {
        trees: checked.collect(),
        findings: findings(
            trees.into_iter().map(|(_, tree)| tree).collect(),
            trusted,
            options,
        ),
        ..CheckReport::default()
    }
}

fn findings(
    nodes: Vec<NodeTree>,
    trusted: Vec<CertificateFacts>,
    options: &CheckOptions,
) -> Vec<Finding> {
    check::check(&CheckRequest {
        nodes,
        trusted,
        now: options.now,
        warn_days: options.warn_days,
    })
}

fn summary(dir: &Path, tree: &NodeTree, now: Timestamp) -> CheckedTree {
    let mut expiries = Vec::new();
    for file in &tree.files {
        let Ok(bytes) = &file.contents else {
            continue;
        };
        let contents = inspect::read(bytes);
        expiries.extend(
            contents
                .certificates()
                .map(|facts| (file.path.clone(), facts.days_left(now))),
        );
    }
    CheckedTree {
        node: tree.node.clone(),
        dir: dir.to_owned(),
        files: tree.files.len(),
        certificates: expiries.len(),
        first_to_expire: expiries.into_iter().min_by_key(|(_, days)| *days),
    }
}

fn tree_file(file: WalkedFile) -> TreeFile {
    TreeFile {
        path: file.path,
        mode: file.mode,
        uid: file.uid,
        contents: file.contents,
    }
}
