//! Maps a host's paths to local paths below its root, never outside it.
//!
//! An absolute symbolic link is relative to the host's own root, as its pods and a chroot see it.
//! If that root is mounted below ours, the kernel would follow such a link into this machine's
//! files. So every path is resolved first, component by component, and the result contains no link.
//! The tests use openat2(2) with `RESOLVE_IN_ROOT` as the reference. It can't do the work itself,
//! because callers need paths, also of files that don't exist yet.

use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;

use super::LocalNode;
use crate::files::{self, FileError};
use crate::links::{follow_below, strip_root};
use crate::{remote, stat};

/// Returns the local path of `host_path` on the host whose root directory is `root`.
///
/// Links are followed as the host would, including the last component, so a write goes to the
/// link's target on that host. Missing components are appended to the nearest existing parent.
/// Nothing is resolved for this machine's own root or for a remote host, whose kernels follow links
/// correctly.
///
/// If the links form a loop, the result is a path that can't be read or written.
pub fn local_path(root: &Path, host_path: &Path) -> PathBuf {
    if root == Path::new("/") || remote::host_of(root).is_some() {
        return root.join(strip_root(host_path));
    }
    match follow_below(root, host_path) {
        Ok(resolved) => root.join(strip_root(&resolved)),
        Err(_) => invalid_path(root, host_path),
    }
}

/// Returns a path that every system call rejects. Unchanged, its links would resolve against this
/// machine's root.
fn invalid_path(root: &Path, host_path: &Path) -> PathBuf {
    let named = host_path.components();
    let named = named.filter(|part| matches!(part, Component::Normal(_)));
    let mut path = OsString::from(root.join(named.collect::<PathBuf>()));
    path.push("\0");
    path.into()
}

impl LocalNode {
    /// Resolves all links in `host_path`, and returns a path on the host. Components that don't
    /// exist are taken as written.
    ///
    /// # Errors
    /// The links form a loop, or one can't be read.
    pub fn follow(&self, host_path: &Path) -> Result<PathBuf, FileError> {
        follow_below(&self.root, host_path).map_err(|source| FileError {
            action: "follow links to",
            path: self.root.join(strip_root(host_path)),
            source,
        })
    }

    /// Reads a file, following links as the node would; `None` if it does not exist.
    ///
    /// # Errors
    /// As [`LocalNode::follow`], or the file can't be read.
    pub fn read_followed(&self, host_path: &Path) -> Result<Option<Vec<u8>>, FileError> {
        let path = self.follow(host_path)?;
        files::read_optional(&self.local(&path))
    }

    /// The permission bits of a file; `None` if it does not exist.
    pub fn mode(&self, host_path: &Path) -> Option<u32> {
        Some(stat::at(&self.local(host_path)).ok()??.mode)
    }

    /// The modification time of a file; `None` if it does not exist or the time is unknown.
    pub fn modified(&self, host_path: &Path) -> Option<SystemTime> {
        stat::at(&self.local(host_path)).ok()??.modified
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, symlink};

    use proptest::prelude::*;
    use rustix::fs::{Mode, OFlags, ResolveFlags, fstat, open, openat2};
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn links_are_followed_below_the_nodes_own_root() {
        let root = tempfile::tempdir().unwrap();
        let node = LocalNode {
            name: "m1".parse().unwrap(),
            root: root.path().to_owned(),
        };
        let local = |path: &str| node.local(Path::new(path));
        files::ensure_dir(&local("/srv/pki/etcd"), 0o755).unwrap();
        files::ensure_dir(&local("/etc/kubernetes"), 0o755).unwrap();
        files::write_atomic(&local("/srv/pki/etcd/ca.crt"), b"ca", 0o644).unwrap();
        symlink("/srv/pki", local("/etc/kubernetes/pki")).unwrap();
        symlink("../pki/etcd/ca.crt", local("/srv/pki/relative.crt")).unwrap();
        symlink("/circle", root.path().join("circle")).unwrap();
        let follow = |path: &str| {
            node.follow(Path::new(path))
                .map_err(|error| error.to_string())
        };
        let end = Ok(PathBuf::from("/srv/pki/etcd/ca.crt"));
        assert_eq!(follow("/etc/kubernetes/pki/etcd/ca.crt"), end);
        assert_eq!(follow("/etc/kubernetes/pki/relative.crt"), end);
        assert_eq!(follow("/none/x"), Ok(PathBuf::from("/none/x")));
        assert!(follow("/circle").is_err());
        let read = node.read_followed(Path::new("/etc/kubernetes/pki/relative.crt"));
        assert_eq!(read.unwrap().as_deref(), Some(&b"ca"[..]));
    }

    #[test]
    fn what_is_written_behind_an_absolute_link_stays_on_its_host() {
        let root = tempfile::tempdir().unwrap();
        let elsewhere = tempfile::tempdir().unwrap();
        let disk = elsewhere.path();
        // A disk that is not mounted yet: the link dangles, both here and on the host.
        symlink(disk.join("new"), root.path().join("etcd")).unwrap();
        symlink(disk, root.path().join("pki")).unwrap();
        for path in ["/etcd/member/x", "/pki/server.crt", "/pki/../pki/peer.crt"] {
            let local = local_path(root.path(), Path::new(path));
            files::ensure_dir(local.parent().unwrap(), 0o755).unwrap();
            files::write_atomic(&local, path.as_bytes(), 0o600).unwrap();
            assert!(local.starts_with(root.path()), "{}", local.display());
            assert_eq!(files::read(&local).unwrap(), path.as_bytes());
        }
        assert_eq!(fs::read_dir(disk).unwrap().count(), 0);
        assert!(
            fs::symlink_metadata(root.path().join("etcd"))
                .unwrap()
                .is_symlink()
        );
    }

    #[test]
    fn a_link_loop_gives_an_invalid_path_and_never_escapes() {
        let root = tempfile::tempdir().unwrap();
        let elsewhere = tempfile::NamedTempFile::new().unwrap();
        let same = elsewhere.path();
        // Followed by the kernel, this link would end in this machine's file.
        files::ensure_dir(&local_path(root.path(), same.parent().unwrap()), 0o755).unwrap();
        symlink(same, root.path().join(strip_root(same))).unwrap();
        let local = local_path(root.path(), same);
        assert!(files::read_optional(&local).is_err() && !local.exists());
        assert!(files::write_atomic(&local, b"x", 0o600).is_err());
        assert_eq!(fs::read(same).unwrap(), b"");
    }

    /// An entry of a small tree. Links may point anywhere, also into this machine's own `/etc`.
    #[derive(Clone, Debug)]
    enum Entry {
        Dir(String),
        File(String),
        Link(String, String),
    }

    fn path() -> impl Strategy<Value = String> {
        let part = prop::sample::select(vec!["a", "b", "c", "etc", ".."]);
        let parts = prop::collection::vec(part, 1..5);
        (any::<bool>(), parts).prop_map(|(is_absolute, parts)| {
            format!("{}{}", if is_absolute { "/" } else { "" }, parts.join("/"))
        })
    }

    fn made() -> impl Strategy<Value = Entry> {
        prop_oneof![
            path().prop_map(Entry::Dir),
            path().prop_map(Entry::File),
            (path(), path()).prop_map(|(at, to)| Entry::Link(at, to)),
        ]
    }

    /// Creates the entries, skipping those that can't be created.
    fn make(root: &Path, what: &[Entry]) {
        for made in what {
            let _ = match made {
                Entry::Dir(path) => fs::create_dir_all(local_path(root, Path::new(path))),
                Entry::File(path) => {
                    fs::File::create_new(local_path(root, Path::new(path))).map(drop)
                }
                Entry::Link(at, to) => {
                    let at = local_path(root, Path::new(at));
                    symlink(to, at)
                }
            };
        }
    }

    /// Resolves a path with `openat2`; `None` if it does not exist. Fails if the kernel lacks that
    /// call.
    fn by_kernel(root: &Path, path: &str) -> Result<Option<(u64, u64)>, Errno> {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let root = open(root, flags | OFlags::DIRECTORY, Mode::empty())?;
        match openat2(&root, path, flags, Mode::empty(), ResolveFlags::IN_ROOT) {
            Ok(file) => fstat(&file).map(|found| Some((found.st_dev, found.st_ino))),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
            Err(error) => Err(error),
        }
    }

    proptest! {
        #[test]
        fn no_path_escapes_the_root_and_the_kernel_agrees(
            what in prop::collection::vec(made(), 0..12), asked in path(),
        ) {
            let outer = tempfile::tempdir().unwrap();
            let root = outer.path().join("root");
            fs::create_dir(&root).unwrap();
            make(&root, &what);
            let local = local_path(&root, Path::new(&asked));
            prop_assert!(local.starts_with(&root), "{}", local.display());
            prop_assert!(!local.components().any(|part| part == Component::ParentDir));
            prop_assert_eq!(fs::read_dir(outer.path()).unwrap().count(), 1);
            let found = fs::symlink_metadata(&local).ok();
            prop_assert!(!found.as_ref().is_some_and(fs::Metadata::is_symlink));
            match by_kernel(&root, &asked) {
                Ok(Some(wanted)) => {
                    let found = found.map(|found| (found.dev(), found.ino()));
                    prop_assert_eq!(found, Some(wanted), "{} in {:?}", asked, what);
                }
                // If a name before `..` is missing, the kernel finds nothing, but we continue.
                Ok(None) => prop_assert!(found.is_none() || asked.contains("..") || what.iter().any(
                    |made| matches!(made, Entry::Link(_, to) if to.contains(".."))
                )),
                // The kernel is too old, or a system call filter applies to this process.
                Err(Errno::NOSYS | Errno::PERM) => {}
                Err(error) => prop_assert!(false, "{error}"),
            }
        }
    }
}
