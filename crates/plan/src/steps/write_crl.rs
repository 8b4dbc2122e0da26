//! Writes the CA's next revocation list.

use std::fmt;
use std::path::PathBuf;

use etcdha_host::HostPath;
use etcdha_host::files;
use etcdha_pki::{Revocation, RevocationList, revoke};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backup::back_up;
use super::display::counted;
use super::expectation::{FileExpectation, expect};
use super::issuing::{CERT_MODE, authority, missing_params, pki};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};
use crate::transient::Transient;

/// The revocation list to write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CrlWrite {
    /// The list, DER, mode 0644.
    pub path: PathBuf,
    /// What must be there now.
    pub expect: FileExpectation,
    /// The new list's number, decimal.
    pub number: String,
    /// Serial numbers that it adds, hex.
    pub serials: Vec<String>,
    /// The revocation reason, if given.
    pub reason: Option<String>,
    /// How long the list is valid, such as `8760h`.
    pub lifetime: String,
    /// Runtime-only parameters for creating it.
    #[serde(skip)]
    pub order: Transient<CrlParams>,
}

/// The previous list, and what is added to it.
#[derive(Debug)]
pub struct CrlParams {
    /// The previous list, if any.
    pub before: Option<RevocationList>,
    /// What is added.
    pub revoked: Vec<Revocation>,
    /// How long the new list is valid.
    pub lifetime: jiff::SignedDuration,
}

impl fmt::Display for CrlWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, number) = (self.path.display(), &self.number);
        match self.serials.as_slice() {
            [] => write!(f, "make list {number} in {path}"),
            [one] => write!(f, "revoke {one} with list {number} in {path}"),
            many => {
                let count = counted(many.len(), "certificate");
                write!(f, "revoke {count} with list {number} in {path}")
            }
        }
    }
}

impl Operation for CrlWrite {
    fn reversibility(&self) -> Reversibility {
        // A revocation must never be forgotten.
        Reversibility::Irreversible("issue a new certificate instead".into())
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        write(context, on, self)
    }
}

/// Mode of directories for public files.
const DIR_MODE: u32 = 0o755;

/// Writes DER, the one form that etcd reads.
fn write(context: &Context, on: &str, crl: &CrlWrite) -> Result<Outcome, StepError> {
    let params = crl.order.get().ok_or_else(missing_params)?;
    let path = context.path(on, &crl.path)?;
    expect(
        &crl.path,
        &crl.expect,
        files::read_optional(&path)?.as_deref(),
    )?;
    let list = revoke(
        authority(context)?,
        params.before.as_ref(),
        &params.revoked,
        Timestamp::now(),
        params.lifetime,
    );
    let list = list.map_err(pki)?;
    // Back up the previous list: its revocations must not be lost, whatever happens to this one.
    back_up(context, on, &crl.path)?;
    put(&path, list.as_der())?;
    Ok(Outcome::Noted {
        text: format!("list {}: {} revoked", list.number(), list.entries().len()),
    })
}

/// Writes a public file.
pub(super) fn put(path: &HostPath, contents: &[u8]) -> Result<(), StepError> {
    if let Some(parent) = path.parent() {
        files::ensure_dir(parent, DIR_MODE)?;
    }
    Ok(files::write_atomic(path, contents, CERT_MODE)?)
}
