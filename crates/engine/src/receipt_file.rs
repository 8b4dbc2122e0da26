//! Reads and writes the files of receipts.
//!
//! A receipt is written before and after each step, so that after a kill the file says at most one
//! step less than what happened.

use std::path::{Path, PathBuf};

use etcdha_host::HostPath;
use etcdha_host::files::{self, FileError};
use etcdha_host::trust::{self, InsecurePermissions};
use etcdha_steps::Receipt;

/// Mode of receipts.
pub(super) const RECEIPT_MODE: u32 = 0o600;

/// Why a receipt can't be used.
#[derive(Debug, thiserror::Error)]
pub enum ReceiptError {
    /// It can't be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// Another user could have written it.
    #[error(transparent)]
    InsecurePermissions(#[from] InsecurePermissions),
    /// It is not an etcdha receipt.
    #[error("{path} is not a receipt: {reason}", path = path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
}

/// Serializes the receipt.
pub(super) fn encode(receipt: &Receipt, path: &Path) -> Result<Vec<u8>, ReceiptError> {
    serde_json::to_vec_pretty(receipt).map_err(|error| ReceiptError::Unreadable {
        path: path.to_owned(),
        reason: error.to_string(),
    })
}

/// Writes the receipt atomically, with mode 0600.
pub fn store_receipt(receipt: &Receipt, path: impl Into<HostPath>) -> Result<(), ReceiptError> {
    let path = path.into();
    Ok(files::write_atomic(
        &path,
        &encode(receipt, &path.shown())?,
        RECEIPT_MODE,
    )?)
}

/// Reads a receipt that will be acted on. Fails if another user could have written it, because
/// its contents decide what is done to files and members.
pub fn load_trusted_receipt(path: &Path) -> Result<Receipt, ReceiptError> {
    trust::ensure_trusted(path)?;
    load_receipt(path)
}

/// Reads a receipt.
pub fn load_receipt(path: impl Into<HostPath>) -> Result<Receipt, ReceiptError> {
    let path = path.into();
    let bytes = files::read(&path)?;
    let fail = |reason: String| ReceiptError::Unreadable {
        path: path.shown(),
        reason,
    };
    let mut receipt: Receipt =
        serde_json::from_slice(&bytes).map_err(|error| fail(error.to_string()))?;
    if receipt.kind != "Receipt" || receipt.api_version != "etcdha.dev/v1" {
        return Err(fail(format!(
            "found {} {}",
            receipt.api_version, receipt.kind
        )));
    }
    if receipt.steps.len() != receipt.plan.steps.len() {
        return Err(fail("its records do not match its steps".into()));
    }
    receipt.rename_former_command();
    Ok(receipt)
}
