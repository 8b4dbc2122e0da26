//! Renewal by a CA whose key etcdha does not have: `certs csr --all` makes a request for each
//! certificate, and `certs renew --all` installs what the issuer returns.
//!
//! Invariant: the keys stay the same, so a certificate fits whenever it comes back.
//!
//! What the issuer returns takes the place of etcdha's own signature in the same plan, if it has the
//! old subject, names and usages.

use std::path::{Path, PathBuf};

use etcdha_engine::{load_credentials, parse_key};
use etcdha_host::client_key::{ClientIdentity, KeyFile};
use etcdha_host::files;
use etcdha_host::node::Node;
use etcdha_inventory::certificate_files::{CertificateFile, CertificateUse};
use etcdha_model::{NodeName, RefusalId, counted};
use etcdha_pki::inspect::{CertificateFacts, first_certificate, signed_by};
use etcdha_pki::{Name, San, SigningRequest, key_beside};
use etcdha_planner::commands::cert_lifetime::ensure_usable;
use etcdha_steps::certificate_file::pem;
use etcdha_steps::{Action, CredentialFiles, FileExpectation, Plan, Step, Target, WriteFile};

use crate::certs::inventory::node_of;
use crate::{Cluster, ObserveError, Refusal};

/// A request for the successor of a certificate.
#[derive(Clone, Debug)]
pub struct RenewalRequest {
    pub node: NodeName,
    /// Where the request is or will be, on the operator's machine.
    pub path: PathBuf,
    /// The file on the node that has the key.
    pub key_path: PathBuf,
    pub certificate: CertificateFacts,
    /// True if an earlier run has made it.
    pub exists: bool,
}

/// The directory of the requests, and of the certificates that come back.
pub fn directory(spec: &Cluster) -> PathBuf {
    spec.pki.dir.join("requests")
}

/// Plans a request for each certificate on `nodes`, or on all nodes, that etcdha can't sign itself.
///
/// # Errors
/// The key of such a certificate can't be used.
pub fn plan(
    spec: &Cluster,
    observed: &CertificateUse,
    nodes: &[NodeName],
) -> Result<(Plan, Vec<RenewalRequest>), ObserveError> {
    ensure_usable(observed)?;
    let mut requests: Vec<RenewalRequest> = Vec::new();
    let mut steps = Vec::new();
    for file in &observed.stored.files {
        let node = &file.node;
        let is_selected = spec.member(node).is_some() && (nodes.is_empty() || nodes.contains(node));
        if !is_selected || file.is_rotated_by_kubelet(observed.now) {
            continue;
        }
        let leaves = file.chains.iter().filter_map(|chain| chain.first());
        for leaf in leaves.filter(|leaf| !leaf.is_ca() && !can_sign(observed, leaf)) {
            if requests.iter().any(|request| request.certificate == *leaf) {
                continue;
            }
            let (key_path, wanted) = signing_request(spec, file, leaf)?;
            let path = unused_path(&directory(spec).join(node.as_str()), &file.path, &requests);
            let old = files::read_optional(&path)?;
            let found = old
                .as_deref()
                .and_then(|bytes| SigningRequest::from_bytes(bytes).ok());
            let exists = found.is_some_and(|found| {
                found.public_key() == wanted.public_key()
                    && found.subject() == wanted.subject()
                    && found.sans() == wanted.sans()
            });
            let write = WriteFile {
                what: path.display().to_string(),
                path: path.clone(),
                mode: 0o644,
                contents: wanted.pem().into(),
                expect: old
                    .as_deref()
                    .map_or(FileExpectation::Absent, FileExpectation::of),
                starts: None,
            };
            steps.extend((!exists).then(|| Step::new(Target::Operator, Action::WriteFile(write))));
            requests.push(RenewalRequest {
                node: node.clone(),
                path,
                key_path,
                certificate: leaf.clone(),
                exists,
            });
        }
    }
    let away = observed.stored.unreachable.iter();
    let plan = Plan {
        command: "certs csr".into(),
        headline: format!(
            "make {} for cluster {}",
            counted(steps.len(), "signing request"),
            spec.name
        ),
        steps,
        notes: away
            .map(|name| format!("{name} can't be reached, and gets no requests."))
            .collect(),
        ..Plan::default()
    };
    Ok((plan, requests))
}

fn can_sign(observed: &CertificateUse, leaf: &CertificateFacts) -> bool {
    let mut issuers = observed.stored.certificates();
    issuers.any(|ca| ca.is_ca() && observed.authority(ca).is_some() && signed_by(leaf, ca).is_ok())
}

/// Names a request after its certificate's file, such as `admin.csr` or `etcd-peer.csr`.
fn unused_path(directory: &Path, file: &Path, taken: &[RenewalRequest]) -> PathBuf {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let prefix = if file.parent().is_some_and(|parent| parent.ends_with("etcd")) {
        "etcd-"
    } else {
        ""
    };
    let mut path = directory.join(format!("{prefix}{stem}.csr"));
    let mut number = 1;
    while taken.iter().any(|request| request.path == path) {
        number += 1;
        path = directory.join(format!("{prefix}{stem}-{number}.csr"));
    }
    path
}

/// Returns the path of a certificate's key, and a request with its subject and names. The node signs it.
fn signing_request(
    spec: &Cluster,
    file: &CertificateFile,
    leaf: &CertificateFacts,
) -> Result<(PathBuf, SigningRequest), Refusal> {
    let unusable = |why: &dyn std::fmt::Display| {
        let what = format!("no request can be made for {}: {why}", file.shown.display());
        let fix = "put its unencrypted key beside it, or name only the other nodes";
        Refusal::new(RefusalId::KeyUnusable, what, fix)
    };
    let (path, key) = read_key(&node_of(spec, file), file).map_err(|why| unusable(&why))?;
    ClientIdentity::from_pem(pem(std::slice::from_ref(leaf)).as_bytes(), &key)
        .map_err(|error| unusable(&error))?;
    let key = parse_key(&key, None).map_err(|error| unusable(&error))?;
    let subject = Name::from_der(&leaf.subject.der).map_err(|error| unusable(&error))?;
    let names = leaf.extensions.names.iter().map(|name| name.parse::<San>());
    let names = names
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| unusable(&error))?;
    let request =
        SigningRequest::create(&key, &subject, &names).map_err(|error| unusable(&error))?;
    Ok((path, request))
}

fn read_key(node: &Node, file: &CertificateFile) -> Result<(PathBuf, KeyFile), String> {
    if file
        .path
        .extension()
        .is_some_and(|extension| extension == "conf")
    {
        let kubeconfig = CredentialFiles::Kubeconfig {
            on: node.name.to_string(),
            path: file.path.clone(),
        };
        let credentials = load_credentials(&kubeconfig, std::slice::from_ref(node))
            .map_err(|error| error.to_string())?;
        let (_, key) = credentials.identity.ok_or("it has no key")?;
        return Ok((file.path.clone(), key));
    }
    let path = file.key.clone().unwrap_or_else(|| key_beside(&file.path));
    let key =
        KeyFile::read(node.path(&path)).map_err(|error| format!("{error}: {}", error.source))?;
    Ok((path, key))
}

/// Reads the certificates that lie beside the requests.
pub(super) fn read_returned(
    spec: &Cluster,
) -> Result<Vec<(PathBuf, CertificateFacts)>, ObserveError> {
    let mut returned = Vec::new();
    for node in &spec.members {
        let directory = directory(spec).join(node.name.as_str());
        for name in files::list(&directory)? {
            let path = directory.join(name);
            if !path
                .extension()
                .is_some_and(|extension| extension == "crt" || extension == "pem")
            {
                continue;
            }
            let certificate = first_certificate(&files::read(&path)?).map_err(|error| {
                let fix = "put the certificate there as PEM, or remove the file";
                Refusal::new(
                    RefusalId::CertificateUnreadable,
                    format!("{}: {error}", path.display()),
                    fix,
                )
            })?;
            returned.push((path, certificate));
        }
    }
    Ok(returned)
}
