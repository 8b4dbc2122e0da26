//! Makes the key that backups are encrypted for.

use std::path::Path;

use etcdha_formats::snapshot::packing::{Identities, IdentityError, Recipient};
use etcdha_host::{files, stat};

use super::source::{SourceError, identities};

/// The public half of a key in a file.
#[derive(Clone, Copy, Debug)]
pub struct BackupKey {
    pub recipient: Recipient,
    /// False if the file had the key already.
    pub is_new: bool,
}

/// Writes a new key, unless the file exists. The result is what the file holds afterwards.
///
/// # Errors
/// The file can't be written, or it exists and is not a key.
pub fn ensure_key(path: &Path) -> Result<BackupKey, SourceError> {
    let is_new = stat::link_at(path)?.is_none();
    if is_new {
        files::write_new(path, Identities::generate().as_bytes(), 0o600)?;
    }
    let recipient = identities(path)?.recipients().first().copied();
    let recipient = recipient.ok_or_else(|| SourceError::Identity {
        path: path.to_owned(),
        source: IdentityError::Empty,
    })?;
    Ok(BackupKey { recipient, is_new })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_key_is_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("backup.key");
        let (first, second) = (ensure_key(&path).unwrap(), ensure_key(&path).unwrap());
        assert_eq!((first.is_new, second.is_new), (true, false));
        assert_eq!(first.recipient, second.recipient);
        assert_eq!(stat::require(&path).unwrap().mode & 0o777, 0o600);
    }
}
