//! Issues certificates in parallel. Their keys are generated only when the step runs.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, thread};

use etcdha_host::client_key::KeyFile;
use etcdha_host::pairs::{self, Pair};
use etcdha_host::{HostPath, files, stat};
use etcdha_model::KeyAlgorithm;
use etcdha_pki::{CertificateAuthority, LeafRequest, PrivateKey, Profile, issue_leaf};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::backup::{Written, back_up, undo_writes};
use super::expectation::{FileExpectation, expect};
use super::issuing::{KEYS_DIR_MODE, authority, missing_params, pki, refuse_existing, secret};
use super::{Operation, undo_pairs};
use crate::context::Context;
use crate::engine::Progress;
use crate::remote_keys;
use crate::step::{FileBackup, Outcome, Reversibility, StepError};
use crate::transient::Transient;

/// Certificates to be issued.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MakeLeaves {
    /// The certificates, in order.
    pub leaves: Vec<LeafIssue>,
}

/// A certificate and key to issue, and their paths.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LeafIssue {
    /// The node the files are written on.
    pub on: String,
    /// The node it is for.
    pub node: String,
    /// What it is for: `server`, `peer`, …
    pub kind: String,
    /// Where the certificate goes, mode 0644.
    pub cert_path: PathBuf,
    /// Where the private key goes, mode 0600.
    pub key_path: PathBuf,
    /// True if an existing pair is replaced.
    pub replace: bool,
    /// True if the existing key stays, so that one rename replaces the pair.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_key: bool,
    /// The certificate that is replaced, if the planner read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect: Option<FileExpectation>,
    /// The subject, RFC 4514.
    pub subject: String,
    /// The names and addresses it is valid for.
    pub names: Vec<String>,
    /// The signing profile.
    pub profile: String,
    pub key_algorithm: KeyAlgorithm,
    /// Runtime-only parameters for issuing.
    #[serde(skip)]
    pub order: Transient<LeafParams>,
}

/// A leaf's profile and request.
#[derive(Debug)]
pub struct LeafParams {
    /// The signing profile.
    pub profile: Profile,
    /// Subject and names.
    pub request: LeafRequest,
    /// The signing CA, if it is not etcd's.
    pub authority: Option<Arc<CertificateAuthority>>,
}

impl LeafIssue {
    /// Returns the same leaf, to be signed by another CA than etcd's usual one.
    #[must_use]
    pub fn signed_by(mut self, authority: Arc<CertificateAuthority>) -> Self {
        if let Some(params) = self.order.get() {
            self.order = Transient::new(LeafParams {
                profile: params.profile.clone(),
                request: params.request.clone(),
                authority: Some(authority),
            });
        }
        self
    }
}

impl fmt::Display for MakeLeaves {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.leaves.as_slice() {
            [one] => write!(f, "write the {} certificate", one.kind),
            many => write!(f, "write {} certificates", many.len()),
        }
    }
}

impl Operation for MakeLeaves {
    fn reversibility(&self) -> Reversibility {
        // Replaced files are backed up, and restored on rollback.
        Reversibility::Exact
    }

    fn nodes(&self) -> Vec<&str> {
        self.leaves.iter().map(|leaf| leaf.on.as_str()).collect()
    }

    fn written(&self) -> Vec<&Path> {
        let pairs = self.leaves.iter();
        pairs
            .flat_map(|leaf| [&*leaf.cert_path, &*leaf.key_path])
            .collect()
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        make(context, &self.leaves)
    }

    async fn undo(&self, context: &Context, _on: &str, outcome: &Outcome) -> Result<(), StepError> {
        undo_pairs::leaves(context, &self.leaves, outcome)
    }
}

pub(super) fn make(context: &Context, leaves: &[LeafIssue]) -> Result<Outcome, StepError> {
    let now = Timestamp::now();
    let mut made = Vec::with_capacity(leaves.len());
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let chunk = leaves.len().div_ceil(threads).max(1);
    thread::scope(|scope| {
        let workers: Vec<_> = leaves
            .chunks(chunk)
            .map(|chunk| {
                scope.spawn(move || {
                    let each = chunk
                        .iter()
                        .filter_map(|leaf| make_leaf(context, leaf, now).transpose());
                    each.collect::<Result<Vec<_>, _>>()
                })
            })
            .collect();
        for worker in workers {
            match worker.join() {
                Ok(chunk) => made.extend(chunk?),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        Ok::<_, StepError>(())
    })?;
    let (mut pairs, mut notes, mut written) = (Vec::new(), Vec::new(), Written::default());
    for leaf in made {
        leaf.record_in(&mut written);
        notes.extend(leaf.notes);
        pairs.push(leaf.pair);
    }
    if let Err(error) = pairs::commit(&pairs, KEYS_DIR_MODE) {
        // Pairs before the failed one are already in place. Best effort: the first error is the one
        // reported.
        let _ = undo_writes(context, &written.created, &written.replaced);
        return Err(error.into());
    }
    Ok(written.outcome(notes))
}

/// An issued pair that is not yet written, and the backups of what it will replace.
struct MadeLeaf<'a> {
    leaf: &'a LeafIssue,
    pair: Pair,
    notes: Vec<String>,
    old_key: Option<FileBackup>,
    old_cert: Option<FileBackup>,
}

impl MadeLeaf<'_> {
    /// Records the files in the order of writing: key first.
    fn record_in(&self, written: &mut Written) {
        let Self { leaf, pair, .. } = self;
        if let Some(key) = &pair.key {
            written.add(&leaf.on, &leaf.key_path, &key.0, self.old_key.clone());
        }
        written.add(&leaf.on, &leaf.cert_path, &pair.cert, self.old_cert.clone());
    }
}

/// Issues a pair and backs up what it replaces; `None` if a killed run had almost finished writing
/// it.
fn make_leaf<'a>(
    context: &Context,
    leaf: &'a LeafIssue,
    now: Timestamp,
) -> Result<Option<MadeLeaf<'a>>, StepError> {
    let params = leaf.order.get().ok_or_else(missing_params)?;
    let authority = params
        .authority
        .as_deref()
        .map_or_else(|| authority(context), Ok)?;
    let node = context.node(&leaf.on)?;
    let (cert_path, key_path) = (
        context.path_on(node, &leaf.cert_path),
        context.path_on(node, &leaf.key_path),
    );
    let replaced = if leaf.replace {
        files::read_optional(&cert_path)?
    } else {
        refuse_existing(&[&cert_path])?;
        None
    };
    // Someone else may have renewed it while the operator read the plan.
    if leaf.replace
        && let Some(expected) = &leaf.expect
    {
        expect(&leaf.cert_path, expected, replaced.as_deref())?;
    }
    let chain = authority.chain_pem(&replaced.unwrap_or_default());
    // An interrupted pair whose key is in place needs only its certificate. If it were replaced
    // instead, a second kill could leave the new key beside the old certificate.
    pairs::recover(&key_path, &cert_path)?;
    if !leaf.replace && stat::exists(&cert_path)? {
        return Ok(None);
    }
    let key = if leaf.keeps_key {
        existing_key(&key_path)?
    } else {
        remote_keys::generate(&key_path, leaf.key_algorithm)?
    };
    let issued = issue_leaf(
        authority,
        &params.profile,
        &params.request,
        key.public_key(),
        now,
    );
    let issued = issued.map_err(pki)?;
    let label = |note| format!("{} {}: {note}", leaf.node, leaf.kind);
    let notes = issued.notes.iter().map(label).collect();
    let old_key = if leaf.keeps_key {
        None
    } else {
        back_up(context, &leaf.on, &leaf.key_path)?
    };
    Ok(Some(MadeLeaf {
        leaf,
        notes,
        old_key,
        old_cert: back_up(context, &leaf.on, &leaf.cert_path)?,
        pair: Pair {
            key_path,
            key: (!leaf.keeps_key).then(|| secret(&key)),
            cert_path,
            cert: (issued.pem() + &chain).into_bytes(),
        },
    }))
}

/// Loads the existing key that the plan expects to keep.
fn existing_key(path: &HostPath) -> Result<PrivateKey, StepError> {
    let precondition_failed = |found: String| StepError::PreconditionFailed {
        what: path.to_string(),
        expected: "a private key that can stay".into(),
        found,
    };
    let Some(file) = KeyFile::read_optional(path)? else {
        return Err(precondition_failed("no file".into()));
    };
    remote_keys::parse_key(&file, None).map_err(|error| precondition_failed(error.to_string()))
}
