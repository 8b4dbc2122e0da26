//! Certificates and keys that were made elsewhere are put in their places. The keys ride along, and are in no receipt.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::model::counted;
use crate::plan::engine::Progress;
use crate::plan::order::Order;
use crate::plan::step::{Outcome, StepError, Undo};
use crate::plan::world::World;
use crate::sys::pairs::{self, Pair, SecretBytes};

use super::Work;
use super::expectation::{FileExpectation, expect};
use super::issuing::{KEYS_DIR_MODE, make_parents, put_public, replanned};
use super::kept::{Written, keep, take_back};

/// Files to be.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlaceCertificates {
    /// Place and text of the CA's certificate, where the node has none.
    pub ca: Option<(PathBuf, String)>,
    /// The node's own.
    pub pairs: Vec<ReadyPair>,
}

/// A certificate with its key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReadyPair {
    /// Where the certificate goes.
    pub cert_path: PathBuf,
    /// Where the key goes.
    pub key_path: PathBuf,
    /// The certificate that must be there now.
    pub expect: FileExpectation,
    /// Certificate and key, PEM.
    #[serde(skip)]
    pub contents: Order<(Vec<u8>, SecretBytes)>,
}

impl fmt::Display for PlaceCertificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.pairs.len() + usize::from(self.ca.is_some());
        write!(f, "write {}", counted(count, "certificate"))
    }
}

impl Work for PlaceCertificates {
    fn undo(&self) -> Undo {
        Undo::Exact
    }

    fn written(&self) -> Vec<&Path> {
        let pairs = self
            .pairs
            .iter()
            .flat_map(|pair| [&*pair.cert_path, &*pair.key_path]);
        pairs
            .chain(self.ca.iter().map(|(path, _)| &**path))
            .collect()
    }

    async fn run(
        &self,
        world: &mut World,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let mut written = Written::default();
        if let Err(error) = self.place(world, on, &mut written) {
            // The first error is the one to tell.
            let _ = take_back(world, &written.created, &written.replaced);
            return Err(error);
        }
        Ok(written.outcome(Vec::new()))
    }

    async fn back(&self, world: &World, _on: &str, outcome: &Outcome) -> Result<(), StepError> {
        match outcome {
            Outcome::Files {
                created, replaced, ..
            } => take_back(world, created, replaced),
            _ => Ok(()),
        }
    }
}

impl PlaceCertificates {
    fn place(&self, world: &World, on: &str, written: &mut Written) -> Result<(), StepError> {
        let node = world.node(on)?;
        let places: Vec<_> = self
            .written()
            .into_iter()
            .map(|path| node.local(path))
            .collect();
        make_parents(&places.iter().collect::<Vec<_>>())?;
        if let Some((path, text)) = &self.ca {
            put_public(world, (on, path), text.as_bytes(), false, written)?;
        }
        let mut ready = Vec::new();
        for pair in &self.pairs {
            let (cert, key) = pair.contents.get().ok_or_else(replanned)?;
            expect(
                &pair.cert_path,
                &pair.expect,
                node.read(&pair.cert_path)?.as_deref(),
            )?;
            let (cert_path, key_path) = (node.local(&pair.cert_path), node.local(&pair.key_path));
            pairs::recover(&key_path, &cert_path)?;
            written.add(on, &pair.key_path, &key.0, keep(world, on, &pair.key_path)?);
            written.add(on, &pair.cert_path, cert, keep(world, on, &pair.cert_path)?);
            ready.push(Pair {
                key_path,
                key: Some(SecretBytes(key.0.clone())),
                cert_path,
                cert: cert.clone(),
            });
        }
        Ok(pairs::commit(&ready, KEYS_DIR_MODE)?)
    }
}
