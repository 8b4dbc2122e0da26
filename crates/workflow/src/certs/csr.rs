//! `certs csr`: keys and signing requests, so that the CA's key can stay offline.
//!
//! An existing key is used for the request and never replaced, so a pair is complete as soon as its
//! certificate comes back.

use std::path::{Path, PathBuf};

use etcdha_engine::parse_key;
use etcdha_host::client_key::KeyFile;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{HostPath, stat};
use etcdha_inventory::PairState;
use etcdha_inventory::issuance::{LeafState, NodeCerts};
use etcdha_model::{KeyAlgorithm, NodeName, RefusalId, counted};
use etcdha_pki::{
    CertificateKind, LeafRequest, PairPaths, PublicKey, SigningRequest, TemplateFinding,
    request_path,
};
use etcdha_planner::issuing::leaf_request;
use etcdha_planner::request::Existing;
use etcdha_steps::{Action, MakeRequests, Plan, RequestIssue, Step, Transient};
use jiff::Timestamp;

use super::generate::{CertsRequest, EXPOSED_MODE_BITS, GenError};
use crate::{IssuingError, Refusal, certs};

/// The observed keys, certificates and requests.
#[derive(Debug)]
pub struct CsrObservation {
    /// Every pair asked for.
    pub pairs: Vec<ObservedPair>,
    /// Warnings about the templates.
    pub warnings: Vec<TemplateFinding>,
    /// The nodes for the plan's context.
    pub context_nodes: Vec<Node>,
}

/// A pair, and what is to be requested for it.
#[derive(Debug)]
pub struct ObservedPair {
    /// The node it is for.
    pub node: NodeName,
    /// The node in the plan's context that holds its files.
    pub on: String,
    /// The node's certificate directory.
    pub directory: PathBuf,
    /// What it is for.
    pub kind: CertificateKind,
    /// Where the pair is or will be.
    pub paths: PairPaths,
    /// Where its request is or will be.
    pub request_path: PathBuf,
    /// What the request should ask for.
    pub desired: LeafRequest,
    /// A new key's algorithm.
    pub key_algorithm: KeyAlgorithm,
    /// The state of its request.
    pub state: RequestState,
}

/// The state of a pair's signing request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestState {
    /// It has a certificate that is valid.
    Certified,
    /// It has an invalid certificate, which is kept; holds the reasons.
    Invalid(Vec<String>),
    /// A matching request exists and awaits signing.
    Waiting,
    /// A request is to be made.
    Needed {
        /// Whether the key exists.
        key_exists: bool,
        /// Whether a request exists that asks for something else.
        replace: bool,
    },
    /// The existing key can't be used; holds the reason.
    KeyUnusable(String),
}

/// Inspects keys, certificates and requests.
///
/// # Errors
/// If a file can't be read or a template is invalid.
pub fn observe(request: &CertsRequest, now: Timestamp) -> Result<CsrObservation, GenError> {
    let observation = certs::generate::observe(request, now)?;
    let mut pairs = Vec::new();
    for node_certs in &observation.observed.nodes {
        let Some(member) = request.spec.member(&node_certs.name) else {
            continue;
        };
        let host = observation
            .context_nodes
            .iter()
            .find(|node| node.name.as_str() == node_certs.on);
        let Some(host) = host else { continue };
        for leaf in &node_certs.leaves {
            let templates = &observation.observed.templates;

            let desired = leaf_request(&request.spec, templates, member, leaf.kind, &leaf.retained)
                .map_err(IssuingError::from)?;
            let request_path = request_path(&leaf.paths);
            let state = state(request, host, leaf, &request_path, &desired)?;
            pairs.push(ObservedPair {
                key_algorithm: templates.leaf(leaf.kind).key.unwrap_or_default(),
                ..observed_pair(node_certs, leaf, request_path, desired, state)
            });
        }
    }
    Ok(CsrObservation {
        pairs,
        warnings: observation.observed.warnings,
        context_nodes: observation.context_nodes,
    })
}

fn observed_pair(
    node_certs: &NodeCerts,
    leaf: &LeafState,
    request_path: PathBuf,
    desired: LeafRequest,
    state: RequestState,
) -> ObservedPair {
    ObservedPair {
        node: node_certs.name.clone(),
        on: node_certs.on.clone(),
        directory: node_certs.directory.clone(),
        kind: leaf.kind,
        paths: leaf.paths.clone(),
        request_path,
        desired,
        key_algorithm: KeyAlgorithm::default(),
        state,
    }
}

fn state(
    request: &CertsRequest,
    node: &Node,
    leaf: &LeafState,
    request_path: &Path,
    desired: &LeafRequest,
) -> Result<RequestState, FileError> {
    let (cert, key) = (node.path(&leaf.paths.cert), node.path(&leaf.paths.key));
    if stat::exists(&cert)? {
        match &leaf.state {
            PairState::Valid => return Ok(RequestState::Certified),
            PairState::Invalid(wrong) if request.existing == Existing::Keep => {
                return Ok(RequestState::Invalid(wrong.clone()));
            }
            PairState::Invalid(_) | PairState::Missing => {}
        }
    }
    let public = match public_key(&key)? {
        None => None,
        Some(Ok(public)) => Some(public),
        Some(Err(why)) => return Ok(RequestState::KeyUnusable(why)),
    };
    let existing = node.read(request_path)?;
    let fits = existing.as_deref().is_some_and(|bytes| {
        SigningRequest::from_bytes(bytes).is_ok_and(|found| {
            Some(found.public_key()) == public.as_ref()
                && found.subject() == &desired.subject
                && found.sans() == desired.sans
        })
    });
    Ok(if fits {
        RequestState::Waiting
    } else {
        RequestState::Needed {
            key_exists: public.is_some(),
            replace: existing.is_some(),
        }
    })
}

/// Returns the public key of a key file, or why the key can't be used. `None` if there is no file.
fn public_key(path: &HostPath) -> Result<Option<Result<PublicKey, String>>, FileError> {
    let Some(file) = KeyFile::read_optional(path)? else {
        return Ok(None);
    };
    let key = match parse_key(&file, None) {
        Ok(key) => key,
        Err(error) => return Ok(Some(Err(error.to_string()))),
    };
    let mode = stat::require(path)?.mode;
    if mode & EXPOSED_MODE_BITS != 0 {
        let why = format!("it has mode {mode:04o}, expected 0600: others may have read it");
        return Ok(Some(Err(why)));
    }
    Ok(Some(Ok(key.public_key().clone())))
}

/// Plans the requests that are missing, a step for each node.
///
/// # Errors
/// A [`Refusal`] if an existing key can't be used.
pub fn plan(request: &CertsRequest, observation: &CsrObservation) -> Result<Plan, Refusal> {
    let mut steps: Vec<Step> = Vec::new();
    let mut count = 0;
    let mut last = None;
    for pair in &observation.pairs {
        let (key_exists, replace) = match &pair.state {
            RequestState::Needed {
                key_exists,
                replace,
            } => (*key_exists, *replace),
            RequestState::KeyUnusable(why) => return Err(key_unusable(pair, why)),
            RequestState::Certified | RequestState::Invalid(_) | RequestState::Waiting => continue,
        };
        count += 1;
        let issue = issue(pair, key_exists, replace);
        let is_same_node = last.replace(&pair.node) == Some(&pair.node);
        match steps.last_mut().map(|step| &mut step.action) {
            Some(Action::MakeRequests(MakeRequests { requests })) if is_same_node => {
                requests.push(issue);
            }
            _ => steps.push(Step::new(
                pair.on.clone(),
                Action::MakeRequests(MakeRequests {
                    requests: vec![issue],
                }),
            )),
        }
    }
    Ok(Plan {
        command: "certs csr".into(),
        headline: format!(
            "make {} for cluster {}",
            counted(count, "signing request"),
            request.spec.name
        ),
        steps,
        checked: Vec::new(),
        notes: observation
            .warnings
            .iter()
            .map(ToString::to_string)
            .collect(),
        ..Plan::default()
    })
}

fn key_unusable(pair: &ObservedPair, why: &str) -> Refusal {
    let what = format!("{}: {}: {why}", pair.node, pair.paths.key.display());
    Refusal::new(
        RefusalId::KeyUnusable,
        what,
        "move it away, and a new key is made; or put an unencrypted key with mode 0600 there",
    )
}

fn issue(pair: &ObservedPair, key_exists: bool, replace: bool) -> RequestIssue {
    let desired = &pair.desired;
    RequestIssue {
        on: pair.on.clone(),
        node: pair.node.to_string(),
        kind: pair.kind.to_string(),
        request_path: pair.request_path.clone(),
        key_path: pair.paths.key.clone(),
        cert_path: pair.paths.cert.clone(),
        key_is_there: key_exists,
        replace,
        subject: desired.subject.to_string(),
        names: desired.sans.iter().map(ToString::to_string).collect(),
        key_algorithm: pair.key_algorithm,
        order: Transient::new(desired.clone()),
    }
}
