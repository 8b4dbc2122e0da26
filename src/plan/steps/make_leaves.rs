//! Certificates are issued, all in parallel. Keys are born here, on their way to the files they live in.

use std::fmt;
use std::path::{Path, PathBuf};
use std::thread;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::model::KeyAlgorithm;
use crate::pki::{CertificateAuthority, LeafRequest, PrivateKey, Profile, issue_leaf};
use crate::plan::engine::Progress;
use crate::plan::far_keys;
use crate::plan::order::Order;
use crate::plan::step::{KeptFile, Outcome, StepError, Undo};
use crate::plan::world::World;
use crate::sys::pairs::Pair;
use crate::sys::{files, look, pairs};

use super::Work;
use super::expectation::{FileExpectation, expect};
use super::issuing::{KEYS_DIR_MODE, authority, pki, refuse_existing, replanned, secret};
use super::kept::{Written, keep, take_back};
use super::pairs_back;

/// Certificates to be issued.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MakeLeaves {
    /// The certificates to be, in order.
    pub leaves: Vec<LeafIssue>,
}

/// A certificate pair to be, and where it goes.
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
    /// True where an existing pair is replaced.
    pub replace: bool,
    /// True where the key that is there stays, so that one rename replaces the pair.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_key: bool,
    /// The certificate that is replaced, where it was looked at.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect: Option<FileExpectation>,
    /// The subject, RFC 4514.
    pub subject: String,
    /// The names and addresses it is valid for.
    pub names: Vec<String>,
    /// The signing profile.
    pub profile: String,
    /// The key's algorithm.
    pub key_algorithm: KeyAlgorithm,
    /// What issuing needs.
    #[serde(skip)]
    pub order: Order<LeafOrder>,
}

/// A leaf's profile and request.
#[derive(Debug)]
pub struct LeafOrder {
    /// The signing profile.
    pub profile: Profile,
    /// Subject and names.
    pub request: LeafRequest,
    /// Who signs, if not the CA of etcd.
    pub authority: Option<CertificateAuthority>,
}

impl fmt::Display for MakeLeaves {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.leaves.as_slice() {
            [one] => write!(f, "write the {} certificate", one.kind),
            many => write!(f, "write {} certificates", many.len()),
        }
    }
}

impl Work for MakeLeaves {
    fn undo(&self) -> Undo {
        // What they replace is kept, and put back.
        Undo::Exact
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
        world: &mut World,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        make(world, &self.leaves)
    }

    async fn back(&self, world: &World, _on: &str, outcome: &Outcome) -> Result<(), StepError> {
        pairs_back::leaves(world, &self.leaves, outcome)
    }
}

pub(super) fn make(world: &World, leaves: &[LeafIssue]) -> Result<Outcome, StepError> {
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
                        .filter_map(|leaf| make_leaf(world, leaf, now).transpose());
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
        leaf.note_in(&mut written);
        notes.extend(leaf.notes);
        pairs.push(leaf.pair);
    }
    if let Err(error) = pairs::commit(&pairs, KEYS_DIR_MODE) {
        // Pairs before the one that failed are in place. Best effort: the first error is the one told.
        let _ = take_back(world, &written.created, &written.replaced);
        return Err(error.into());
    }
    Ok(written.outcome(notes))
}

/// A pair on its way, and what it will replace.
struct MadeLeaf<'a> {
    leaf: &'a LeafIssue,
    pair: Pair,
    notes: Vec<String>,
    old_key: Option<KeptFile>,
    old_cert: Option<KeptFile>,
}

impl MadeLeaf<'_> {
    /// The key comes first, as it is written.
    fn note_in(&self, written: &mut Written) {
        let Self { leaf, pair, .. } = self;
        if let Some(key) = &pair.key {
            written.add(&leaf.on, &leaf.key_path, &key.0, self.old_key.clone());
        }
        written.add(&leaf.on, &leaf.cert_path, &pair.cert, self.old_cert.clone());
    }
}

/// Issues a pair, and keeps copies of what it replaces; none where a killed run had all but finished it.
fn make_leaf<'a>(
    world: &World,
    leaf: &'a LeafIssue,
    now: Timestamp,
) -> Result<Option<MadeLeaf<'a>>, StepError> {
    let order = leaf.order.get().ok_or_else(replanned)?;
    let authority = order
        .authority
        .as_ref()
        .map_or_else(|| authority(world), Ok)?;
    let node = world.node(&leaf.on)?;
    let (cert_path, key_path) = (node.local(&leaf.cert_path), node.local(&leaf.key_path));
    match &leaf.expect {
        _ if !leaf.replace => refuse_existing(&[&cert_path])?,
        // Somebody else may have renewed it while the plan was read.
        Some(found) => expect(
            &leaf.cert_path,
            found,
            files::read_optional(&cert_path)?.as_deref(),
        )?,
        None => {}
    }
    // A pair whose key is in place needs its certificate only. Were it replaced, a second kill could
    // leave the new key beside the old certificate.
    pairs::recover(&key_path, &cert_path)?;
    if !leaf.replace && look::exists(&cert_path) {
        return Ok(None);
    }
    let key = match leaf.keeps_key {
        true => kept_key(&key_path)?,
        false => far_keys::make(&key_path, leaf.key_algorithm)?,
    };
    let issued = issue_leaf(
        authority,
        &order.profile,
        &order.request,
        key.public_key(),
        now,
    );
    let issued = issued.map_err(pki)?;
    let told = |note| format!("{} {}: {note}", leaf.node, leaf.kind);
    let notes = issued.notes.iter().map(told).collect();
    let old_key = match leaf.keeps_key {
        true => None,
        false => keep(world, &leaf.on, &leaf.key_path)?,
    };
    Ok(Some(MadeLeaf {
        leaf,
        notes,
        old_key,
        old_cert: keep(world, &leaf.on, &leaf.cert_path)?,
        pair: Pair {
            key_path,
            key: (!leaf.keeps_key).then(|| secret(&key)),
            cert_path,
            cert: issued.pem().into_bytes(),
        },
    }))
}

/// The key that was looked at when the plan was made.
fn kept_key(path: &Path) -> Result<PrivateKey, StepError> {
    let moved = |found: String| StepError::Moved {
        what: path.display().to_string(),
        expected: "a private key that can stay".into(),
        found,
    };
    let Some(pem) = files::read_optional(path)?.map(Zeroizing::new) else {
        return Err(moved("no file".into()));
    };
    PrivateKey::from_pem(&pem, None).map_err(|error| moved(error.to_string()))
}
