//! Picks from the list of a node's files those with the cluster's certificates.
//!
//! A setting may show that a file has such a certificate. Any other file counts only if it has a CA of
//! the cluster, or a leaf that one has signed. So a certificate that was bought is left alone.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::certificate_files::{
    APISERVER, CONTROLLER_MANAGER, CertificateFile, CertificateFiles, ETCD, SCHEDULER,
    kubernetes_dir,
};
use etcdha_inventory::needed_files::{FileKind, Need, NeededFile, NeededFiles, Trust};
use etcdha_model::{Endpoint, EtcdUrl, MemberSpec, Scheme};
use etcdha_pki::inspect::{self, CertificateFacts, signed_by};
use etcdha_pki::key_beside;
use etcdha_steps::key_rotation::MovedFiles;
use zeroize::Zeroizing;

use super::inventory::Candidate;
use crate::Cluster;
use crate::apiserver::nodes::find_manifest;
use crate::hosts::files::if_readable;
use crate::hosts::needed_files::{self, is_small_file};

/// Reads those files of a node, beginning with the `declared` ones. Its CAs' keys, its moved files and
/// its other pods go into `inventory`.
pub(super) fn read(
    spec: &Cluster,
    member: &MemberSpec,
    setup: Option<&EtcdSetup>,
    declared: Vec<Candidate>,
    inventory: &mut CertificateFiles,
) -> Result<Vec<Candidate>, FileError> {
    let node = spec.node(member);
    let needed = needed_files::read(&node, setup, &kubernetes_dir(spec))?;
    let list = &needed.list;
    let apiserver = match find_manifest(&node, member, spec)? {
        FoundManifest::One(manifest) => Some(manifest.settings.url.endpoint()),
        _ => None,
    };
    let (mut certain, mut possible) = (Vec::new(), Vec::new());
    declared
        .into_iter()
        .for_each(|it| it.merge_into(&mut certain));
    for file in list
        .iter()
        .filter(|it| may_have_certificate(it, apiserver.is_some()))
    {
        let mut candidate = candidate(&node, list, file);
        let server = server_of(spec, member, file, apiserver.as_ref());
        candidate.file.servers.extend(server);
        let is_certain = file.trust.is_some() || file.program == ETCD;
        candidate.merge_into(if is_certain {
            &mut certain
        } else {
            &mut possible
        });
    }
    let authorities = list.signing_authorities();
    for [path, key] in authorities.iter().filter(|_| apiserver.is_some()).cloned() {
        let mut candidate = Candidate::at(&node, path, false);
        candidate.file.key = Some(key);
        candidate.merge_into(&mut certain);
    }
    if !member.is_worker() {
        inventory
            .signing_authorities
            .insert(node.name.clone(), authorities);
    }
    let moved = MovedFiles(list.moved.clone());
    inventory.moved.insert(node.name.clone(), moved);

    let mut files = Vec::new();
    for candidate in certain {
        files.extend(candidate.read()?);
    }
    for candidate in possible {
        add_if_of_cluster(&node, list, candidate, &mut files)?;
    }
    for pod in needed.pods.others {
        let mut readers = files.iter().flat_map(|it| &it.file.readers);
        if let Some(name) = readers.find(|name| **name == pod.name()) {
            inventory.other_pods.insert((node.name.clone(), *name), pod);
        }
    }
    Ok(files)
}

fn may_have_certificate(file: &NeededFile, has_apiserver: bool) -> bool {
    let is_of_component = [APISERVER, CONTROLLER_MANAGER, SCHEDULER].contains(&&*file.program);
    match file.kind {
        FileKind::Kubeconfig | FileKind::OfOtherPod => true,
        // Other installers keep etcd's own ca.crt in kubeadm's directory.
        _ if is_of_component && !has_apiserver => false,
        FileKind::Authority | FileKind::Certificate | FileKind::CertificateWithKey => true,
        // A flag that etcdha does not know may name one, such as a webhook's kubeconfig.
        FileKind::CommonSettings => is_of_component && file.usage.need != Need::Content,
        _ => false,
    }
}

fn candidate(node: &Node, list: &NeededFiles, file: &NeededFile) -> Candidate {
    // What a file without a known purpose is for shows in its certificates.
    let is_for_etcd = matches!(file.trust, None | Some(Trust::Etcd | Trust::EtcdPeers));
    let mut candidate = Candidate::at(node, file.path.clone(), is_for_etcd);
    candidate.file.is_kubeconfig = file.kind == FileKind::Kubeconfig;
    candidate.file.key = match file.kind {
        FileKind::Kubeconfig | FileKind::CertificateWithKey => Some(file.path.clone()),
        FileKind::Certificate => {
            let kind = FileKind::PrivateKey(file.path.clone());
            let key = list.read_by(&file.program).find(|it| it.kind == kind);
            key.map(|it| it.path.clone())
        }
        _ => None,
    };
    if file.usage.needs_restart {
        candidate.file.readers.push(lasting(&file.program));
    }
    candidate
}

/// Returns the port that presents a file, with its program.
fn server_of(
    spec: &Cluster,
    member: &MemberSpec,
    file: &NeededFile,
    apiserver: Option<&Endpoint>,
) -> Option<(&'static str, Endpoint)> {
    let EtcdUrl { scheme, host, port } = match (file.program.as_str(), file.usage.setting.as_str())
    {
        (APISERVER, "tls-cert-file") => return Some((APISERVER, apiserver?.clone())),
        (ETCD, "cert-file") => spec.client_url(member).0,
        (ETCD, "peer-cert-file") => spec.peer_url(member).0,
        _ => return None,
    };
    (scheme == Scheme::Https).then_some((ETCD, Endpoint { host, port }))
}

fn add_if_of_cluster(
    node: &Node,
    list: &NeededFiles,
    candidate: Candidate,
    files: &mut Vec<Candidate>,
) -> Result<(), FileError> {
    if files.iter().any(|it| it.file.path == candidate.file.path) {
        candidate.merge_into(files);
        return Ok(());
    }
    if !is_small_file(node, &candidate.file.path)? {
        return Ok(());
    }
    let Some(mut found) = if_readable(candidate.read())?.flatten() else {
        return Ok(());
    };
    let is_issued_by = |ca: &CertificateFacts| {
        let mut held = found.file.certificates();
        ca.is_ca() && held.any(|it| it.is_same_ca(ca) || signed_by(it, ca).is_ok())
    };
    let issuers = files.iter().map(|it| &it.file);
    let issuers = Vec::from_iter(issuers.filter(|file| file.certificates().any(is_issued_by)));
    // A bundle that also has other CAs, such as the system's, is the operator's. Those may have expired.
    let is_known = |ca: &CertificateFacts| {
        let mut known = files.iter().flat_map(|it| it.file.certificates());
        known.any(|it| it.is_same_ca(ca))
    };
    let is_bundle = found.file.certificates().all(CertificateFacts::is_ca);
    if issuers.is_empty() || (is_bundle && !found.file.certificates().all(is_known)) {
        return Ok(());
    }
    found.file.is_for_etcd = issuers.iter().all(|file| file.is_for_etcd);
    if found.file.key.is_none() {
        found.file.key = find_key(node, list, &found.file)?;
    }
    files.push(found);
    Ok(())
}

/// Looks for the key of a leaf in its own file, beside it, and in the other files of its readers.
fn find_key(
    node: &Node,
    list: &NeededFiles,
    file: &CertificateFile,
) -> Result<Option<PathBuf>, FileError> {
    let Some(leaf) = file.certificates().find(|it| !it.is_ca()) else {
        return Ok(None);
    };
    if file.is_kubeconfig {
        return Ok(Some(file.path.clone()));
    }
    let of_readers = file.readers.iter().flat_map(|name| list.read_by(name));
    let unknown =
        of_readers.filter(|it| !it.kind.is_credential() && it.usage.need != Need::Content);
    let nearest = [file.path.clone(), key_beside(&file.path)].into_iter();
    for path in nearest.chain(unknown.map(|it| it.path.clone())) {
        if !is_small_file(node, &path)? {
            continue;
        }
        let bytes = Zeroizing::new(if_readable(node.read(&path))?.flatten().unwrap_or_default());
        let contents = inspect::read(&bytes);
        let mut public = contents.private_keys().flat_map(|key| &key.public_key);
        if public.any(|key| key.same_key(&leaf.public_key)) {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// Planners name programs by constants, but the name of another pod comes from its manifest. Each name
/// is stored once, so that a command which keeps running does not grow.
fn lasting(name: &str) -> &'static str {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    let stored = names.get(name).copied();
    let stored = stored.unwrap_or_else(|| name.to_owned().leak());
    names.insert(stored);
    stored
}
