//! Looks into a member's database and log on its host.

use std::path::Path;

use etcdha_formats::datadir::bolt::{BoltError, Image, ReadAt};
use etcdha_formats::datadir::schema::MemberJson;
use etcdha_formats::snapshot::{StoredCluster, StoredKubernetes};

use super::{HostFile, Node};
use crate::files::{self, FileError};
use crate::remote::Request;
use crate::{HostPath, stat};

/// A database that is being written may reuse a page between two reads.
const READ_ATTEMPTS: usize = 5;

impl Node {
    /// Returns what the database at this path says about its cluster, or `None` if it is missing or
    /// damaged.
    ///
    /// # Errors
    /// The host can't be reached.
    pub fn stored_cluster(&self, database: &Path) -> Result<Option<StoredCluster>, FileError> {
        stored_cluster_in(&self.path(database))
    }
}

pub(crate) fn stored_cluster_in(path: &HostPath) -> Result<Option<StoredCluster>, FileError> {
    path.dispatch(Request::StoredCluster, |_| {
        if !stat::is_file(path)? {
            return Ok(None);
        }
        read_database(path, |image| StoredCluster::read(image).ok())
    })
}

/// Returns the members that a database lists, or `None` if it is missing or damaged. This works while
/// etcd is down.
///
/// # Errors
/// The host can't be reached.
pub fn members_in(path: &HostPath) -> Result<Option<Vec<MemberJson>>, FileError> {
    read_database(path, |image| StoredCluster::members_in(image).ok())
}

/// Reads what is needed of Kubernetes' objects from a database on this machine. It is `None`
/// if the database is missing or damaged.
///
/// # Errors
/// The file can't be read.
pub fn read_stored_kubernetes(database: &Path) -> Result<Option<StoredKubernetes>, FileError> {
    read_database(&database.into(), |image| StoredKubernetes::read(image).ok())
}

fn read_database<T>(
    path: &HostPath,
    parse: impl Fn(&Image<HostFile>) -> Option<T>,
) -> Result<Option<T>, FileError> {
    let read = || HostFile::parse(path, |file| parse(&Image::open(file).ok()?));
    (0..READ_ATTEMPTS)
        .find_map(|_| read().transpose())
        .transpose()
}

/// Describes damage that keeps a member on this machine from starting. It reads the whole database.
///
/// # Errors
/// A file can't be read, which says nothing about its contents.
pub fn find_damage(database: &Path, log_dir: &Path) -> Result<Option<String>, FileError> {
    if super::managed::identity(&log_dir.into())?.is_none() {
        return Ok(Some(format!("{} has no usable log", log_dir.display())));
    }
    // etcd rebuilds a missing or empty database if its log is complete, and says so otherwise.
    let before = stat::at(database)?;
    if before.as_ref().is_none_or(|found| found.size == 0) {
        return Ok(None);
    }
    let read = Image::open(files::open_regular(database)?).and_then(|image| read_all(&image));
    match read {
        Ok(()) | Err(BoltError::Io { .. }) => Ok(None),
        // A member that has started meanwhile changes the pages while they are read.
        Err(_) if files::is_locked(database)? || stat::at(database)? != before => Ok(None),
        Err(error) => Ok(Some(format!("{} is damaged: {error}", database.display()))),
    }
}

fn read_all<R: ReadAt>(image: &Image<R>) -> Result<(), BoltError> {
    for bucket in image.buckets()? {
        let mut entries = image.entries(&bucket);
        while entries.next()?.is_some() {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::Host;

    const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data");

    const WAL: &[u8] = include_bytes!("../../../../tests/data/restores/restore-3.5.wal.head");

    fn snapshot(release: &str) -> Vec<u8> {
        fs::read(format!("{DATA}/snapshots/etcd-{release}.snapshot.db")).unwrap()
    }

    #[test]
    fn a_database_says_which_release_it_needs_and_who_votes() {
        let node = Node {
            name: "m1".parse().unwrap(),
            host: Host::at(Path::new(DATA)),
        };
        let read = |name| {
            node.stored_cluster(Path::new(&format!("/snapshots/etcd-{name}.snapshot.db")))
                .unwrap()
        };
        for (name, release) in [("3.5-nocompact", (3, 5)), ("3.6-nocompact", (3, 6))] {
            let stored = read(name).unwrap();
            assert_eq!(stored.oldest_release, Some(release));
            assert_eq!(stored.raft.unwrap().voters, [stored.members[0].id]);
        }
        assert_eq!(read("3.4-fresh").unwrap().raft, None);
        assert_eq!(read("missing"), None);
    }

    #[test]
    fn an_empty_log_a_truncated_database_and_zeroed_pages_are_damage() {
        let directory = tempfile::tempdir().unwrap();
        let database = directory.path().join("db");
        let damage = |bytes: &[u8]| {
            files::write_atomic(&database, bytes, 0o600).unwrap();
            find_damage(&database, directory.path())
                .unwrap()
                .unwrap_or_default()
        };
        let sound = snapshot("3.5-nocompact");
        let segment = directory
            .path()
            .join(etcdha_formats::datadir::wal::SEGMENT_NAME);
        files::write_atomic(&segment, b"", 0o600).unwrap();
        assert!(damage(&sound).contains("no usable log"));
        files::write_atomic(&segment, WAL, 0o600).unwrap();
        assert_eq!(damage(&sound), "");
        assert!(damage(&sound[..12_288]).contains("truncated"));
        let mut zeroed = sound;
        zeroed[8192..].fill(0);
        assert!(damage(&zeroed).contains("is damaged"));
    }
}
