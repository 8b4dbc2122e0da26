//! `certs gen --client`: the certificate and key with which an application connects to etcd.
//!
//! The files stay on the operator's machine. A pair that is still valid is kept.

use std::path::{Path, PathBuf};

use etcdha_engine::Context;
use etcdha_host::files;
use etcdha_model::{ClusterSpec, PkiSpec, RefusalId, counted, shell_word};
use etcdha_pki::inspect::{self, CertificateFacts, ValidityStatus};
use etcdha_pki::{CertificateAuthority, CertificateKind, LeafRequest, Subject, TemplateSet};
use etcdha_planner::commands::issue::local_step;
use etcdha_planner::request::Existing;
use etcdha_steps::{
    Action, CaTarget, InstallCa, LeafIssue, LeafParams, MakeLeaves, Plan, Transient,
};
use jiff::Timestamp;
use zeroize::Zeroizing;

use super::generate::{CertsRequest, GenError};
use super::issuing::{load_declared_authority, load_templates};
use super::sign::ca_unusable;
use super::signer::add_presented_issuers;
use crate::Refusal;
use crate::hosts::ca_location::ca_files;
use crate::hosts::files::operator_node;

/// The files of one client.
#[derive(Clone, Debug)]
pub struct ClientFiles {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl ClientFiles {
    pub fn of(pki: &PkiSpec, name: &str) -> Self {
        let directory = pki.dir.join("clients").join(name);
        Self {
            ca: directory.join("ca.crt"),
            cert: directory.join("client.crt"),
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

/// Plans the files that these clients lack. etcd takes each name for that of a user.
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
    let mut leaves = Vec::new();
    let mut targets = Vec::new();
    for name in names {
        let client = ClientFiles::of(&spec.pki, name);
        let has_pair = files::read_optional(&client.cert)?.is_some();
        let problem = if has_pair {
            problem(request, &client, &authority)?
        } else {
            None
        };
        if let Some(problem) = &problem
            && request.existing == Existing::Keep
        {
            let what = format!("{} exists, and {problem}", client.cert.display());
            let fix = "to replace it: --force";
            return Err(Refusal::new(RefusalId::FileExists, what, fix).into());
        }
        if !has_pair || problem.is_some() {
            leaves.push(leaf(&templates, name, &client, has_pair)?);
        }
        if !has_ca(&client, &authority)? {
            let on = operator_node().name.to_string();
            targets.push(CaTarget {
                on,
                path: client.ca,
            });
        }
    }
    let mut plan = Plan {
        command: "certs gen".into(),
        headline: format!(
            "issue {} of cluster {}",
            counted(leaves.len(), "client certificate"),
            spec.name
        ),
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

fn has_ca(client: &ClientFiles, authority: &CertificateAuthority) -> Result<bool, GenError> {
    let Some(file) = files::read_optional(&client.ca)? else {
        return Ok(false);
    };
    if authority.is_trusted_by(&inspect::certificates(&file).unwrap_or_default()) {
        return Ok(true);
    }
    let what = format!(
        "{} holds another CA than the cluster's",
        client.ca.display()
    );
    let fix = "move that file away, and run this again with --force";
    Err(Refusal::new(RefusalId::ForeignCa, what, fix).into())
}

/// Says why the pair of a client needs to be replaced, if it does.
fn problem(
    request: &CertsRequest,
    client: &ClientFiles,
    authority: &CertificateAuthority,
) -> Result<Option<String>, GenError> {
    let Ok(found) = inspect::first_certificate(&files::read(&client.cert)?) else {
        return Ok(Some("is not a certificate".to_owned()));
    };
    let ca = CertificateFacts::from_der(authority.certificate_der());
    if !ca.is_ok_and(|ca| inspect::signed_by(&found, &ca).is_ok()) {
        return Ok(Some("another CA has signed it".to_owned()));
    }
    let key = Zeroizing::new(files::read_optional(&client.key)?.unwrap_or_default());
    let key = inspect::read(&key);
    if !key
        .private_keys()
        .any(|key| inspect::key_matches(&found, key) != Some(false))
    {
        return Ok(Some(format!("{} is not its key", client.key.display())));
    }
    let threshold = request.expiry_threshold.warn_days(Some(&found));
    Ok(match found.validity_at(Timestamp::now()) {
        ValidityStatus::Valid { days_left } if days_left >= threshold => None,
        _ => Some(format!(
            "it is valid until {}",
            found.not_after.strftime("%Y-%m-%d")
        )),
    })
}

/// The subject has no organization, because `system:masters` would mean something to Kubernetes.
fn leaf(
    templates: &TemplateSet,
    name: &str,
    client: &ClientFiles,
    replace: bool,
) -> Result<LeafIssue, Refusal> {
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
        replace,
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
