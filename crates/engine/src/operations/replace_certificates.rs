//! Runs the step [`ReplaceCertificates`].

use etcdha_host::{files, stat};
use etcdha_steps::certificate_file::{chains, with_chains};
use etcdha_steps::{Outcome, ReplaceCertificates};
use zeroize::Zeroizing;

use super::Operation;
use super::backup::{Written, back_up};
use super::issuing::missing_params;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for ReplaceCertificates {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (mut written, mut texts) = (Written::default(), Vec::new());
        for (path, [old, new]) in self
            .paths
            .iter()
            .zip(self.edits.get().ok_or_else(missing_params)?)
        {
            let file = context.path(on, path)?;
            let found = Zeroizing::new(files::read(&file)?);
            let text = with_chains(&found, new)
                .filter(|_| chains(&found).is_ok_and(|it| it == *old || it == *new));
            let text = text.ok_or_else(|| StepError::PreconditionFailed {
                what: file.to_string(),
                expected: "the certificates that were read, as PEM".into(),
                found: "others".into(),
            })?;
            texts.push((path, file, text));
        }
        for (path, file, text) in texts {
            let before = back_up(context, on, path)?;
            files::write_atomic(&file, text.as_bytes(), stat::require(&file)?.mode)?;
            written.add(on, path, text.as_bytes(), before);
        }
        Ok(written.outcome(Vec::new()))
    }

    async fn undo(&self, context: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        for (path, [_, new]) in self
            .paths
            .iter()
            .zip(self.edits.get().ok_or_else(missing_params)?)
        {
            if chains(&Zeroizing::new(files::read(context.path(on, path)?)?)).as_ref() == Ok(new) {
                return Err(StepError::Missing(format!(
                    "{} was replaced already",
                    path.display()
                )));
            }
        }
        Ok(())
    }
}
