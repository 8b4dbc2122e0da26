//! What a user who is not root needs to replace a file, and what becomes of its owner and group.
//!
//! Only root may give a file away, or give it a group that its owner is not in (chown(2)).
//!
//! Invariant: a replacement gives nobody more access than the old file did.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use rustix::fs::{Access, AtFlags, CWD, StatxAttributes, StatxFlags, accessat, statx};
use rustix::process::geteuid;

use super::{FileError, failed, parent_of, refuse_special, set_mode};
use crate::links;

const STICKY: u32 = 0o1000;

/// Checks that this user can replace an existing file of this machine. Changes nothing.
///
/// # Errors
/// The reason why [`write_atomic`](super::write_atomic) would fail, except for a full disk.
pub fn ensure_replaceable(path: &Path) -> Result<(), FileError> {
    let path = &links::write_target(path);
    refuse_special(path)?;
    let directory = parent_of(path);
    may(directory, Access::WRITE_OK | Access::EXEC_OK).map_err(failed("write in", directory))?;
    let old = fs::metadata(path).map_err(failed("inspect", path))?;
    let parent = fs::metadata(directory).map_err(failed("inspect", directory))?;
    let user = geteuid();
    if !user.is_root() && old.uid() != user.as_raw() {
        may(path, Access::WRITE_OK).map_err(failed("write", path))?;
        if parent.mode() & STICKY != 0 && parent.uid() != user.as_raw() {
            let reason = "only its owner may replace a file in this directory";
            return Err(failed("write", path)(io::Error::other(reason)));
        }
    }
    // Old kernels and some file systems report no attributes.
    let attributes = statx(CWD, path, AtFlags::empty(), StatxFlags::empty())
        .map_or(StatxAttributes::empty(), |found| found.stx_attributes);
    let reason = if attributes.contains(StatxAttributes::MOUNT_ROOT) {
        "it is a mount point, as in a container; mount its directory instead"
    } else if attributes.intersects(StatxAttributes::IMMUTABLE | StatxAttributes::APPEND) {
        "it is immutable or append-only (lsattr)"
    } else {
        return Ok(());
    };
    Err(failed("write", path)(io::Error::other(reason)))
}

/// Returns `mode` for a file that can't keep its group: the new group may do only what others may.
pub fn mode_for_another_group(mode: u32) -> u32 {
    let allowed = (mode & 0o007) << 3;
    mode & (!0o070 | allowed)
}

/// Gives the replacement of the file at `path` its owner and group, as far as this user may. A user
/// who may write another user's file becomes its owner, as with an editor.
pub(super) fn inherit_owner(new: &File, path: &Path, old: &Metadata, mode: u32) -> io::Result<()> {
    match fchown(new, Some(old.uid()), Some(old.gid())) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
        result => return result,
    }
    if old.uid() != geteuid().as_raw() {
        may(path, Access::WRITE_OK)?;
    }
    match fchown(new, None, Some(old.gid())) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            set_mode(new, mode_for_another_group(mode))
        }
        result => result,
    }
}

fn may(path: &Path, access: Access) -> io::Result<()> {
    Ok(accessat(CWD, path, access, AtFlags::EACCESS)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_group_gets_no_more_than_others() {
        for (old, new) in [
            (0o644, 0o644),
            (0o664, 0o644),
            (0o640, 0o600),
            (0o604, 0o604),
        ] {
            assert_eq!(mode_for_another_group(old), new, "{old:o}");
        }
    }
}
