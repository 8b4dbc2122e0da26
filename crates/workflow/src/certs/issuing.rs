//! Turns the cluster file and the templates into certificate requests.
//!
//! Everything is resolved here, so that issuing has nothing to decide.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_host::client_key::KeyFile;
use etcdha_host::files::{self, FileError};
use etcdha_host::{HostPath, Hosts};
use etcdha_model::{CaFiles, ClusterSpec, MemberSpec, PkiSpec};
use etcdha_pki::check::extra_names;
use etcdha_pki::{
    CaRequest, CertificateAuthority, CertificateKind, IssueError, LeafRequest, NameError, Parsed,
    ProfileError, San, SanError, Strictness, Subject, TemplateDefaults, TemplateFinding,
    TemplateSet, ca_paths, check_leaf, format_lifetime, parse_lifetime,
};
use etcdha_plan::{CaIssue, LeafIssue, LeafParams, Transient, parse_key};

use super::names_in_use::Retained;
use crate::node::files::pair_in;

/// Why certificates can't be requested.
#[derive(Debug, thiserror::Error)]
pub enum IssuingError {
    /// A template or key file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A template is invalid.
    #[error(transparent)]
    Template(#[from] TemplateFinding),
    /// A profile is missing or unusable.
    #[error(transparent)]
    Profile(#[from] ProfileError),
    /// A profile rejects a request.
    #[error(transparent)]
    Issue(#[from] IssueError),
    /// A subject can't be encoded.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A name is not a valid SAN.
    #[error("{place}: {source}")]
    San {
        /// Where the name was given.
        place: String,
        /// Why.
        source: SanError,
    },
    /// A lifetime is invalid.
    #[error("{field}: {reason}")]
    Lifetime {
        /// The field of the cluster file.
        field: &'static str,
        /// What is wrong.
        reason: String,
    },
}

/// Loads the templates. Files in the operator's directory override the built-in ones, which take
/// their defaults from the cluster file.
///
/// # Errors
/// If a directory or file can't be read, or a template or lifetime is invalid.
pub(crate) fn load_templates(
    pki: &PkiSpec,
    strictness: Strictness,
) -> Result<Parsed<TemplateSet>, IssuingError> {
    let directory = pki.templates.as_deref();
    let mut own = BTreeMap::new();
    if let Some(directory) = directory {
        // A named directory that does not exist is an error, not an empty set.
        files::require_dir(directory)?;
        for name in files::list(directory)? {
            if name.ends_with(".json") {
                own.insert(name.clone(), files::read(directory.join(&name))?);
            }
        }
    }
    let shown = directory
        .map(|directory| directory.display().to_string())
        .unwrap_or_default();
    let parsed = TemplateSet::parse(&own, &shown, strictness)?;
    let defaults = TemplateDefaults {
        key_algorithm: pki.key_algorithm,
        leaf_validity: lifetime("pki.leafValidity", pki.leaf_validity.as_deref())?,
        ca_validity: lifetime("pki.caValidity", pki.ca_validity.as_deref())?,
    };
    Ok(Parsed {
        value: parsed.value.with_defaults(defaults),
        warnings: parsed.warnings,
    })
}

/// Where the CA's certificate and key are.
pub(crate) fn ca_files(pki: &PkiSpec) -> CaFiles {
    if let Some(files) = &pki.ca {
        return files.clone();
    }
    let names = ca_paths(pki.layout);
    CaFiles {
        cert: pki.dir.join(names.cert),
        key: pki.dir.join(names.key),
    }
}

/// Loads the CA that signs. The text of an error says what is wrong with which file.
///
/// # Errors
/// If a file is missing or unreadable, the passphrase is missing or wrong, the key does not match
/// the certificate, or the certificate is not a CA.
pub(crate) fn load_authority(
    cert: &HostPath,
    key: &HostPath,
    passphrase: Option<&str>,
) -> Result<CertificateAuthority, String> {
    // The certificate's file may hold the key, too.
    let read = |path: &HostPath| match KeyFile::read_optional(path) {
        Ok(Some(file)) => Ok(file),
        Ok(None) => Err(format!("{path} does not exist")),
        Err(error) => Err(format!("{error}: {}", error.source)),
    };
    let (cert_file, key_file) = (read(cert)?, read(key)?);
    let parsed = parse_key(&key_file, passphrase).map_err(|error| format!("{key}: {error}"))?;
    CertificateAuthority::from_pem(&cert_file.pem, parsed)
        .map_err(|error| format!("{cert}: {error}"))
}

/// Like [`load_authority`], for paths as the cluster file has them.
pub(crate) fn load_declared_authority(
    hosts: &Hosts,
    files: &CaFiles,
    passphrase: Option<&str>,
) -> Result<CertificateAuthority, String> {
    let (cert, key) = (hosts.resolve(&files.cert), hosts.resolve(&files.key));
    load_authority(&cert, &key, passphrase)
}

/// Describes the CA to create.
///
/// # Errors
/// If the subject can't be encoded, or a lifetime is invalid.
pub(crate) fn ca_issue(
    spec: &ClusterSpec,
    templates: &TemplateSet,
) -> Result<CaIssue, IssuingError> {
    let request = CaRequest::from_template(&templates.ca)?;
    let files = ca_files(&spec.pki);
    Ok(CaIssue {
        cert_path: files.cert,
        key_path: files.key,
        subject: request.subject.to_string(),
        lifetime: format_lifetime(request.ca.expiry),
        key_algorithm: templates.ca.key.unwrap_or_default(),
        order: Transient::new(request),
    })
}

pub(super) fn lifetime(
    field: &'static str,
    text: Option<&str>,
) -> Result<Option<jiff::SignedDuration>, IssuingError> {
    let Some(text) = text else { return Ok(None) };
    match parse_lifetime(text) {
        Ok(parsed) => Ok(Some(parsed.length)),
        Err(error) => Err(IssuingError::Lifetime {
            field,
            reason: error.to_string(),
        }),
    }
}

/// Where a leaf's files are written.
#[derive(Clone, Copy, Debug)]
pub struct LeafDestination<'a> {
    /// The node of the [`etcdha_plan::Context`] that they are written on.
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
pub(crate) fn leaf_issue(
    spec: &ClusterSpec,
    templates: &TemplateSet,
    member: &MemberSpec,
    kind: CertificateKind,
    destination: LeafDestination<'_>,
    retained: &Retained,
) -> Result<LeafIssue, IssuingError> {
    let template = templates.leaf(kind);
    let request = leaf_request(spec, templates, member, kind, retained)?;
    let paths = pair_in(destination.directory, spec, member, kind);
    let profile = templates.config.profile_for(kind)?;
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
pub(crate) fn leaf_request(
    spec: &ClusterSpec,
    templates: &TemplateSet,
    member: &MemberSpec,
    kind: CertificateKind,
    retained: &Retained,
) -> Result<LeafRequest, IssuingError> {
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
        .rfind(|it| it.name == "peer-cert-allowed-cn")?;
    let pair = |kind| pair_in(&spec.pki.host_dir, spec, member, kind);
    let names = flag.value.split(',').filter(|it| !it.is_empty());
    let name = names.min_by_key(|it| *it != member.name.as_str())?;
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
pub(crate) fn names_of(
    spec: &ClusterSpec,
    templates: &TemplateSet,
    member: &MemberSpec,
    kind: CertificateKind,
) -> Result<Vec<San>, IssuingError> {
    let mut sans = Vec::new();
    if kind.is_dialled() {
        let own = [member.name.to_string(), "localhost".to_owned()];
        let addresses = member.addresses().map(|address| address.to_string());
        let loopbacks = ["127.0.0.1".to_owned(), "::1".to_owned()];
        let named = own.into_iter().chain(addresses).chain(loopbacks);
        for name in named.chain(extra_names(spec, member, kind)) {
            let place = || format!("{}: extra name", member.name);
            let san = name.parse();
            sans.push(san.map_err(|source| IssuingError::San {
                place: place(),
                source,
            })?);
        }
    }
    sans.extend(templates.leaf(kind).hosts.iter().cloned());
    Ok(etcdha_pki::distinct_sans(sans))
}
