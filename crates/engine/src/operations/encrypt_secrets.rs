//! Runs the step [`EncryptSecrets`].

use etcdha_host::{files, stat};
use etcdha_manifest::encryption_keys::{for_secrets, with_identity_last};
use etcdha_steps::key_rotation::encryption_key_name;
use etcdha_steps::{EncryptSecrets, Outcome};
use jiff::Timestamp;
use zeroize::Zeroizing;

use super::Operation;
use super::record_rotation::encryption_secret;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

const MODE: u32 = 0o600;

impl Operation for EncryptSecrets {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let path = context.path(on, &self.path)?;
        if self.creates && !stat::exists(&path)? {
            if let Some(directory) = path.parent() {
                files::ensure_dir(directory, 0o755)?;
            }
            let text = Zeroizing::new(for_secrets(
                &encryption_key_name(Timestamp::now()),
                &encryption_secret()?.0,
            ));
            files::write_new(&path, text.as_bytes(), MODE)?;
        }
        if self.ends_clear_text() {
            let mark = context.path(on, &Self::history_mark(&self.path))?;
            files::write_atomic(mark, b"", MODE)?;
        }
        if self.encrypts {
            let found = Zeroizing::new(files::read(&path)?);
            let edited = with_identity_last(&String::from_utf8_lossy(&found));
            let edited =
                Zeroizing::new(edited.map_err(|why| StepError::Message(format!("{path}: {why}")))?);
            files::write_atomic(&path, edited.as_bytes(), MODE)?;
        }
        Ok(Outcome::Plain)
    }
}
