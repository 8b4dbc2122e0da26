//! Writes the file that holds the next CA during a rotation, installs its key, or removes it.

use std::fmt;
use std::path::PathBuf;

use etcdha_host::client_key::KeyFile;
use etcdha_host::pairs::SecretBytes;
use etcdha_host::{HostPath, files, stat, transfer};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::display::{counted, file_name};
use super::issuing::{CERT_MODE, make_parents, missing_params, pki};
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
    /// Replaces the old key with the file's.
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

impl fmt::Display for StoreCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.part {
            StorePart::Begin => write!(f, "store the new CA in {}", file_name(&self.path)),
            StorePart::Install { copies, .. } => write!(
                f,
                "put the new CA's key in {}",
                counted(copies.len() + 1, "place")
            ),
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
                files::write_atomic(&key, new.to_pem().as_bytes(), KEY_MODE)?;
                if !stat::exists(&cert)? {
                    files::write_new(&cert, &text()?.0, CERT_MODE)?;
                }
                for (node, path) in copies {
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

/// The key travels encrypted, and only to a path that does not exist.
fn replace(from: &HostPath, temporary: &HostPath, to: &HostPath) -> Result<(), StepError> {
    files::remove(temporary)?;
    transfer::copy(from, temporary, KEY_MODE)?;
    Ok(files::rename(temporary, to)?)
}
