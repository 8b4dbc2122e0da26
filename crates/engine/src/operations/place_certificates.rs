//! Runs the step [`PlaceCertificates`].

use etcdha_host::pairs::{self, Pair};
use etcdha_model::SecretBytes;
use etcdha_steps::Description;
use etcdha_steps::{Outcome, PlaceCertificates};

use super::Operation;
use super::backup::{Written, back_up, undo_writes};
use super::expectation::expect;
use super::issuing::{KEYS_DIR_MODE, make_parents, missing_params, write_public};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for PlaceCertificates {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let mut written = Written::default();
        if let Err(error) = place(self, context, on, &mut written) {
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

fn place(
    step: &PlaceCertificates,
    context: &Context,
    on: &str,
    written: &mut Written,
) -> Result<(), StepError> {
    let node = context.node(on)?;
    let places: Vec<_> = step
        .written()
        .into_iter()
        .map(|path| node.path(path))
        .collect();
    make_parents(&places.iter().collect::<Vec<_>>())?;
    if let Some((path, text)) = &step.ca {
        write_public(context, (on, path), text.as_bytes(), false, written)?;
    }
    let mut ready = Vec::new();
    for pair in &step.pairs {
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
