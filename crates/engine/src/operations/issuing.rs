//! Helpers for the steps that issue certificates.

use std::path::Path;

use etcdha_host::{HostPath, files, pairs, stat};
use etcdha_model::SecretBytes;
use etcdha_pki::{CertificateAuthority, PrivateKey};
use etcdha_steps::Outcome;
use zeroize::Zeroizing;

use super::backup::{Written, back_up, back_up_new_key};
use crate::context::Context;
use crate::error::StepError;

/// Mode of certificates.
pub(super) const CERT_MODE: u32 = 0o644;

/// Mode of directories that hold keys.
pub(super) const KEYS_DIR_MODE: u32 = 0o700;

pub(super) fn authority(context: &Context) -> Result<&CertificateAuthority, StepError> {
    let missing = || StepError::Message("this run has no CA to sign with".into());
    context.authority.as_ref().ok_or_else(missing)
}

/// Returns the contents of the key's file.
pub(super) fn secret(key: &PrivateKey) -> SecretBytes {
    secret_of_pem(&key.to_pem())
}

pub(super) fn secret_of_pem(key: &str) -> SecretBytes {
    SecretBytes(Zeroizing::new(key.as_bytes().to_vec()))
}

pub(super) fn pki(error: impl std::error::Error + Send + Sync + 'static) -> StepError {
    StepError::Pki(Box::new(error))
}

pub(super) fn missing_params() -> StepError {
    StepError::Message(
        "a plan from a receipt can't issue certificates: run the command again".into(),
    )
}

pub(super) fn refuse_existing(paths: &[&HostPath]) -> Result<(), StepError> {
    for path in paths {
        if stat::exists(*path)? {
            return Err(unexpected_file(path));
        }
    }
    Ok(())
}

pub(super) fn unexpected_file(path: &HostPath) -> StepError {
    StepError::PreconditionFailed {
        what: path.to_string(),
        expected: "no file".into(),
        found: "a file".into(),
    }
}

/// Creates the parent directories of these files, outer ones first: one that holds a key must not
/// be created as the mere parent of another, which would make it world-readable.
pub(super) fn make_parents(paths: &[&HostPath]) -> Result<(), StepError> {
    let mut parents: Vec<_> = paths.iter().filter_map(|path| path.parent()).collect();
    parents.sort();
    parents.dedup();
    for parent in parents {
        files::ensure_dir(parent, KEYS_DIR_MODE)?;
    }
    Ok(())
}

/// Removes the files that a receipt of 0.1.0 lists as created. Replaced pairs stay, because their
/// old keys are gone.
pub(crate) fn remove_created(
    context: &Context,
    places: &[(&str, &Path)],
    outcome: &Outcome,
) -> Result<(), StepError> {
    let Outcome::CreatedFiles { paths, .. } = outcome else {
        return Ok(());
    };
    for (on, path) in places {
        if paths.iter().any(|created| created == path) {
            back_up_new_key(context, on, path)?;
            files::remove(&context.path(on, path)?)?;
        }
    }
    Ok(())
}

/// Writes a public file, and backs up the one that it replaces.
pub(super) fn write_public(
    context: &Context,
    (on, path): (&str, &Path),
    contents: &[u8],
    replace: bool,
    written: &mut Written,
) -> Result<(), StepError> {
    let local = context.path(on, path)?;
    let old = if replace {
        back_up(context, on, path)?
    } else {
        None
    };
    match &old {
        Some(_) => files::write_atomic(&local, contents, pairs::certificate_mode(&local)?)?,
        None if stat::exists(&local)? => return Err(unexpected_file(&local)),
        None => files::write_new(&local, contents, CERT_MODE)?,
    }
    written.add(on, path, contents, old);
    Ok(())
}
