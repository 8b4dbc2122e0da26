//! Runs the step [`ReplaceCertificates`].

use etcdha_host::pairs::{self, Pair};
use etcdha_host::{HostPath, files, stat};
use etcdha_model::replace_private_keys;
use etcdha_steps::certificate_file::{chains, with_chains};
use etcdha_steps::{NewKey, Outcome, ReplaceCertificates};
use zeroize::Zeroizing;

use super::Operation;
use super::backup::{Written, back_up};
use super::issuing::{KEYS_DIR_MODE, missing_params, secret};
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
            let key = self.keys.get().and_then(|keys| keys.get(path));
            match key {
                Some(key) if key.path == *path => {
                    let text = with_key(&file, &text, key)?;
                    texts.push((path, file, text, None));
                }
                separate => texts.push((path, file, text, separate)),
            }
        }
        for (path, file, text, separate_key) in texts {
            let before = back_up(context, on, path)?;
            if let Some(NewKey { path, key }) = separate_key {
                back_up(context, on, path)?;
                let pair = Pair {
                    key_path: context.path(on, path)?,
                    key: Some(secret(key)),
                    cert_path: file,
                    cert: text.as_bytes().to_vec(),
                };
                pairs::commit(&[pair], KEYS_DIR_MODE)?;
            } else {
                files::write_atomic(&file, text.as_bytes(), stat::require(&file)?.mode)?;
            }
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
                return Err(StepError::Message(format!(
                    "{} was replaced already",
                    path.display()
                )));
            }
        }
        Ok(())
    }
}

/// Replaces the only key of a kubeconfig, or of a kubelet's file.
fn with_key(file: &HostPath, text: &str, new: &NewKey) -> Result<Zeroizing<String>, StepError> {
    let (pem, mut count) = (new.key.to_pem(), 0);
    let Ok(edited) = replace_private_keys(text.as_bytes(), &mut |_, _| {
        count += 1;
        Ok::<_, std::convert::Infallible>(Some(pem.trim_end().as_bytes().to_vec()))
    });
    let edited = Zeroizing::new(String::from_utf8_lossy(&edited).into_owned());
    if count == 1 {
        return Ok(edited);
    }
    Err(StepError::PreconditionFailed {
        what: file.to_string(),
        expected: "one private key".into(),
        found: count.to_string(),
    })
}
