//! `certs sign`: issues certificates for signing requests, according to a profile.
//!
//! Planning signs each request once as a trial and discards the certificate, so whatever the
//! profile refuses or drops is reported before anything is written.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{Hosts, stat};
use etcdha_model::request::{SetupRequest, WorkflowRequest};
use etcdha_model::{CaFiles, Host, PkiSpec, RefusalId, advice, counted, node_path};
use etcdha_pki::inspect::{self, CertificateFacts, RequestFacts, ValidityStatus};
use etcdha_pki::{
    CertificateAuthority, CertificateKind, CsrError, IssueError, Name, PairPaths, Profile, San,
    SignOverrides, SigningRequest, Strictness, TemplateFinding, TemplateSet, ca_of_request,
    kind_of_request, pairs_of_request, sign_request,
};
use etcdha_planner::commands::issue::local_step;
use etcdha_steps::{
    Action, CaTarget, FileExpectation, InstallCa, Plan, RequestSign, SignParams, Transient,
};
use jiff::Timestamp;
use zeroize::Zeroizing;

use super::issuing::{load_declared_authority, load_templates};
use super::on_host::ExpiryThreshold;
use crate::hosts::ca_location::ca_files;
use crate::hosts::files::operator_node;
use crate::{IssuingError, Refusal};

/// The operator's options.
#[derive(Clone, Debug)]
pub struct SignOptions {
    /// Where the CA is, and the templates.
    pub pki: PkiSpec,
    /// The connections, for a CA on another host.
    pub hosts: Hosts,
    /// Passphrase of the CA's key, if it is encrypted.
    pub passphrase: Option<Zeroizing<String>>,
    /// The requests' files.
    pub requests: Vec<PathBuf>,
    /// The output directory; by default each certificate goes beside its request.
    pub out: Option<PathBuf>,
    /// The kind of all certificates, instead of inferring it from the file names.
    pub kind: Option<CertificateKind>,
    /// The signing profile, instead of the kind's.
    pub profile: Option<String>,
    /// Names and addresses instead of those in the request.
    pub names: Option<Vec<San>>,
    /// The name that only a peer's certificate may be valid for.
    pub peer_name: String,
    /// Whether existing certificates are replaced.
    pub replace: bool,
    /// How close to expiry a certificate stops counting as valid.
    pub expiry_threshold: ExpiryThreshold,
    /// How to treat template errors that cfssl ignores.
    pub strictness: Strictness,
}

/// The observed requests and CA.
#[derive(Debug)]
pub struct SignObservation {
    /// The requests, in order.
    pub requests: Vec<Candidate>,
    pub ca_files: CaFiles,
    /// The CA that signs.
    pub authority: CertificateAuthority,
    /// Warnings about the templates.
    pub warnings: Vec<TemplateFinding>,
    /// The only node of the plan's context.
    pub context_nodes: Vec<Node>,
}

/// A request that can be signed.
#[derive(Debug)]
pub struct Candidate {
    /// Its file.
    pub path: PathBuf,
    /// Where its certificate goes.
    pub cert_path: PathBuf,
    /// Where the CA's certificate belongs, if it is not there.
    pub ca_path: Option<PathBuf>,
    /// What will be in the certificate.
    pub trial: CertificateFacts,
    /// How the certificate differs from the request.
    pub notes: Vec<String>,
    /// The state of the existing certificate.
    pub existing: ExistingCertificate,
    /// The digest of the existing certificate file.
    pub expect: Option<FileExpectation>,
    request: SigningRequest,
    profile: Profile,
    overrides: SignOverrides,
}

/// The state of a certificate at the output path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExistingCertificate {
    /// There is none.
    Missing,
    /// It is what signing the request would give.
    Valid,
    /// It differs from that; holds the reasons.
    Invalid(Vec<String>),
}

/// Why requests are not signed.
#[derive(Debug, thiserror::Error)]
pub enum SignError {
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The templates are wrong, or lack the profile.
    #[error(transparent)]
    Issuing(#[from] IssuingError),
    /// A file is not a valid signing request.
    #[error("{}: {error}", path.display())]
    Input {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        error: CsrError,
    },
    /// The certificate kind can't be inferred from the file name.
    #[error("{}: its name does not tell what the certificate is for", path.display())]
    Kind {
        /// The file.
        path: PathBuf,
    },
    /// Two requests for one certificate.
    #[error("{} and {} would both become {}", one.display(), other.display(), cert.display())]
    Collision {
        /// The first.
        one: PathBuf,
        /// The second.
        other: PathBuf,
        /// The certificate.
        cert: PathBuf,
    },
    /// etcdha chose not to sign.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// Reads the requests, the CA and existing certificates, and signs each request as a trial.
///
/// # Errors
/// If a request is invalid or refused, the CA can't sign, or a template is invalid.
pub fn observe(options: &SignOptions, now: Timestamp) -> Result<SignObservation, SignError> {
    // Read the requests first, so that a mistyped name is reported even without a CA.
    let read: Result<Vec<_>, SignError> = options.requests.iter().map(|path| read(path)).collect();
    let requests = read?;
    let templates = load_templates(&options.pki, options.strictness)?;
    let files = ca_files(&options.pki);
    let passphrase = options.passphrase.as_deref().map(String::as_str);
    let authority =
        load_declared_authority(&options.hosts, &files, passphrase).map_err(ca_unusable)?;
    let signer = Signer {
        options,
        templates: &templates.value,
        authority: &authority,
        now,
    };
    let mut candidates = Vec::new();
    let mut outputs: BTreeMap<PathBuf, PathBuf> = BTreeMap::new();
    for (path, request) in options.requests.iter().zip(requests) {
        let candidate = signer.candidate(path, request)?;
        let cert = candidate.cert_path.clone();
        if let Some(one) = outputs.insert(cert.clone(), path.clone()) {
            let other = path.clone();
            return Err(SignError::Collision { one, other, cert });
        }
        candidates.push(candidate);
    }
    Ok(SignObservation {
        requests: candidates,
        ca_files: files,
        authority,
        warnings: templates.warnings,
        context_nodes: vec![operator_node()],
    })
}

/// Reads the certificate in a file; `None` if it can't be parsed.
///
/// # Errors
/// A file that can't be read.
pub fn certificate_at(path: &Path) -> Result<Option<CertificateFacts>, FileError> {
    Ok(inspect::first_certificate(&files::read(path)?).ok())
}

fn read(path: &Path) -> Result<SigningRequest, SignError> {
    SigningRequest::from_bytes(&files::read(path)?).map_err(|error| SignError::Input {
        path: path.to_owned(),
        error,
    })
}

pub(crate) fn ca_unusable(why: String) -> Refusal {
    let fix = advice!(
        "name certificate and key of the CA: --pki-ca-cert FILE --pki-ca-key FILE, or pki.ca in \
         the cluster file; a passphrase goes into ETCDHA_CA_PASSPHRASE. A new cluster gets its \
         CA from {}",
        WorkflowRequest::Apply
    );
    Refusal::new(RefusalId::CaUnusable, why, fix)
}

struct Signer<'a> {
    options: &'a SignOptions,
    templates: &'a TemplateSet,
    authority: &'a CertificateAuthority,
    now: Timestamp,
}

impl Signer<'_> {
    fn candidate(&self, path: &Path, request: SigningRequest) -> Result<Candidate, SignError> {
        let kind = self.options.kind.or_else(|| kind_of_request(path));
        let config = &self.templates.config;
        let profile = match (&self.options.profile, kind) {
            (Some(profile), _) => config.profile(profile),
            (None, Some(kind)) => config.profile_for(kind),
            (None, None) => {
                let path = path.to_owned();
                return Err(SignError::Kind { path });
            }
        };
        let profile = profile.map_err(|error| IssuingError::Leaf(error.into()))?;
        let overrides = SignOverrides {
            sans: self.options.names.clone(),
            subject: None,
        };
        let issued = sign_request(self.authority, &profile, &request, &overrides, self.now);
        let issued = issued.map_err(|error| refused(path, error))?;
        let trial = CertificateFacts::from_der(&issued.der).map_err(|error| {
            let what = format!(
                "{}: the certificate would be unreadable: {error}",
                path.display()
            );
            Refusal::new(
                RefusalId::RequestRefused,
                what,
                advice!(
                    "make the request again: {}",
                    SetupRequest::RequestCertificates { all: false }
                ),
            )
        })?;
        self.ensure_no_peer_name(path, kind, &trial)?;
        let (layout, pair) = self.pair_paths(path)?;
        ensure_matching_key(path, &pair, &request)?;
        let ca_path = match kind {
            Some(kind) => self.missing_ca(match &self.options.out {
                Some(out) => {
                    ca_of_request(layout, CertificateKind::Server, &out.join("server.csr"))
                }
                None => ca_of_request(layout, kind, path),
            })?,
            None => None,
        };
        let existing = self.existing(&pair.cert, &trial)?;
        let found = files::read_optional(&pair.cert)?;
        Ok(Candidate {
            expect: found.map(|found| FileExpectation::of(&found)),
            path: path.to_owned(),
            cert_path: pair.cert,
            ca_path,
            trial,
            notes: issued.notes.iter().map(ToString::to_string).collect(),
            existing,
            request,
            profile,
            overrides,
        })
    }

    /// Go before 1.15 takes the common name for a host name too, if a certificate has no other.
    fn ensure_no_peer_name(
        &self,
        path: &Path,
        kind: Option<CertificateKind>,
        trial: &CertificateFacts,
    ) -> Result<(), Refusal> {
        let name = &self.options.peer_name;
        let mut as_old_go_reads_it = trial.clone();
        let subject = Name::from_der(&trial.subject.der).ok();
        let common_name = subject.and_then(|it| it.common_name());
        as_old_go_reads_it.extensions.names.dns.extend(common_name);
        let host = name.parse().unwrap_or_else(|_| Host::Dns(name.clone()));
        if kind == Some(CertificateKind::Peer) || !inspect::covers(&as_old_go_reads_it, &host) {
            return Ok(());
        }
        let what = format!(
            "{}: the certificate would be valid for {name}, by which the members know their peers",
            path.display()
        );
        let fix =
            "make the request without that name; for a member's peer certificate: --kind peer";
        Err(Refusal::new(RefusalId::RequestRefused, what, fix))
    }

    /// Returns the pair's paths: those whose key is beside the request, or else the layout's.
    fn pair_paths(&self, path: &Path) -> Result<(etcdha_model::PkiLayout, PairPaths), SignError> {
        let pairs = pairs_of_request(path);
        let mut by_key = None;
        for candidate in &pairs {
            if by_key.is_none() && stat::exists(&candidate.1.key)? {
                by_key = Some(candidate);
            }
        }
        let by_layout = pairs
            .iter()
            .find(|(layout, _)| *layout == self.options.pki.layout);
        let (layout, mut pair) = by_key.or(by_layout).unwrap_or(&pairs[0]).clone();
        if let (Some(out), Some(name)) = (&self.options.out, pair.cert.file_name()) {
            pair.cert = out.join(name);
        }
        Ok((layout, pair))
    }

    /// Returns the path to install the CA certificate at, or `None` if it is already there.
    fn missing_ca(&self, path: PathBuf) -> Result<Option<PathBuf>, SignError> {
        let Some(bytes) = files::read_optional(&path)? else {
            return Ok(Some(path));
        };
        let held = inspect::certificates(&bytes).unwrap_or_default();
        if self.authority.is_trusted_by(&held) {
            return Ok(None);
        }
        let what = format!(
            "{} holds a different CA from the one that signs",
            path.display()
        );
        let fix = "sign with that CA (--pki-ca-cert, --pki-ca-key), add the new one to the file, or \
                   write elsewhere (--out DIR)";
        Err(Refusal::new(RefusalId::ForeignCa, what, fix).into())
    }

    fn existing(
        &self,
        cert: &Path,
        trial: &CertificateFacts,
    ) -> Result<ExistingCertificate, SignError> {
        let Some(bytes) = files::read_optional(cert)? else {
            return Ok(ExistingCertificate::Missing);
        };
        let found = match inspect::first_certificate(&bytes) {
            Ok(found) => found,
            Err(error) => return Ok(ExistingCertificate::Invalid(vec![error.to_string()])),
        };
        let problems = self.differences(&found, trial);
        Ok(if problems.is_empty() {
            ExistingCertificate::Valid
        } else {
            ExistingCertificate::Invalid(problems)
        })
    }

    fn differences(&self, found: &CertificateFacts, trial: &CertificateFacts) -> Vec<String> {
        let mut problems = Vec::new();
        if let Ok(ca) = CertificateFacts::from_der(self.authority.certificate_der())
            && let Err(why) = inspect::signed_by(found, &ca)
        {
            problems.push(format!("another CA signed it: {why}"));
        }
        if !found.public_key.same_key(&trial.public_key) {
            problems.push("its key differs from the request's".to_owned());
        }
        let warn_days = self.options.expiry_threshold.warn_days(Some(found));
        match found.validity_at(self.now) {
            ValidityStatus::NotYetValid => problems.push("it is not yet valid".to_owned()),
            ValidityStatus::Expired { days_ago } => {
                problems.push(format!("it ended {days_ago}d ago"));
            }
            ValidityStatus::Valid { days_left } if days_left < warn_days => {
                problems.push(format!("it ends in {days_left}d"));
            }
            ValidityStatus::Valid { .. } => {}
        }
        if found.subject.der != trial.subject.der {
            let (is, requested) = (&found.subject.text, &trial.subject.text);
            problems.push(format!(
                "its subject is {is}, the request asks for {requested}"
            ));
        }
        if found.extensions.names != trial.extensions.names {
            let names = |facts: &CertificateFacts| -> String {
                let names: Vec<String> = facts.extensions.names.iter().collect();
                if names.is_empty() {
                    "no names".into()
                } else {
                    names.join(" ")
                }
            };
            let (has, requested) = (names(found), names(trial));
            problems.push(format!("it has {has}, signing would give {requested}"));
        }
        if found.extensions.extended_key_usage != trial.extensions.extended_key_usage {
            problems.push("its extended key usage is not the profile's".to_owned());
        }
        problems
    }
}

/// Ensures that the key beside the request, if there is one, is the key the request was made with.
fn ensure_matching_key(
    path: &Path,
    pair: &PairPaths,
    request: &SigningRequest,
) -> Result<(), SignError> {
    let Some(bytes) = files::read_optional(&pair.key)?.map(Zeroizing::new) else {
        return Ok(());
    };
    let contents = inspect::read(&bytes);
    let Some(public) = contents
        .private_keys()
        .find_map(|key| key.public_key.as_ref())
    else {
        // The key is encrypted, so its public key is unknown.
        return Ok(());
    };
    let requested = RequestFacts::from_der(request.as_der());
    if requested.is_ok_and(|requested| requested.public_key.same_key(public)) {
        return Ok(());
    }
    let (key, csr) = (pair.key.display(), path.display());
    let what = format!("{key} is not the key that {csr} was made with");
    let fix = advice!(
        "make the request again from that key: {}",
        SetupRequest::RequestCertificates { all: false }
    );
    Err(Refusal::new(RefusalId::KeyMismatch, what, fix).into())
}

/// Maps a malformed request to an input error, and one that the rules reject to a refusal.
fn refused(path: &Path, error: CsrError) -> SignError {
    let what = format!("{}: {error}", path.display());
    let fix = match &error {
        CsrError::WantsAuthority { .. } | CsrError::Extension { .. } => {
            "ask for a request without that, or sign under a profile that allows it: --profile NAME"
                .into()
        }
        CsrError::San { .. } => "name them yourself: --names NAME,…".into(),
        CsrError::Issue(
            IssueError::IssuerExpired { .. } | IssueError::IssuerNotYetValid { .. },
        ) => {
            return Refusal::new(
                RefusalId::CaUnusable,
                what,
                "sign with a CA that is valid now",
            )
            .into();
        }
        CsrError::Issue(_) => advice!(
            "correct the request ({}), the names or the profile",
            SetupRequest::RequestCertificates { all: false }
        ),
        _ => {
            let path = path.to_owned();
            return SignError::Input { path, error };
        }
    };
    Refusal::new(RefusalId::RequestRefused, what, fix).into()
}

/// Plans one step per signature, so that the operator sees every name before confirming.
pub fn plan(options: &SignOptions, observation: &SignObservation) -> Plan {
    let mut steps = Vec::new();
    let mut targets: Vec<CaTarget> = Vec::new();
    let mut signed = Vec::new();
    for candidate in &observation.requests {
        let exists = candidate.existing != ExistingCertificate::Missing;
        if !exists || options.replace {
            signed.push(candidate);
            steps.push(local_step(Action::SignRequest(sign(candidate, exists))));
        }
        if let Some(path) = &candidate.ca_path
            && !targets.iter().any(|target| target.path == absolute(path))
        {
            targets.push(CaTarget {
                on: operator_node().name.to_string(),
                path: absolute(path),
            });
        }
    }
    let requests = counted(signed.len(), "request");
    let headline = format!(
        "sign {requests} with the CA {}",
        observation.authority.subject()
    );
    let mut notes: Vec<String> = observation
        .warnings
        .iter()
        .map(ToString::to_string)
        .collect();
    notes.extend(grouped_notes(&signed));
    if !targets.is_empty() {
        steps.push(local_step(Action::InstallCa(InstallCa { targets })));
    }
    Plan {
        command: "certs sign".into(),
        headline,
        steps,
        checked: Vec::new(),
        notes,
        ..Plan::default()
    }
}

/// Lists how the certificates differ from their requests, without duplicates.
fn grouped_notes(signed: &[&Candidate]) -> Vec<String> {
    let mut by_note: Vec<(&String, Vec<&Path>)> = Vec::new();
    for candidate in signed {
        for note in &candidate.notes {
            match by_note.iter_mut().find(|(other, _)| *other == note) {
                Some((_, paths)) => paths.push(&candidate.path),
                None => by_note.push((note, vec![&candidate.path])),
            }
        }
    }
    let line = |(note, paths): (&String, Vec<&Path>)| match paths.as_slice() {
        [one] => format!("{}: {note}", one.display()),
        many => format!("{} requests: {note}", many.len()),
    };
    by_note.into_iter().map(line).collect()
}

/// Makes a path absolute, as plans need it. Returns it unchanged if it is on another host, or if
/// the current directory is gone.
pub fn absolute(path: &Path) -> PathBuf {
    if node_path(path).is_some() {
        return path.to_owned();
    }
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

fn sign(candidate: &Candidate, replace: bool) -> RequestSign {
    RequestSign {
        request_path: candidate.path.clone(),
        cert_path: absolute(&candidate.cert_path),
        replace,
        expect: candidate.expect.clone().filter(|_| replace),
        profile: candidate.profile.name.clone(),
        subject: candidate.trial.subject.text.clone(),
        names: candidate.trial.extensions.names.iter().collect(),
        order: Transient::new(SignParams {
            profile: candidate.profile.clone(),
            request: candidate.request.clone(),
            overrides: candidate.overrides.clone(),
        }),
    }
}
