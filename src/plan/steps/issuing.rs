//! What all steps share that issue certificates.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::pki::{CertificateAuthority, PrivateKey};
use crate::plan::step::{Outcome, StepError};
use crate::plan::world::World;
use crate::sys::pairs::SecretBytes;
use crate::sys::{files, look, pairs};

use super::kept::{Written, keep};

/// Mode of certificates.
pub(super) const CERT_MODE: u32 = 0o644;

/// Mode of directories that hold keys.
pub(super) const KEYS_DIR_MODE: u32 = 0o700;

pub(super) fn authority(world: &World) -> Result<&CertificateAuthority, StepError> {
    let missing = || StepError::Missing("this run has no CA to sign with".into());
    world.authority.as_ref().ok_or_else(missing)
}

/// The key as its file will be.
pub(super) fn secret(key: &PrivateKey) -> SecretBytes {
    SecretBytes(Zeroizing::new(key.to_pem().as_bytes().to_vec()))
}

pub(super) fn pki(error: impl std::error::Error + Send + Sync + 'static) -> StepError {
    StepError::Pki(Box::new(error))
}

pub(super) fn replanned() -> StepError {
    StepError::Missing(
        "a plan from a receipt can't issue certificates: run the command again".into(),
    )
}

pub(super) fn refuse_existing(paths: &[&PathBuf]) -> Result<(), StepError> {
    match paths.iter().find(|path| look::exists(path)) {
        Some(path) => Err(appeared(path)),
        None => Ok(()),
    }
}

pub(super) fn appeared(path: &Path) -> StepError {
    StepError::Moved {
        what: path.display().to_string(),
        expected: "no file".into(),
        found: "a file".into(),
    }
}

/// Makes the directories of these files. Outer ones come first: one that holds a key must not come to
/// be as the mere parent of another, which everybody may look into.
pub(super) fn make_parents(paths: &[&PathBuf]) -> Result<(), StepError> {
    let parents: BTreeSet<&Path> = paths.iter().filter_map(|path| path.parent()).collect();
    for parent in parents {
        files::ensure_dir(parent, KEYS_DIR_MODE)?;
    }
    Ok(())
}

/// Takes back what a receipt of 0.1.0 says was created. Replaced pairs stay: their old keys are gone.
pub(in crate::plan) fn remove_created(
    world: &World,
    places: &[(&str, &Path)],
    outcome: &Outcome,
) -> Result<(), StepError> {
    let Outcome::CreatedFiles { paths, .. } = outcome else {
        return Ok(());
    };
    for (on, path) in places {
        if paths.iter().any(|created| created == path) {
            files::remove(&world.node(on)?.local(path))?;
        }
    }
    Ok(())
}

/// Writes a public file, and keeps a copy of the one that it replaces.
pub(super) fn put_public(
    world: &World,
    (on, path): (&str, &Path),
    contents: &[u8],
    replace: bool,
    written: &mut Written,
) -> Result<(), StepError> {
    let local = world.node(on)?.local(path);
    let old = match replace {
        true => keep(world, on, path)?,
        false => None,
    };
    match &old {
        Some(_) => files::write_atomic(&local, contents, pairs::certificate_mode(&local))?,
        None if look::exists(&local) => return Err(appeared(&local)),
        None => files::write_new(&local, contents, CERT_MODE)?,
    }
    written.add(on, path, contents, old);
    Ok(())
}
