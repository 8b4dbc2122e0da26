//! Runs the step [`MakeLeaves`].

use etcdha_host::client_key::KeyFile;
use etcdha_host::pairs::{self, Pair};
use etcdha_host::{HostPath, files, parallel_map, stat};
use etcdha_pki::{PrivateKey, issue_leaf};
use etcdha_steps::{FileBackup, LeafIssue, MakeLeaves, Outcome};
use jiff::Timestamp;

use super::backup::{Written, back_up, undo_writes};
use super::expectation::expect;
use super::issuing::{KEYS_DIR_MODE, authority, missing_params, pki, refuse_existing, secret};
use super::{Operation, undo_pairs};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::remote_keys;

impl Operation for MakeLeaves {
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
    let made = parallel_map(leaves, |leaf| make_leaf(context, leaf, now));
    let made = made.into_iter().collect::<Result<Vec<_>, _>>()?;
    let (mut pairs, mut notes, mut written) = (Vec::new(), Vec::new(), Written::default());
    for leaf in made.into_iter().flatten() {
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
