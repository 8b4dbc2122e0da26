//! Writes certificates and keys that were created elsewhere. The keys are transient and appear in
//! no receipt.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_host::pairs::{self, Pair, SecretBytes};
use etcdha_model::counted;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backup::{Written, back_up, undo_writes};
use super::expectation::{FileExpectation, expect};
use super::issuing::{KEYS_DIR_MODE, make_parents, missing_params, write_public};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};
use crate::transient::Transient;

/// The files to write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlaceCertificates {
    /// Path and contents of the CA certificate, if the node has none.
    pub ca: Option<(PathBuf, String)>,
    /// The node's own certificates and keys.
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
    pub contents: Transient<(Vec<u8>, SecretBytes)>,
}

impl fmt::Display for PlaceCertificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.pairs.len() + usize::from(self.ca.is_some());
        write!(f, "write {}", counted(count, "certificate"))
    }
}

impl Operation for PlaceCertificates {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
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
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let mut written = Written::default();
        if let Err(error) = self.place(context, on, &mut written) {
            // The first error is the one reported.
            let _ = undo_writes(context, &written.created, &written.replaced);
            return Err(error);
        }
        Ok(written.outcome(Vec::new()))
    }

    async fn undo(&self, context: &Context, _on: &str, outcome: &Outcome) -> Result<(), StepError> {
        match outcome {
            Outcome::Files {
                created, replaced, ..
            } => undo_writes(context, created, replaced),
            _ => Ok(()),
        }
    }
}

impl PlaceCertificates {
    fn place(&self, context: &Context, on: &str, written: &mut Written) -> Result<(), StepError> {
        let node = context.node(on)?;
        let places: Vec<_> = self
            .written()
            .into_iter()
            .map(|path| node.path(path))
            .collect();
        make_parents(&places.iter().collect::<Vec<_>>())?;
        if let Some((path, text)) = &self.ca {
            write_public(context, (on, path), text.as_bytes(), false, written)?;
        }
        let mut ready = Vec::new();
        for pair in &self.pairs {
            let (cert, key) = pair.contents.get().ok_or_else(missing_params)?;
            expect(
                &pair.cert_path,
                &pair.expect,
                node.read(&pair.cert_path)?.as_deref(),
            )?;
            let (cert_path, key_path) = (node.path(&pair.cert_path), node.path(&pair.key_path));
            pairs::recover(&key_path, &cert_path)?;
            written.add(
                on,
                &pair.key_path,
                &key.0,
                back_up(context, on, &pair.key_path)?,
            );
            written.add(
                on,
                &pair.cert_path,
                cert,
                back_up(context, on, &pair.cert_path)?,
            );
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
