//! Compares the contents of the booted server with those of the snapshot file.
//!
//! Reads are made at the snapshot's revision, because a lease that has expired since the boot
//! changes the store, but not what was restored.

use std::collections::BTreeSet;
use std::fs::File;
use std::sync::Arc;

use etcdha_backup::inspect::SnapshotReadError;
use etcdha_backup::source::Source;
use etcdha_clients::etcd::Connection;
use etcdha_formats::snapshot::restore::Image;
use etcdha_formats::snapshot::{
    HashKv, LeasesAndAuth, SnapshotError, SnapshotRecord, hash_kv, hash_kv_compacted_at,
    leases_and_auth,
};
use etcdha_model::Revision;
use etcdha_model::etcd::ClusterError;

/// Leases with fewer seconds left than this may expire during the drill.
const LONG_LEASE: i64 = 120;

/// The result of one comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// What was compared.
    pub what: &'static str,
    /// The value in the file.
    pub snapshot: String,
    /// The value on the server.
    pub server: String,
    /// Whether they match.
    pub is_equal: bool,
}

impl Check {
    fn of<T: PartialEq + ToString>(what: &'static str, snapshot: &T, server: &T) -> Self {
        Self {
            what,
            snapshot: snapshot.to_string(),
            server: server.to_string(),
            is_equal: snapshot == server,
        }
    }
}

/// The expected values, read from the file.
#[derive(Clone, Debug)]
pub(super) struct FileFacts {
    pub(super) hash_kv: HashKv,
    counts: LeasesAndAuth,
}

/// Reads the file: its keys once, and its small buckets.
pub(super) fn file_facts(source: &Source) -> Result<FileFacts, SnapshotReadError> {
    with_image(source, |image| {
        Ok(FileFacts {
            hash_kv: hash_kv(image, None)?,
            counts: leases_and_auth(image)?,
        })
    })
}

fn with_image<T>(
    source: &Source,
    read: impl FnOnce(&Image<Arc<File>>) -> Result<T, SnapshotError>,
) -> Result<T, SnapshotReadError> {
    let result = Image::open(source.file.clone())
        .map_err(SnapshotError::from)
        .and_then(|image| read(&image));
    result.map_err(|error| SnapshotReadError::Damaged {
        location: source.location.clone(),
        source: error,
    })
}

/// Why nothing could be compared.
#[derive(Debug, thiserror::Error)]
pub enum CompareError {
    /// The server did not respond.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The file can't be read.
    #[error(transparent)]
    Read(#[from] SnapshotReadError),
}

/// Runs all comparisons between the server and the file.
pub(super) async fn compare(
    connection: &Connection,
    file: &FileFacts,
    source: &Source,
    record: Option<&SnapshotRecord>,
) -> Result<Vec<Check>, CompareError> {
    let mut checks = Vec::new();
    // Leases come first, because they expire.
    checks.push(leases(connection, &file.counts).await?);
    checks.push(hash(connection, file.hash_kv, source).await?);
    checks.extend(record.and_then(|record| at_save(record, file.hash_kv)));
    checks.push(revision(connection, file).await?);
    checks.push(keys(connection, file.hash_kv).await?);
    let users = connection.user_names().await?;
    checks.push(names("users", &file.counts.users, &users));
    let roles = connection.role_names().await?;
    checks.push(names("roles", &file.counts.roles, &roles));
    checks.push(alarms(connection).await?);
    Ok(checks)
}

async fn hash(
    connection: &Connection,
    file: HashKv,
    source: &Source,
) -> Result<Check, CompareError> {
    // etcd up to 3.4.26 and 3.5.9 refuses the compaction revision, but hashes it as the latest.
    let asked = if file.revision > file.compact_revision {
        Revision(file.revision)
    } else {
        Revision(0)
    };
    let (server, compacted) = connection.hash_kv(asked).await?;
    let file = if compacted == file.compact_revision {
        file.hash
    } else {
        // The server has finished a compaction that was under way when the snapshot was taken.
        let at = |image: &Image<Arc<File>>| hash_kv_compacted_at(image, file.revision, compacted);
        with_image(source, at)?.hash
    };
    Ok(Check::of("HashKV", &file, &server))
}

/// Compares the file's HashKV with the one recorded when it was saved.
fn at_save(record: &SnapshotRecord, file: HashKv) -> Option<Check> {
    let saved = record.hash_kv;
    let is_comparable =
        (saved.revision, saved.compact_revision) == (file.revision, file.compact_revision);
    is_comparable.then(|| Check {
        what: "HashKV when saved",
        snapshot: file.hash.to_string(),
        server: saved.hash.to_string(),
        is_equal: file.hash == saved.hash,
    })
}

async fn revision(connection: &Connection, file: &FileFacts) -> Result<Check, CompareError> {
    let server = connection.status().await?.revision.0;
    let restored = file.hash_kv.current_revision;
    let mut check = Check::of("revision", &restored, &server);
    let is_short = |lease: &(i64, i64)| lease.1 < LONG_LEASE;
    if server > restored && file.counts.leases.iter().any(is_short) {
        check.server = format!("{server}, since leases expired");
        check.is_equal = true;
    }
    Ok(check)
}

async fn keys(connection: &Connection, file: HashKv) -> Result<Check, CompareError> {
    let server = connection.count_at("", Revision(file.revision)).await?;
    let expected = file.live_keys.unwrap_or_default();
    Ok(Check::of("keys", &expected, &server))
}

async fn leases(connection: &Connection, file: &LeasesAndAuth) -> Result<Check, ClusterError> {
    let server = connection.lease_ids().await?;
    let long = file.leases.iter().filter(|lease| lease.1 >= LONG_LEASE);
    let long: BTreeSet<i64> = long.map(|lease| lease.0).collect();
    let known: BTreeSet<i64> = file.leases.iter().map(|lease| lease.0).collect();
    let lost = long.difference(&server).count();
    let new = server.difference(&known).count();
    let mut check = Check::of("leases", &known.len(), &server.len());
    check.is_equal = lost == 0 && new == 0;
    let expired = known.len().saturating_sub(server.len());
    if check.is_equal && expired > 0 {
        check.server = format!("{}, since {expired} expired", server.len());
    }
    Ok(check)
}

fn names(what: &'static str, file: &BTreeSet<String>, server: &BTreeSet<String>) -> Check {
    let mut check = Check::of(what, &file.len(), &server.len());
    check.is_equal = file == server;
    if !check.is_equal && file.len() == server.len() {
        check.server = format!("{}, others", server.len());
    }
    check
}

async fn alarms(connection: &Connection) -> Result<Check, ClusterError> {
    let found = connection.alarms().await?;
    let names: Vec<_> = found.iter().map(|(_, name)| name.as_str()).collect();
    let none = "none".to_owned();
    let server = if names.is_empty() {
        none.clone()
    } else {
        names.join(" ")
    };
    Ok(Check::of("alarms", &none, &server))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn names_are_compared_not_only_their_number() {
        assert!(names("users", &set(&["a"]), &set(&["a"])).is_equal);
        let other = names("users", &set(&["a"]), &set(&["b"]));
        assert_eq!(
            (other.is_equal, other.server.as_str()),
            (false, "1, others")
        );
    }
}
