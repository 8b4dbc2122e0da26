//! The key of the encrypted backups in `tests/released`.
//!
//! Their clusters existed only to be saved. The key is derived from a text, so that none is
//! committed.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use bech32::{Bech32, Hrp};
use sha2::{Digest, Sha256};

const SEED: &str = "etcdha's test of released backups";

/// Writes the key to a file that only its owner can read.
#[expect(clippy::disallowed_methods, reason = "the key is no secret")]
pub(crate) fn write_identity(path: &Path) {
    let prefix = Hrp::parse("age-secret-key-").unwrap();
    let identity = bech32::encode_upper::<Bech32>(prefix, &Sha256::digest(SEED)).unwrap();
    fs::write(path, identity + "\n").unwrap();
    fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
}
