//! Runs the step [`RecordRotation`].

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcdha_clients::apiserver::request_token;
use etcdha_host::client_key::KeyFile;
use etcdha_host::node::Node;
use etcdha_host::{HostPath, files};
use etcdha_pki::CertificateAuthority;
use etcdha_steps::key_rotation::{RecordedAuthority, RotationRecord, SecretText};
use etcdha_steps::{Outcome, RecordPart, RecordRotation};
use zeroize::Zeroizing;

use super::Operation;
use super::issuing::missing_params;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::remote_keys::parse_key;

const MODE: u32 = 0o600;

/// The old token must still be valid when the rotation is finished, or its refusal proves nothing.
const TOKEN_SECONDS: u64 = 365 * 24 * 3600;

impl Operation for RecordRotation {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let path = node.path(self.directory.join(RotationRecord::FILE_NAME));
        match &self.part {
            RecordPart::Begin { api, record } => {
                let mut record = record.get().ok_or_else(missing_params)?.clone();
                if let Some(key) = &mut record.service_accounts {
                    key.old_token =
                        SecretText(request_token(&api_access(api, context)?, TOKEN_SECONDS).await?);
                }
                if let Some(key) = &mut record.encryption {
                    key.secret = encryption_secret()?;
                }
                files::write_new(&path, &record.to_bytes(), MODE)?;
            }
            RecordPart::Done(stage) => {
                let mut record = read_record(node, &self.directory)?;
                record.done = Some(*stage);
                files::write_atomic(&path, &record.to_bytes(), MODE)?;
            }
            RecordPart::End => files::remove(&path)?,
        }
        Ok(Outcome::Plain)
    }
}

pub(super) fn read_record(node: &Node, directory: &Path) -> Result<RotationRecord, StepError> {
    let path = node.path(directory.join(RotationRecord::FILE_NAME));
    RotationRecord::parse(&Zeroizing::new(files::read(&path)?))
        .map_err(|why| StepError::Message(format!("{path}: {why}")))
}

/// Loads a new CA from the record at `path`. It signs on the host of that file.
///
/// # Errors
/// Why its key or its certificate can't be used.
pub fn recorded_authority(
    path: &HostPath,
    ca: &RecordedAuthority,
) -> Result<CertificateAuthority, String> {
    let key = KeyFile::of(path, ca.key.0.as_bytes().to_vec());
    let key = parse_key(&key, None).map_err(|error| error.to_string())?;
    CertificateAuthority::from_pem(ca.new.as_bytes(), key).map_err(|error| error.to_string())
}

/// Returns 32 random bytes in base64, which every provider with keys takes.
pub(super) fn encryption_secret() -> Result<SecretText, StepError> {
    let mut bytes = Zeroizing::new([0; 32]);
    aws_lc_rs::rand::fill(&mut *bytes)
        .map_err(|_| StepError::Message("no random numbers are available".to_owned()))?;
    Ok(SecretText(STANDARD.encode(bytes.as_slice()).into()))
}
