//! Digests of the records that runs have left in a directory, to detect changes.

use std::collections::BTreeMap;
use std::io;

use etcdha_model::{Sha256, hex};

use super::files::{self, FileError, failed};
use super::path::HostPath;
use super::remote::Request;
use super::trust;

/// Returns the SHA-256 of each record in a directory, by name; empty if the directory does not
/// exist. Skips records that a user other than root or the current one could have written.
///
/// # Errors
/// The directory can't be read, or others may write to it.
pub fn digests(directory: impl Into<HostPath>) -> Result<BTreeMap<String, String>, FileError> {
    directory.into().dispatch(Request::Records, |directory| {
        let insecure = |error: trust::InsecurePermissions| io::Error::other(error.why);
        trust::ensure_trusted(directory)
            .map_err(|error| failed("trust", directory)(insecure(error)))?;
        let mut found = BTreeMap::new();
        for name in files::list(directory)? {
            let path = directory.join(&name);
            if !name.ends_with(".json")
                || name.starts_with('.')
                || trust::ensure_trusted(&path).is_err()
            {
                continue;
            }
            // Skip a record that has been removed since.
            if let Some(text) = files::read_optional(&path)? {
                // The record of a run in progress is padded with spaces.
                found.insert(name, hex(&Sha256::digest(text.trim_ascii_end())));
            }
        }
        Ok(found)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_ignore_padding_and_skip_insecure_records() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str, mode| {
            files::write_atomic(dir.path().join(name), text.as_bytes(), mode).unwrap();
        };
        assert!(digests(dir.path().join("none")).unwrap().is_empty());
        write("a.json", "{}", 0o600);
        write("b.json", "{}  \n", 0o600);
        write("c.json", "{}", 0o666);
        write("d.txt", "{}", 0o600);
        let found = digests(dir.path()).unwrap();
        assert_eq!(found.keys().collect::<Vec<_>>(), ["a.json", "b.json"]);
        assert_eq!(found["a.json"], found["b.json"]);
        files::change_mode(dir.path(), 0o777).unwrap();
        assert!(digests(dir.path()).is_err());
    }
}
