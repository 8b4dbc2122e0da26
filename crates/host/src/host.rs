//! A machine that etcdha works on.
//!
//! The links in a `HostPath` are resolved from that host's root directory.

use std::fmt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use serde::de::DeserializeOwned;

use crate::files::FileError;
use crate::links::{follow_below, strip_root};
use crate::observation::SurveyRequest;
use crate::path::HostPath;
use crate::remote::{LoginError, RemoteHost, Request};

/// A machine, and how it is reached. Clones share the connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    /// This machine.
    #[default]
    Local,
    /// Another machine whose root directory is mounted here. Only its files are accessible.
    Mounted(PathBuf),
    /// A machine on which an agent works for this run.
    Ssh(Arc<RemoteHost>),
}

impl Host {
    /// The host whose root directory is `root` on this machine.
    pub fn at(root: impl AsRef<Path>) -> Self {
        match root.as_ref() {
            root if root == Path::new("/") => Self::Local,
            root => Self::Mounted(root.to_owned()),
        }
    }

    /// True for this machine.
    pub fn is_local(&self) -> bool {
        *self == Self::Local
    }

    /// True if programs can be run there, and its processes, clock and network observed.
    pub fn can_run(&self) -> bool {
        !matches!(self, Self::Mounted(_))
    }

    /// The connection, for a host that is reached by ssh.
    pub fn remote(&self) -> Option<&Arc<RemoteHost>> {
        match self {
            Self::Ssh(remote) => Some(remote),
            Self::Local | Self::Mounted(_) => None,
        }
    }

    /// Why the login failed, for a host that can't be reached by ssh.
    pub fn login_error(&self) -> Option<&LoginError> {
        self.remote()?.login_error()
    }

    /// Its root directory.
    pub fn root(&self) -> HostPath {
        match self {
            Self::Local => HostPath::on(None, "/"),
            Self::Mounted(root) => HostPath::on(None, root),
            Self::Ssh(remote) => HostPath::on(Some(remote), "/"),
        }
    }

    /// A file of this host, given its absolute path there.
    ///
    /// An absolute symbolic link is relative to the host's own root, as its pods see it. Below a
    /// mount, the kernel would follow it into this machine's files. So there, links are resolved
    /// first, including the last component. If they form a loop, the result can't be read or
    /// written. The tests use openat2(2) with `RESOLVE_IN_ROOT` as the reference; it can't do the
    /// work itself, because files that don't exist yet need paths, too.
    pub fn path(&self, path: impl AsRef<Path>) -> HostPath {
        let path = path.as_ref();
        if self.is_local() && etcdha_model::node_path(path).is_some() {
            return path.into();
        }
        let Self::Mounted(root) = self else {
            return self.root().join(strip_root(path));
        };
        match follow_below(root, path) {
            Ok(resolved) => self.root().join(strip_root(&resolved)),
            Err(_) => {
                // Every system call rejects a NUL.
                let names = path
                    .components()
                    .filter(|it| matches!(it, Component::Normal(_)));
                let mut invalid = root.join(names.collect::<PathBuf>()).into_os_string();
                invalid.push("\0");
                HostPath::on(None, invalid)
            }
        }
    }

    /// Resolves all links in a path as the host would. Components that don't exist are taken as
    /// written.
    ///
    /// # Errors
    /// The links form a loop, or one can't be read.
    pub fn follow(&self, path: &Path) -> Result<PathBuf, FileError> {
        let request = Request::Follow(Path::new("/").join(path));
        self.dispatch(request, |root| {
            follow_below(root, path).map_err(|source| FileError {
                action: "follow links to",
                path: root.join(strip_root(path)),
                source,
            })
        })
    }

    /// Discards what the host has answered during an [`Observation`](crate::Observation).
    /// Whoever waits for a change calls this after each pause.
    pub fn forget_answers(&self) {
        if let Self::Ssh(remote) = self {
            remote.forget_answers();
        }
    }

    /// Adds a survey to the observation that is under way, for a command that has found out that it
    /// needs more of this host. It runs before the next read.
    pub fn add_survey(&self, survey: &SurveyRequest) {
        if let Some(remote) = self.remote() {
            remote.add_survey(survey);
        }
    }

    /// Sends `request` to the agent, or calls `local` with the root directory.
    pub(crate) fn dispatch<T: DeserializeOwned>(
        &self,
        request: Request,
        local: impl FnOnce(&Path) -> Result<T, FileError>,
    ) -> Result<T, FileError> {
        self.root().dispatch(|_| request, local)
    }
}

/// Shows its root directory.
impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, symlink};
    use std::path::Component;

    use proptest::prelude::*;
    use rustix::fs::{Mode, OFlags, ResolveFlags, fstat, open, openat2};
    use rustix::io::Errno;

    use super::*;
    use crate::files;
    use crate::node::Node;

    fn local_path(root: &Path, path: &Path) -> PathBuf {
        Host::at(root).path(path).local().unwrap().to_owned()
    }

    #[test]
    fn links_are_followed_below_the_nodes_own_root() {
        let root = tempfile::tempdir().unwrap();
        let node = Node {
            name: "m1".parse().unwrap(),
            host: Host::at(root.path()),
        };
        let local = |path: &str| local_path(root.path(), Path::new(path));
        files::ensure_dir(local("/srv/pki/etcd"), 0o755).unwrap();
        files::ensure_dir(local("/etc/kubernetes"), 0o755).unwrap();
        files::write_atomic(local("/srv/pki/etcd/ca.crt"), b"ca", 0o644).unwrap();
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
        let read = node.read(Path::new("/etc/kubernetes/pki/relative.crt"));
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
        files::ensure_dir(local_path(root.path(), same.parent().unwrap()), 0o755).unwrap();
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
    fn by_kernel(directory: &Path, path: &str) -> Result<Option<(u64, u64)>, Errno> {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let root = open(directory, flags | OFlags::DIRECTORY, Mode::empty())?;
        match openat2(&root, path, flags, Mode::empty(), ResolveFlags::IN_ROOT) {
            Ok(file) => fstat(&file).map(|found| Some((found.st_dev, found.st_ino))),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
            // Something was renamed or mounted, anywhere on the machine, while it followed `..`.
            Err(Errno::AGAIN) => by_kernel(directory, path),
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
