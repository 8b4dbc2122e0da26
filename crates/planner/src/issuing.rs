//! Turns the cluster file and the templates into requests for leaf certificates.
//!
//! Everything is resolved here, so that the step that issues them has nothing to decide.

use std::path::Path;
use std::sync::Arc;

use etcdha_inventory::PeerCa;
use etcdha_inventory::issuance::Retained;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Refusal, RefusalId};
use etcdha_pki::check::extra_names;
use etcdha_pki::{
    CertificateKind, IssueError, LeafRequest, NameError, ProfileError, San, SanError, Subject,
    TemplateSet, check_leaf, key_beside,
};
use etcdha_steps::{LeafIssue, LeafParams, Transient};

use crate::member_files::pair_in;

/// Why a leaf certificate can't be requested.
#[derive(Debug, thiserror::Error)]
pub enum LeafError {
    /// A profile is missing or unusable.
    #[error(transparent)]
    Profile(#[from] ProfileError),
    /// A profile rejects a request.
    #[error(transparent)]
    Issue(#[from] IssueError),
    /// A subject can't be encoded.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A name is not a valid SAN. `place` says where it was given.
    #[error("{place}: {source}")]
    San { place: String, source: SanError },
}

/// Where a leaf's files are written.
#[derive(Clone, Copy, Debug)]
pub struct LeafDestination<'a> {
    /// The node of the engine's context that they are written on.
    pub on: &'a str,
    /// The certificate directory there.
    pub directory: &'a Path,
    /// True if an existing pair is replaced.
    pub replace: bool,
}

/// Describes a leaf certificate to issue.
///
/// # Errors
/// If the templates or names do not allow it.
pub fn leaf_issue(
    spec: &ClusterSpec,
    templates: &TemplateSet,
    member: &MemberSpec,
    kind: CertificateKind,
    destination: LeafDestination<'_>,
    retained: &Retained,
) -> Result<LeafIssue, LeafError> {
    let template = templates.leaf(kind);
    let request = leaf_request(spec, templates, member, kind, retained)?;
    let paths = pair_in(destination.directory, spec, member, kind);
    let mut profile = templates.config.profile_for(kind)?;
    // The built-in templates only have a default. They don't ask to change an existing lifetime.
    let is_requested = spec.pki.leaf_validity.is_some() || spec.pki.templates.is_some();
    if let Some(lifetime) = retained.lifetime.filter(|_| !is_requested) {
        profile.expiry = lifetime + profile.backdate;
    }
    check_leaf(&profile, &request)?;
    Ok(LeafIssue {
        on: destination.on.to_owned(),
        node: member.name.to_string(),
        kind: kind.to_string(),
        cert_path: paths.cert,
        key_path: paths.key,
        replace: destination.replace,
        keeps_key: false,
        expect: None,
        subject: request.subject.to_string(),
        names: request.sans.iter().map(ToString::to_string).collect(),
        profile: profile.name.clone(),
        key_algorithm: template.key.unwrap_or_default(),
        order: Transient::new(LeafParams {
            profile,
            request,
            authority: None,
        }),
    })
}

/// Subject and names of a leaf.
///
/// # Errors
/// If the templates or names do not allow it.
pub fn leaf_request(
    spec: &ClusterSpec,
    templates: &TemplateSet,
    member: &MemberSpec,
    kind: CertificateKind,
    retained: &Retained,
) -> Result<LeafRequest, LeafError> {
    let mut with_names = member.clone();
    with_names.extra_names.extend_from_slice(&retained.names);
    let template = templates.leaf(kind);
    let subject = Subject {
        common_name: Some(
            allowed_peer_name(spec, member, kind)
                .unwrap_or_else(|| common_name(templates, member, kind)),
        ),
        ..template.subject.clone()
    };
    Ok(LeafRequest {
        subject: retained
            .subject
            .clone()
            .map_or_else(|| subject.to_name(), Ok)?,
        sans: names_of(spec, templates, &with_names, kind)?,
        crl_url: template.crl_url.clone(),
    })
}

/// The common name that peers require of this certificate, if any.
fn allowed_peer_name(
    spec: &ClusterSpec,
    member: &MemberSpec,
    kind: CertificateKind,
) -> Option<String> {
    let flag = spec
        .etcd
        .extra_args
        .iter()
        .rfind(|argument| argument.name == "peer-cert-allowed-cn")?;
    let pair = |kind| pair_in(&spec.pki.host_dir, spec, member, kind);
    let names = flag.value.split(',').filter(|name| !name.is_empty());
    let name = names.min_by_key(|name| *name != member.name.as_str())?;
    (pair(kind) == pair(CertificateKind::Peer)).then(|| name.to_owned())
}

fn common_name(templates: &TemplateSet, member: &MemberSpec, kind: CertificateKind) -> String {
    let own = templates.leaf(kind).subject.common_name.clone();
    let default = || {
        kind.common_name()
            .map_or_else(|| member.name.to_string(), str::to_owned)
    };
    own.filter(|name| !name.is_empty()).unwrap_or_else(default)
}

/// The names and addresses of a leaf: the node's own first, then those of the template.
///
/// # Errors
/// If a name is not a valid SAN.
pub fn names_of(
    spec: &ClusterSpec,
    templates: &TemplateSet,
    member: &MemberSpec,
    kind: CertificateKind,
) -> Result<Vec<San>, LeafError> {
    let mut sans = Vec::new();
    if kind.is_dialled() {
        let own = [member.name.to_string(), "localhost".to_owned()];
        let addresses = member.addresses().map(|address| address.to_string());
        let loopbacks = ["127.0.0.1".to_owned(), "::1".to_owned()];
        let named = own.into_iter().chain(addresses).chain(loopbacks);
        for name in named.chain(extra_names(spec, member, kind)) {
            let place = || format!("{}: extra name", member.name);
            let san = name.parse();
            sans.push(san.map_err(|source| LeafError::San {
                place: place(),
                source,
            })?);
        }
    }
    sans.extend(templates.leaf(kind).hosts.iter().cloned());
    Ok(etcdha_pki::distinct_sans(sans))
}

/// Lets the CA for peers sign a leaf, if there is such a CA and the leaf is a peer's.
///
/// # Errors
/// `foreign-ca`, if its key can't be used.
pub fn assign_peer_ca(
    peer_ca: Option<&PeerCa>,
    kind: CertificateKind,
    leaf: LeafIssue,
) -> Result<LeafIssue, Refusal> {
    let Some(ca) = peer_ca.filter(|_| kind == CertificateKind::Peer) else {
        return Ok(leaf);
    };
    match &ca.signer {
        Ok(signer) => Ok(leaf.signed_by(Arc::clone(signer))),
        Err(why) => {
            let what = format!(
                "{} needs a certificate from the separate CA for peers, {}, but {why}",
                leaf.node,
                ca.path.display()
            );
            let fix = format!(
                "put the CA's key at {} on one member, or a valid pair at {} on {}",
                key_beside(&ca.path).display(),
                leaf.cert_path.display(),
                leaf.node
            );
            Err(Refusal::new(RefusalId::ForeignCa, what, fix))
        }
    }
}

/// The plan note for a command that signs with another node's copy of the CA.
pub fn ca_fallback_note(fallback_node: &NodeName) -> String {
    format!("The CA's key is not where pki.ca says, so the copy on {fallback_node} signs.")
}
/// Returns the refusal for a certificate whose successor would bypass `issuer`.
pub fn chain_would_drop(node: &NodeName, certificate: &Path, issuer: &str) -> Refusal {
    let what = format!(
        "{node}: {} was issued by the intermediate CA {issuer}, and pki.ca names a root, so a \
         renewal would drop its chain",
        certificate.display()
    );
    let fix = "name that CA and its key under pki.ca, or have its owner renew the certificate";
    Refusal::new(RefusalId::ForeignCa, what, fix)
}
