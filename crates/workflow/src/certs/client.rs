//! `certs gen --client`: the certificate and key with which an application connects to etcd.
//!
//! The files stay on the operator's machine. A pair that is still valid is kept, except by a renewal.

use std::path::{Path, PathBuf};

use etcdha_engine::Context;
use etcdha_host::files::{self, FileError};
use etcdha_host::stat;
use etcdha_model::{ClusterSpec, PkiSpec, RefusalId, Sha256, counted, hex, shell_word};
use etcdha_pki::inspect::{self, CertificateFacts, ValidityStatus};
use etcdha_pki::{
    CertificateAuthority, CertificateKind, LeafRequest, RevocationList, Subject, TemplateSet,
    reserved_peer_name,
};
use etcdha_planner::commands::cert_lifetime::applications::{handover, keep_replaced};
use etcdha_planner::commands::issue::local_step;
use etcdha_planner::request::Existing;
use etcdha_steps::{
    Action, CaTarget, FileExpectation, InstallCa, LeafIssue, LeafParams, MakeLeaves, Plan,
    RemoveFile, Step, Transient,
};
use jiff::Timestamp;
use zeroize::Zeroizing;

use super::generate::{CertsRequest, GenError};
use super::inventory::read_certificate_files;
use super::issuing::{load_declared_authority, load_templates};
use super::revocation_lists;
use super::sign::ca_unusable;
use super::signer::add_presented_issuers;
use crate::hosts::ca_location::ca_files;
use crate::hosts::files::operator_node;
use crate::{Cluster, Refusal};

/// The files of one client.
#[derive(Clone, Debug)]
pub struct ClientFiles {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl ClientFiles {
    pub(super) const CERT: &str = "client.crt";

    /// The directory that has one for each client.
    pub(super) fn parent(pki: &PkiSpec) -> PathBuf {
        pki.dir.join("clients")
    }

    pub fn of(pki: &PkiSpec, name: &str) -> Self {
        let directory = Self::parent(pki).join(name);
        Self {
            ca: directory.join("ca.crt"),
            cert: directory.join(Self::CERT),
            key: directory.join("client.key"),
        }
    }
}

/// Returns the command with which a client that has these files asks for the members' health.
pub fn etcdctl_command(spec: &ClusterSpec, program: &Path, files: &ClientFiles) -> String {
    let urls = spec
        .etcd_members()
        .map(|it| spec.client_url(it).to_string());
    let urls = Vec::from_iter(urls).join(",");
    let mut command = format!("{} --endpoints {}", shell_word(program), shell_word(&urls));
    if spec.etcd.client_tls {
        for (flag, path) in [
            ("cacert", &files.ca),
            ("cert", &files.cert),
            ("key", &files.key),
        ] {
            command += &format!(" --{flag} {}", shell_word(path));
        }
    }
    command + " endpoint health"
}

/// Returns the clients that a renewal covers: those that the members accept, and whose keys are here.
///
/// # Errors
/// A file can't be read.
pub fn renewable(spec: &Cluster) -> Result<Vec<String>, FileError> {
    let mut names = Vec::new();
    if !stat::exists(ClientFiles::parent(&spec.pki))? {
        return Ok(names);
    }
    for application in read_certificate_files(spec)?.accepted_applications() {
        if stat::exists(ClientFiles::of(&spec.pki, &application.name).key)? {
            names.push(application.name.clone());
        }
    }
    Ok(names)
}

/// Plans the files that these clients lack, or their renewal. etcd takes each name for that of a user.
///
/// # Errors
/// The CA can't sign, a template is wrong, or a client has files that are not valid and may not be
/// replaced.
pub fn plan(request: &CertsRequest, names: &[String]) -> Result<(Plan, Context), GenError> {
    let spec = &request.spec;
    let templates = load_templates(&spec.pki, request.strictness)?.value;
    let passphrase = request.passphrase.as_deref().map(String::as_str);
    let authority = load_declared_authority(&spec.hosts, &ca_files(&spec.pki), passphrase);
    let mut authority = authority.map_err(ca_unusable)?;
    add_presented_issuers(spec, &mut authority);
    let revoked = revocation_lists::of_ca(spec)?;
    let (mut leaves, mut targets) = (Vec::new(), Vec::new());
    let (mut steps, mut notes) = (Vec::new(), Vec::new());
    for name in names {
        ensure_no_peer_name(spec, name)?;
        let client = ClientFiles::of(&spec.pki, name);
        if let Some(file) = files::read_optional(&client.cert)? {
            let old = inspect::first_certificate(&file).ok();
            let flaw = flaw(old.as_ref(), &client, &authority, revoked.as_ref())?;
            let keeps_key = flaw.is_none() && request.existing.only_renews() && !request.new_keys;
            let problem = flaw.or_else(|| old.as_ref().and_then(|old| nearing_end(request, old)));
            if is_replaced(request, &client, problem)? {
                steps.extend(old.map(|old| keep_replaced(&client.cert, &old)));
                notes.push(handover(name, &client.cert));
                leaves.push(LeafIssue {
                    replace: true,
                    keeps_key,
                    expect: Some(FileExpectation::of(&file)),
                    ..leaf(&templates, name, &client)?
                });
            }
        } else {
            leaves.push(leaf(&templates, name, &client)?);
        }
        let ca = files::read_optional(&client.ca)?;
        let held = inspect::certificates(ca.as_deref().unwrap_or_default()).unwrap_or_default();
        if !authority.is_trusted_by(&held) {
            steps.extend(
                ca.map(|ca| remove_other_ca(request, &client, &ca))
                    .transpose()?,
            );
            targets.push(CaTarget {
                on: operator_node().name.to_string(),
                path: client.ca,
            });
        }
    }
    let mut plan = Plan {
        command: "certs gen".into(),
        headline: format!(
            "issue {} of cluster {} for {}",
            counted(leaves.len(), "client certificate"),
            spec.name,
            etcdha_model::some_of(leaves.iter().map(|leaf| leaf.subject.as_str()))
        ),
        steps,
        notes,
        ..Plan::default()
    };
    if !leaves.is_empty() {
        plan.steps
            .push(local_step(Action::MakeLeaves(MakeLeaves { leaves })));
    }
    if !targets.is_empty() {
        plan.steps
            .push(local_step(Action::InstallCa(InstallCa { targets })));
    }
    let context = Context {
        nodes: vec![operator_node()],
        hosts: spec.hosts.clone(),
        authority: Some(authority),
        ..Context::default()
    };
    Ok((plan, context))
}

/// Go before 1.15, with which most of etcd 3.4 was built, takes the common name for a host name if a
/// certificate has no other.
fn ensure_no_peer_name(spec: &ClusterSpec, name: &str) -> Result<(), Refusal> {
    if !name.eq_ignore_ascii_case(reserved_peer_name(Some(spec))) {
        return Ok(());
    }
    let what = format!("{name} is the name by which the members know their peers");
    Err(Refusal::new(
        RefusalId::RequestRefused,
        what,
        "choose another name",
    ))
}

/// Decides whether a pair that exists gets a successor.
fn is_replaced(
    request: &CertsRequest,
    client: &ClientFiles,
    problem: Option<String>,
) -> Result<bool, Refusal> {
    match problem {
        None => Ok(request.existing == Existing::Renew),
        Some(problem) if request.existing == Existing::Keep => {
            let what = format!("{} exists, and {problem}", client.cert.display());
            Err(Refusal::new(
                RefusalId::FileExists,
                what,
                "to replace it: --force",
            ))
        }
        Some(_) => Ok(true),
    }
}

/// A rotation of an earlier release has left the old CA there.
fn remove_other_ca(
    request: &CertsRequest,
    client: &ClientFiles,
    ca: &[u8],
) -> Result<Step, Refusal> {
    let path = client.ca.display();
    if request.existing == Existing::Keep {
        let what = format!("{path} holds another CA than the cluster's");
        return Err(Refusal::new(
            RefusalId::ForeignCa,
            what,
            "to replace it: --force",
        ));
    }
    Ok(local_step(Action::RemoveFile(RemoveFile {
        what: format!("the other CA in {path}"),
        path: client.ca.clone(),
        mode: 0o644,
        sha256: hex(&Sha256::digest(ca)),
    })))
}

/// Says why a client needs a new key and certificate, if it does.
fn flaw(
    found: Option<&CertificateFacts>,
    client: &ClientFiles,
    authority: &CertificateAuthority,
    revoked: Option<&RevocationList>,
) -> Result<Option<String>, FileError> {
    let Some(found) = found else {
        return Ok(Some("is not a certificate".to_owned()));
    };
    let ca = CertificateFacts::from_der(authority.certificate_der());
    if !ca.is_ok_and(|ca| inspect::signed_by(found, &ca).is_ok()) {
        return Ok(Some("another CA has signed it".to_owned()));
    }
    if revoked.is_some_and(|list| list.contains(&found.serial)) {
        return Ok(Some("it is revoked".to_owned()));
    }
    let key = Zeroizing::new(files::read_optional(&client.key)?.unwrap_or_default());
    let key = inspect::read(&key);
    let mut keys = key.private_keys();
    let has_key = keys.any(|key| inspect::key_matches(found, key) != Some(false));
    Ok((!has_key).then(|| format!("{} is not its key", client.key.display())))
}

fn nearing_end(request: &CertsRequest, found: &CertificateFacts) -> Option<String> {
    let threshold = request.expiry_threshold.warn_days(Some(found));
    match found.validity_at(Timestamp::now()) {
        ValidityStatus::Valid { days_left } if days_left >= threshold => None,
        _ => Some(format!(
            "it is valid until {}",
            found.not_after.strftime("%Y-%m-%d")
        )),
    }
}

/// The subject has no organization, because `system:masters` would mean something to Kubernetes.
fn leaf(templates: &TemplateSet, name: &str, client: &ClientFiles) -> Result<LeafIssue, Refusal> {
    let unusable =
        |why: String| Refusal::new(RefusalId::TemplateUnusable, why, "correct the template");
    let kind = CertificateKind::HealthcheckClient;
    let profile = templates.config.profile_for(kind);
    let profile = profile.map_err(|error| unusable(error.to_string()))?;
    let subject = Subject {
        common_name: Some(name.to_owned()),
        ..Subject::default()
    };
    let request = LeafRequest {
        subject: subject
            .to_name()
            .map_err(|error| unusable(error.to_string()))?,
        sans: Vec::new(),
        crl_url: None,
    };
    Ok(LeafIssue {
        on: operator_node().name.to_string(),
        node: name.to_owned(),
        kind: "client".to_owned(),
        cert_path: client.cert.clone(),
        key_path: client.key.clone(),
        replace: false,
        keeps_key: false,
        expect: None,
        subject: request.subject.to_string(),
        names: Vec::new(),
        profile: profile.name.clone(),
        key_algorithm: templates.leaf(kind).key.unwrap_or_default(),
        order: Transient::new(LeafParams {
            profile,
            request,
            authority: None,
        }),
    })
}
