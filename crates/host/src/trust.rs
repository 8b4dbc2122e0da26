//! Rejects state files that another user can write to.
//!
//! Only the file or directory itself is checked, not its parents: in containers and on build
//! machines those belong to whoever made them. A user who can replace a directory still can't
//! create one that root owns.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use etcdha_model::shell_word;

/// A file or directory that another user may have written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path} {why}", path = path.display())]
pub struct InsecurePermissions {
    pub path: PathBuf,
    /// Who could have written it.
    pub why: String,
    /// The command that fixes it, provided that its contents are correct.
    pub fix: String,
}

/// Fails if a user other than root or the current one could have written the path. A missing path
/// is fine: we will create it.
pub fn ensure_trusted(path: &Path) -> Result<(), InsecurePermissions> {
    match path.metadata() {
        Ok(found) => ensure_trusted_metadata(path, &found),
        Err(_) => Ok(()),
    }
}

/// The same check, given the metadata of an open file.
pub(crate) fn ensure_trusted_metadata(
    path: &Path,
    found: &Metadata,
) -> Result<(), InsecurePermissions> {
    let euid = rustix::process::geteuid().as_raw();
    let check_permissions = check_permissions(euid, found.uid(), found.gid(), found.mode());
    check_permissions.map_or(Ok(()), |(why, command)| {
        Err(InsecurePermissions {
            path: path.to_owned(),
            why,
            fix: format!("{command} {}", shell_word(path)),
        })
    })
}

/// Returns what is wrong with an owner and mode, and the command that fixes it.
fn check_permissions(euid: u32, uid: u32, gid: u32, mode: u32) -> Option<(String, String)> {
    if uid != euid && uid != 0 {
        return Some((format!("belongs to user {uid}"), format!("chown {euid}")));
    }
    // Root's group, or a user's private group (by convention gid == uid), adds no other writer.
    let is_shared_group = gid != 0 && gid != uid;
    if mode & 0o002 != 0 || (mode & 0o020 != 0 && is_shared_group) {
        let why = format!("can be written by others (mode {:04o})", mode & 0o7777);
        return Some((why, "chmod go-w".to_owned()));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_that_no_other_user_can_write_are_trusted() {
        let fine = [
            (0, 0, 0, 0o700),
            (0, 0, 0, 0o775),
            (1000, 0, 0, 0o755),
            (1000, 1000, 1000, 0o775),
            (1000, 1000, 100, 0o755),
        ];
        for (euid, uid, gid, mode) in fine {
            assert_eq!(
                check_permissions(euid, uid, gid, mode),
                None,
                "{euid} {uid} {gid} {mode:o}"
            );
        }
        let others = [
            (0, 65534, 0, 0o600, "chown 0"),
            (0, 1000, 1000, 0o700, "chown 0"),
            (1000, 1001, 1000, 0o700, "chown 1000"),
            (0, 0, 0, 0o777, "chmod go-w"),
            (0, 0, 0, 0o1777, "chmod go-w"),
            (1000, 1000, 100, 0o775, "chmod go-w"),
            (0, 0, 0, 0o666, "chmod go-w"),
        ];
        for (euid, uid, gid, mode, fix) in others {
            let found = check_permissions(euid, uid, gid, mode).unwrap();
            assert_eq!(found.1, fix, "{euid} {uid} {gid} {mode:o}");
        }
    }
}
