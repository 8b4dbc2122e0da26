//! Checks whether a user can read a file, from the owners and modes along its path, as the kernel
//! does (path_resolution(7)).

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::files::FileError;
use super::host::Host;
use super::remote::Request;

/// The user whose read access is checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reader {
    /// The user ID.
    pub uid: u32,
    /// The IDs of all the user's groups.
    pub groups: Vec<u32>,
}

/// A file or directory that denies access.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blocker {
    /// The file, or a directory above it.
    pub path: PathBuf,
    /// True for a directory.
    pub is_dir: bool,
    /// Its owner.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// Its permission bits.
    pub mode: u32,
}

impl Reader {
    /// Returns the first component of a host's path that this user can't enter or read. `None` if
    /// there is none, or if that can't be determined. The root directory is not checked.
    ///
    /// # Errors
    /// The host can't be reached.
    pub fn blocker(&self, host: &Host, path: &Path) -> Result<Option<Blocker>, FileError> {
        let request = Request::Blocker(path.to_owned(), self.clone());
        let local = |root: &Path| Ok(self.blocker_below(root, host.path(path).path()));
        Ok(host.dispatch(request, local)?.map(|blocker| Blocker {
            path: host.root().with_path(&blocker.path).shown(),
            ..blocker
        }))
    }

    fn blocker_below(&self, root: &Path, path: &Path) -> Option<Blocker> {
        let inside = path.ancestors();
        let inside =
            inside.take_while(|component| component.starts_with(root) && *component != root);
        let mut components: Vec<&Path> = inside.collect();
        components.reverse();
        let denied = |component: &&Path| {
            let metadata = fs::metadata(component).ok()?;
            let is_open = self.may_access(&metadata) || has_acl(component);
            (!is_open).then(|| Blocker {
                path: component.to_path_buf(),
                is_dir: metadata.is_dir(),
                uid: metadata.uid(),
                gid: metadata.gid(),
                mode: metadata.mode() & 0o7777,
            })
        };
        components.iter().find_map(denied)
    }

    /// Whether the user may enter a directory or read a file. Only the first matching class (owner,
    /// group, other) counts.
    fn may_access(&self, metadata: &Metadata) -> bool {
        let bit = if metadata.is_dir() { 0o1 } else { 0o4 };
        let shift = match metadata {
            _ if self.uid == 0 => return true,
            metadata if metadata.uid() == self.uid => 6,
            metadata if self.groups.contains(&metadata.gid()) => 3,
            _ => 0,
        };
        metadata.mode() & (bit << shift) != 0
    }
}

/// True if the file has an ACL, which may grant more than the mode does (acl(5)).
fn has_acl(path: &Path) -> bool {
    let mut value = [0; 4096];
    rustix::fs::getxattr(path, "system.posix_acl_access", &mut value).is_ok_and(|size| size > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files;

    #[test]
    fn owner_group_and_other_bits_are_checked_along_the_path() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("pki");
        let file = directory.join("server.key");
        files::ensure_dir(&directory, 0o755).unwrap();
        files::write_atomic(&file, b"key", 0o600).unwrap();
        let metadata = fs::metadata(&file).unwrap();
        let (owner, group) = (metadata.uid(), metadata.gid());
        let blocker = |uid, groups: &[u32]| {
            let groups = groups.to_vec();
            let found = Reader { uid, groups }
                .blocker(&Host::at(root.path()), Path::new("/pki/server.key"));
            found.unwrap().map(|blocker| (blocker.path, blocker.is_dir))
        };
        let (closed, denied) = (Some((file.clone(), false)), Some((directory.clone(), true)));
        assert_eq!(blocker(owner, &[]), None);
        assert_eq!(blocker(54321, &[group]), closed);

        files::change_mode(&file, 0o640).unwrap();
        assert_eq!(blocker(54321, &[7, group]), None);
        assert_eq!(blocker(54321, &[7]), closed);
        files::change_mode(&file, 0o604).unwrap();
        assert_eq!(
            blocker(54321, &[group]),
            closed,
            "the group's own bits count"
        );
        assert_eq!(blocker(54321, &[]), None);

        files::change_mode(&directory, 0o700).unwrap();
        assert_eq!(blocker(54321, &[]), denied);
        assert_eq!(blocker(0, &[]), None, "root may everything");
    }
}
