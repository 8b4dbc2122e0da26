//! A node, and its manifests, data and processes.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use etcdha_formats::datadir::WalIdentity;
use etcdha_formats::datadir::wal::log_end;
use etcdha_model::host::{DataDirState, HOST_STATE};
use etcdha_model::{ClusterId, MemberId, NodeName};

use super::log_segments;
use crate::files::{self, FileError};
use crate::processes::{self, Process};
use crate::{Host, HostPath, space, stat};

/// The backup directory within a host's state directory.
const HOST_BACKUPS: &str = "/var/lib/etcdha/backups";

/// A host with its name in the cluster file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub name: NodeName,
    pub host: Host,
}

/// Returns the name of a replaced file's backup, given the SHA-256 of its contents.
pub fn backup_name(path: &Path, hash: &str) -> String {
    let name = path.file_name().unwrap_or_default().display();
    format!("{name}.{}", hash.get(..16).unwrap_or(hash))
}

/// Returns the receipts directory of a host.
pub fn receipts_on(host: &Host) -> HostPath {
    host.path(HOST_STATE).join("receipts")
}

impl Node {
    /// A file of the node: see [`Host::path`].
    pub fn path(&self, host_path: impl AsRef<Path>) -> HostPath {
        self.host.path(host_path)
    }

    /// Resolves all links in a path: see [`Host::follow`].
    ///
    /// # Errors
    /// As there.
    pub fn follow(&self, host_path: &Path) -> Result<PathBuf, FileError> {
        self.host.follow(host_path)
    }

    /// The permission bits of a file; `None` if it does not exist.
    ///
    /// # Errors
    /// It can't be inspected.
    pub fn mode(&self, host_path: &Path) -> Result<Option<u32>, FileError> {
        Ok(stat::at(self.path(host_path))?.map(|found| found.mode))
    }

    /// The modification time of a file; `None` if it does not exist or the time is unknown.
    ///
    /// # Errors
    /// It can't be inspected.
    pub fn modified(&self, host_path: &Path) -> Result<Option<SystemTime>, FileError> {
        Ok(stat::at(self.path(host_path))?.and_then(|found| found.modified))
    }

    /// Returns the directory for backups of replaced files, as a path on the node. `own` is the
    /// current operator's directory. A remote host uses a fixed one, so that other operators find
    /// the backups too.
    pub fn backups<'a>(&self, own: &'a Path) -> &'a Path {
        match self.host.remote() {
            Some(_) => Path::new(HOST_BACKUPS),
            None => own,
        }
    }

    /// Reads a file; `None` if it does not exist.
    ///
    /// # Errors
    /// Links form a loop, or the file can't be read.
    pub fn read(&self, host_path: &Path) -> Result<Option<Vec<u8>>, FileError> {
        if let Host::Mounted(_) = self.host {
            // Reports a loop of links as such.
            self.follow(host_path)?;
        }
        files::read_optional(self.path(host_path))
    }

    /// Lists the files in a directory that a kubelet treats as static pod manifests: all whose name
    /// does not begin with a dot, whatever their extension.
    ///
    /// # Errors
    /// The directory can't be listed.
    pub fn manifests(&self, directory: &Path) -> Result<Vec<String>, FileError> {
        let mut names = Vec::new();
        for name in files::list(self.path(directory))? {
            if !name.starts_with('.') && !stat::is_dir(self.path(directory.join(&name)))? {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// Inspects a data directory without changing it.
    ///
    /// # Errors
    /// The directory can't be listed, or a WAL segment can't be read.
    pub fn data_dir(&self, host_path: &Path) -> Result<DataDirState, FileError> {
        let directory = self.path(host_path);
        let mut names = files::list(&directory)?;
        // Data of earlier members that etcdha has set aside does not count.
        names.retain(|name| name != "lost+found" && !name.starts_with(".etcdha-"));
        if names.is_empty() {
            return Ok(DataDirState::Empty);
        }
        Ok(match identity(&directory.join("member/wal"))? {
            Some(identity) => DataDirState::Member {
                member_id: MemberId(identity.member_id),
                cluster_id: ClusterId(identity.cluster_id),
            },
            None => DataDirState::Occupied(names),
        })
    }

    /// Returns the member and cluster IDs of the WAL in a directory; `None` if there is no WAL.
    ///
    /// # Errors
    /// The directory can't be listed, or a segment can't be read.
    pub fn log_identity(
        &self,
        host_path: &Path,
    ) -> Result<Option<(MemberId, ClusterId)>, FileError> {
        let found = identity(&self.path(host_path))?;
        Ok(found.map(|found| (MemberId(found.member_id), ClusterId(found.cluster_id))))
    }

    /// True if a WAL exists but has no entry. An etcd that starts on an empty disk gets its IDs
    /// from its peers, writes them to the WAL, and crashes when the leader expects the entries it
    /// once had.
    ///
    /// # Errors
    /// The WAL can't be listed or read.
    pub fn is_log_blank(&self, host_path: &Path) -> Result<bool, FileError> {
        /// Enough for the first entry: etcd accepts requests of 1.5 MiB by default.
        const HEAD_BYTES: usize = 2 << 20;
        let log = self.path(host_path);
        let names = log_segments(&log)?;
        let [only] = &names[..] else { return Ok(false) };
        let head = files::read_part(log.join(only), 0, HEAD_BYTES)?;
        Ok(matches!(log_end(&head[..]), Ok(None)))
    }

    /// Its processes of that name: see `processes::of`.
    ///
    /// # Errors
    /// The host can't be reached.
    pub fn processes(&self, program: &str) -> Result<Vec<Process>, FileError> {
        processes::of(&self.host, program)
    }

    /// True if a process of that name runs.
    ///
    /// # Errors
    /// The host can't be reached.
    pub fn runs(&self, program: &str) -> Result<bool, FileError> {
        Ok(!self.processes(program)?.is_empty())
    }

    /// Free bytes for an ordinary user on the file system that holds `host_path` or its nearest
    /// existing parent.
    ///
    /// # Errors
    /// The file system can't be queried.
    pub fn free_bytes(&self, host_path: &Path) -> Result<u64, FileError> {
        space::free_bytes(self.nearest_existing(host_path)?)
    }

    /// True if `host_path` is, or would be, on a file system that is mounted read-only.
    ///
    /// # Errors
    /// The file system can't be queried.
    pub fn is_read_only(&self, host_path: &Path) -> Result<bool, FileError> {
        space::is_read_only(self.nearest_existing(host_path)?)
    }

    fn nearest_existing(&self, host_path: &Path) -> Result<HostPath, FileError> {
        let mut path = self.path(host_path);
        while !stat::exists(&path)? {
            let Some(parent) = path.parent() else { break };
            path = parent;
        }
        Ok(path)
    }
}

/// The ids in the oldest readable WAL segment below `wal`.
pub(super) fn identity(wal: &HostPath) -> Result<Option<WalIdentity>, FileError> {
    if !stat::is_dir(wal)? {
        return Ok(None);
    }
    for name in log_segments(wal)? {
        let head = files::read_part(wal.join(name), 0, WalIdentity::HEAD_BYTES)?;
        if let Ok(identity) = WalIdentity::read(&head) {
            return Ok(Some(identity));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {

    use super::*;

    fn node(root: &Path) -> Node {
        Node {
            name: "m1".parse().unwrap(),
            host: Host::at(root),
        }
    }

    #[test]
    fn a_data_directory_is_empty_a_members_or_occupied() {
        let root = tempfile::tempdir().unwrap();
        let node = node(root.path());
        let host_path = Path::new("/var/lib/etcd");
        assert_eq!(node.data_dir(host_path).unwrap(), DataDirState::Empty);

        files::ensure_dir(node.path("/var/lib/etcd/lost+found"), 0o700).unwrap();
        assert_eq!(node.data_dir(host_path).unwrap(), DataDirState::Empty);

        let wal = node.path(Path::new("/var/lib/etcd/member/wal"));
        files::ensure_dir(&wal, 0o700).unwrap();
        let occupied = DataDirState::Occupied(vec!["member".into()]);
        assert_eq!(node.data_dir(host_path).unwrap(), occupied);

        let head = include_bytes!("../../../../tests/data/restores/restore-3.5.wal.head");
        let name = wal.join("0000000000000000-0000000000000000.wal");
        files::write_atomic(&name, head, 0o600).unwrap();
        let member = DataDirState::Member {
            member_id: MemberId(0xbdd9_228d_0ad6_358c),
            cluster_id: ClusterId(0x2619_acb4_877e_7ec8),
        };
        assert_eq!(node.data_dir(host_path).unwrap(), member);
    }

    #[test]
    fn free_space_is_that_of_the_nearest_existing_parent() {
        let root = tempfile::tempdir().unwrap();
        assert!(
            node(root.path())
                .free_bytes(Path::new("/var/lib/etcd"))
                .unwrap()
                > 0
        );
    }
}
