//! Writes the file that holds the next CA during a rotation, installs its key, or removes it.
//!
//! Invariant: a key is replaced only when an identical copy lies beside it. The old CA may have
//! issued certificates for more than etcd.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_host::client_key::KeyFile;
use etcdha_host::files::FileError;
use etcdha_host::pairs::SecretBytes;
use etcdha_host::{HostPath, files, program, stat, transfer};
use etcdha_pki::PrivateKey;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backup::copy_exactly;
use super::display::{counted, file_name};
use super::issuing::{CERT_MODE, make_parents, missing_params, pki};
use crate::certificate_file::{chains, pem};
use crate::context::Context;
use crate::engine::Progress;
use crate::remote_keys::parse_key;
use crate::step::{Outcome, Reversibility, StepError};
use crate::transient::Transient;

const KEY_MODE: u32 = 0o600;

/// The file and what is done with it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreCa {
    /// Its path on the step's node.
    pub path: PathBuf,
    /// What is done.
    pub part: StorePart,
    /// The file's text, or for [`StorePart::Install`] the CA's certificate.
    #[serde(skip)]
    pub text: Transient<SecretBytes>,
}

/// A part of a rotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StorePart {
    /// Writes the file.
    Begin,
    /// Replaces the old key with the file's, and keeps the old key and certificate beside them.
    Install {
        /// The CA's certificate on the step's node, which is written if it is missing.
        cert: PathBuf,
        /// Its key there.
        key: PathBuf,
        /// The nodes and paths of the key's copies.
        copies: Vec<(String, PathBuf)>,
    },
    /// Removes the file.
    End,
}

impl StoreCa {
    /// Marks the name of a replaced CA's file.
    pub const KEPT_MARKER: &str = ".etcdha-before-";

    /// Returns what is appended to the names of a replaced key's copy and of its certificate. Returns
    /// `None` if there is no file at `path`, or if it holds the `new` key already.
    ///
    /// # Errors
    /// The file can't be read.
    pub fn kept_suffix(path: &HostPath, new: &PrivateKey) -> Result<Option<String>, FileError> {
        let Some(file) = KeyFile::read_optional(path)? else {
            return Ok(None);
        };
        if parse_key(&file, None).is_ok_and(|found| found.public_key() == new.public_key()) {
            return Ok(None);
        }
        // With the digest in its name, a copy never has to make room for another one.
        let digest = program::digest(path)?;
        Ok(digest.map(|digest| format!("{}{digest:.8}", Self::KEPT_MARKER)))
    }

    /// Returns the path at which the file at `path` is kept.
    pub fn kept_path(path: &HostPath, suffix: &str) -> HostPath {
        let name = Path::new(path.file_name().unwrap_or_default());
        path.with_file_name(format!("{}{suffix}", name.display()))
    }
}

impl fmt::Display for StoreCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.part {
            StorePart::Begin => write!(f, "store the new CA in {}", file_name(&self.path)),
            StorePart::Install { key, copies, .. } => {
                write!(f, "put the new CA's key at {}", key.display())?;
                if !copies.is_empty() {
                    write!(f, ", and in {}", counted(copies.len(), "more place"))?;
                }
                Ok(())
            }
            StorePart::End => write!(f, "remove {}", file_name(&self.path)),
        }
    }
}

impl Operation for StoreCa {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("go on instead")
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (file, text) = (context.path(on, &self.path)?, || {
            self.text.get().ok_or_else(missing_params)
        });
        match &self.part {
            StorePart::Begin => {
                make_parents(&[&file])?;
                files::write_new(&file, &text()?.0, KEY_MODE)?;
            }
            StorePart::Install { cert, key, copies } => {
                let (cert, key) = (context.path(on, cert)?, context.path(on, key)?);
                let new = parse_key(&KeyFile::read(&file)?, None).map_err(pki)?;
                if let Some(suffix) = keep_old_key(&key, &new)? {
                    keep_old_certificate(&file, &Self::kept_path(&cert, &suffix))?;
                }
                files::write_atomic(&key, new.to_pem().as_bytes(), KEY_MODE)?;
                if !stat::exists(&cert)? {
                    files::write_new(&cert, &text()?.0, CERT_MODE)?;
                }
                for (node, path) in copies {
                    keep_old_key(&context.path(node, path)?, &new)?;
                    replace(
                        &key,
                        &context.path(node, &path.with_extension("etcdha-new"))?,
                        &context.path(node, path)?,
                    )?;
                }
            }
            StorePart::End => files::remove(&file)?,
        }
        Ok(Outcome::Plain)
    }
}

/// Copies the key that is about to be replaced, and returns the suffix of the copy's name.
fn keep_old_key(path: &HostPath, new: &PrivateKey) -> Result<Option<String>, StepError> {
    let suffix = StoreCa::kept_suffix(path, new)?;
    if let Some(suffix) = &suffix {
        copy_exactly(path, &StoreCa::kept_path(path, suffix))?;
    }
    Ok(suffix)
}

/// Writes the old CA's certificate, which is the second one in the file of the rotation.
fn keep_old_certificate(rotation: &HostPath, copy: &HostPath) -> Result<(), StepError> {
    let all = chains(&KeyFile::read(rotation)?.pem).map_err(StepError::Missing)?;
    let all = all.concat();
    let old = all
        .get(1..2)
        .ok_or_else(|| StepError::Missing(format!("{rotation} lacks the old CA")))?;
    if !stat::exists(copy)? {
        files::write_new(copy, pem(old).as_bytes(), CERT_MODE)?;
    }
    Ok(())
}

/// The key travels encrypted, and only to a path that does not exist.
fn replace(from: &HostPath, temporary: &HostPath, to: &HostPath) -> Result<(), StepError> {
    files::remove(temporary)?;
    transfer::copy(from, temporary, KEY_MODE)?;
    Ok(files::rename(temporary, to)?)
}
