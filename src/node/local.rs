//! A host seen through a local path: `/` for this host, or where another host's root is mounted.

use std::path::{Path, PathBuf};

use crate::datadir::WalIdentity;
use crate::datadir::wal::log_end;
use crate::model::{ClusterId, MemberId, NodeName};
use crate::sys::files::{self, FileError};
use crate::sys::processes::{self, Process};
use crate::sys::{far, look, space};

use super::links::below;

/// A host's own state directory has them here.
const HOST_BACKUPS: &str = "/var/lib/etcdha/backups";

/// A host's own state directory: whoever works on the host has his records there, and whoever reaches it by ssh puts copies there.
pub const HOST_STATE: &str = "/var/lib/etcdha";

/// A node whose files are reachable below `root`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalNode {
    /// The node's name.
    pub name: NodeName,
    /// Where its root directory is mounted here.
    pub root: PathBuf,
}

/// What a data directory holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataDirState {
    /// There is no such directory, or nothing is in it. `lost+found` does not count, nor what etcdha has set aside.
    Empty,
    /// A member's data, with the ids its WAL states.
    Member {
        /// Id of the member.
        member_id: MemberId,
        /// Id of its cluster.
        cluster_id: ClusterId,
    },
    /// Something else; the names that were found.
    Occupied(Vec<String>),
}

impl DataDirState {
    /// True where a member has begun to make its directory and written no log entry yet.
    pub fn is_unborn_member(&self) -> bool {
        matches!(self, Self::Occupied(names) if *names == ["member"])
    }
}

/// What the copy of a replaced file is called, by the SHA-256 of its contents.
pub fn backup_name(path: &Path, hash: &str) -> String {
    let name = path.file_name().unwrap_or_default().display();
    format!("{name}.{}", hash.get(..16).unwrap_or(hash))
}

/// Where the host with this root directory has receipts.
pub fn receipts_on(root: &Path) -> PathBuf {
    root.join(&HOST_STATE[1..]).join("receipts")
}

impl LocalNode {
    /// The path under which `host_path` is reached from here: see [`below`].
    pub fn local(&self, host_path: &Path) -> PathBuf {
        below(&self.root, host_path)
    }

    /// Where copies of what is replaced on this node are kept, as the node has it. `own` is the directory of this run's operator; on
    /// a host that others reach as well, they must find them.
    pub fn backups<'a>(&self, own: &'a Path) -> &'a Path {
        match far::host_of(&self.root) {
            Some(_) => Path::new(HOST_BACKUPS),
            None => own,
        }
    }

    /// Reads a file; `None` when there is none.
    ///
    /// # Errors
    /// Where links lead in a circle, or it can't be read.
    pub fn read(&self, host_path: &Path) -> Result<Option<Vec<u8>>, FileError> {
        if self.root == Path::new("/") || far::host_of(&self.root).is_some() {
            return files::read_optional(&self.local(host_path));
        }
        self.read_followed(host_path)
    }

    /// The names in a directory that a kubelet takes for static pods: every file's, whatever its extension, unless it begins with a
    /// dot.
    ///
    /// # Errors
    /// Where it can't be listed.
    pub fn manifests(&self, directory: &Path) -> Result<Vec<String>, FileError> {
        let mut names = files::list(&self.local(directory))?;
        names.retain(|name| {
            !name.starts_with('.') && !look::is_dir(&self.local(&directory.join(name)))
        });
        Ok(names)
    }

    /// Looks at a data directory without changing it.
    ///
    /// # Errors
    /// Where the directory can't be listed or a WAL segment can't be read.
    pub fn data_dir(&self, host_path: &Path) -> Result<DataDirState, FileError> {
        let directory = self.local(host_path);
        let mut names = files::list(&directory)?;
        // What etcdha keeps of earlier members is nobody's data.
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

    /// Whose log a directory holds: the member and its cluster; none where it holds none.
    ///
    /// # Errors
    /// Where it can't be listed or a segment can't be read.
    pub fn log_identity(
        &self,
        host_path: &Path,
    ) -> Result<Option<(MemberId, ClusterId)>, FileError> {
        let found = identity(&self.local(host_path))?;
        Ok(found.map(|found| (MemberId(found.member_id), ClusterId(found.cluster_id))))
    }

    /// True where a log was begun and has no entry. An etcd that starts on an empty disk asks its peers for its ids, writes
    /// them there, and crashes when the leader expects what it had.
    ///
    /// # Errors
    /// Where it can't be listed or read.
    pub fn is_log_blank(&self, host_path: &Path) -> Result<bool, FileError> {
        /// Room for the first entry: etcd takes requests of 1.5 MiB by default.
        const HEAD_BYTES: usize = 2 << 20;
        let log = self.local(host_path);
        let mut names = files::list(&log)?;
        names.retain(|name| name.ends_with(".wal"));
        let [only] = &names[..] else { return Ok(false) };
        let head = files::read_part(&log.join(only), 0, HEAD_BYTES)?;
        Ok(matches!(log_end(&head[..]), Ok(None)))
    }

    /// Its processes of that name: see [`processes::of`].
    pub fn processes(&self, program: &str) -> Vec<Process> {
        processes::of(&self.root, program)
    }

    /// Free bytes for an ordinary user on the file system that holds `host_path` or its nearest
    /// existing parent.
    ///
    /// # Errors
    /// Where the file system can't be asked.
    pub fn free_bytes(&self, host_path: &Path) -> Result<u64, FileError> {
        let mut path = self.local(host_path);
        while !look::exists(&path) {
            let Some(parent) = path.parent() else { break };
            path = parent.to_owned();
        }
        space::free_bytes(&path)
    }
}

/// The ids in the oldest readable WAL segment below `wal`.
fn identity(wal: &Path) -> Result<Option<WalIdentity>, FileError> {
    if !look::is_dir(wal) {
        return Ok(None);
    }
    for name in files::list(wal)?
        .iter()
        .filter(|name| name.ends_with(".wal"))
    {
        let head = files::read_part(&wal.join(name), 0, WalIdentity::HEAD_BYTES)?;
        if let Ok(identity) = WalIdentity::read(&head) {
            return Ok(Some(identity));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn node(root: &Path) -> LocalNode {
        LocalNode {
            name: "m1".parse().unwrap(),
            root: root.to_owned(),
        }
    }

    #[test]
    fn a_data_directory_is_empty_a_members_or_occupied() {
        let root = tempfile::tempdir().unwrap();
        let node = node(root.path());
        let host_path = Path::new("/var/lib/etcd");
        assert_eq!(node.data_dir(host_path).unwrap(), DataDirState::Empty);

        fs::create_dir_all(node.local(Path::new("/var/lib/etcd/lost+found"))).unwrap();
        assert_eq!(node.data_dir(host_path).unwrap(), DataDirState::Empty);

        let wal = node.local(Path::new("/var/lib/etcd/member/wal"));
        fs::create_dir_all(&wal).unwrap();
        let occupied = DataDirState::Occupied(vec!["member".into()]);
        assert_eq!(node.data_dir(host_path).unwrap(), occupied);

        let head = include_bytes!("../../tests/data/restores/restore-3.5.wal.head");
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
