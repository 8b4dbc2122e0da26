//! Makes the key that backups are encrypted for.

use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::packing::{Identities, IdentityError, Recipient};
use etcdha_host::{files, stat};
use zeroize::Zeroizing;

use super::source::{SourceError, identities};

/// The public half of a key in a file.
#[derive(Clone, Copy, Debug)]
pub struct BackupKey {
    pub recipient: Recipient,
    /// False if the file had the key already.
    pub is_new: bool,
}

/// A key that is in its file already, or only in memory so far.
pub struct PlannedKey {
    pub key: BackupKey,
    path: PathBuf,
    unwritten: Option<Zeroizing<String>>,
}

impl PlannedKey {
    /// Reads the key of a file, or makes one if the file does not exist. Nothing is written.
    ///
    /// # Errors
    /// The file exists and is not a key.
    pub fn at(path: &Path) -> Result<Self, SourceError> {
        let invalid = |source| SourceError::Identity {
            path: path.to_owned(),
            source,
        };
        let is_new = stat::link_at(path)?.is_none();
        let unwritten = is_new.then(Identities::generate);
        let found = match &unwritten {
            Some(text) => Identities::parse(text).map_err(invalid)?,
            None => identities(path)?,
        };
        let recipient = found.recipients().first().copied();
        let recipient = recipient.ok_or_else(|| invalid(IdentityError::Empty))?;
        Ok(Self {
            key: BackupKey { recipient, is_new },
            path: path.to_owned(),
            unwritten,
        })
    }

    /// Writes a new key to its file.
    ///
    /// # Errors
    /// The file can't be written, or exists by now.
    pub fn write(&self) -> Result<(), SourceError> {
        if let Some(text) = &self.unwritten {
            files::write_new(&self.path, text.as_bytes(), 0o600)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_key_is_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("backup.key");
        let late = PlannedKey::at(&path).unwrap();
        let [first, second] = [(); 2].map(|()| {
            let planned = PlannedKey::at(&path).unwrap();
            planned.write().unwrap();
            planned.key
        });
        assert!(late.write().is_err());
        assert_eq!((first.is_new, second.is_new), (true, false));
        assert_eq!(first.recipient, second.recipient);
        assert_eq!(stat::require(&path).unwrap().mode & 0o777, 0o600);
    }
}
