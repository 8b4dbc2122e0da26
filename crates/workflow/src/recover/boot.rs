//! Builds the data directory of a new one-member cluster from a history, and boots etcd on it.
//!
//! etcd never sees a member's own files: `--force-new-cluster` panics on a learner's data, on a log
//! that ends with a snapshot, and on a database that is ahead of its log.

use std::io::{self, BufWriter, Cursor};
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_formats::datadir::bolt::{Image, ReadAt, Writer};
use etcdha_formats::datadir::schema::BucketName;
use etcdha_formats::datadir::wal::{Effect, Replay, SEGMENT_NAME};
use etcdha_formats::datadir::{BootstrapCluster, bootstrap_snap, snap_name};
use etcdha_formats::snapshot::restore::{Edit, RestoreError, rewrite};
use etcdha_host::files::{self, FileError};
use etcdha_host::scratch_dir::ScratchDir;
use etcdha_host::staged_dir::{create_file, make_dir};
use etcdha_host::stat;
use etcdha_model::ClientUrl;
use etcdha_model::etcd::ClusterError;
use etcdha_planner::commands::recover::history::{History, databases};
use tokio::time::{sleep, timeout};

use super::disk::DiskCopies;
use crate::snapshot::drill::{BootOptions, EtcdProgram, Server, ServerError};

/// The peer URL in the new cluster's member list. A single member never dials it.
const PEER_URL: &str = "https://127.0.0.1:1";

/// A running etcd on a copy of the data. Dropping it stops etcd and deletes its directory.
pub(super) struct BootedCopy {
    // Drop order: etcd stops before its directory is deleted.
    server: Server,
    _scratch: ScratchDir,
}

/// Why etcd could not be booted on the copy.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// A file can't be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The new database can't be made.
    #[error("rewrite the database")]
    Database(#[from] RestoreError),
    /// etcd failed to start on the copy.
    #[error("boot etcd from a copy of the data")]
    Server(#[from] ServerError),
    /// etcd started, but a later request failed.
    #[error("ask the etcd that booted")]
    Cluster(#[from] ClusterError),
    /// etcd neither responded nor exited in time.
    #[error("etcd did not answer within {0} s (--wait)")]
    Timeout(u64),
    /// Replaying the entries did not reach the revision that a member had reached with them.
    #[error("it ends at revision {found}, and a member's database had reached {expected}")]
    Behind {
        /// The revision of the copy.
        found: i64,
        /// The revision of that database.
        expected: i64,
    },
}

impl BootError {
    /// True if the data may be the cause, so that another history is worth trying.
    pub fn may_be_caused_by_data(&self) -> bool {
        // A full scratch directory is no reason to settle for less data.
        match self {
            Self::Server(ServerError::Exited {
                last_log_lines: last_words,
                ..
            }) => !last_words.iter().any(|it| it.contains("no space left")),
            Self::Behind { .. } => true,
            _ => false,
        }
    }
}

impl BootedCopy {
    /// How to connect to it.
    pub(super) fn access(&self) -> &ClusterAccess {
        self.server.access()
    }

    /// Its client URL.
    pub(super) fn endpoint(&self) -> &ClientUrl {
        &self.server.access().endpoints[0]
    }
}

/// Boots etcd on a history, and waits until it has applied all entries.
///
/// Must be awaited on a thread that outlives the result: the kernel kills etcd when the thread that
/// spawned it exits.
///
/// # Errors
/// `BootError`; nothing is left behind.
pub(super) async fn boot(
    history: &History<'_>,
    evidence: &DiskCopies,
    program: &EtcdProgram,
    wait: Duration,
) -> Result<BootedCopy, BootError> {
    let scratch = ScratchDir::begin(&evidence.scratch(), "boot")?;
    let data_dir = scratch.path().join("etcd");
    let source = history.last_disk().map_or("etcd", |it| it.node.as_str());
    let name = format!("copy-of-{source}");
    let boot = BootOptions {
        name: &name,
        program: &program.path,
        used_bytes: build(history, &name, &data_dir)?,
        extra_args: &[],
    };
    let booting = async {
        let server = Server::boot(&boot, &scratch.path(), &data_dir).await?;
        let revision = published_revision(server.access()).await?;
        Ok::<_, BootError>((server, revision))
    };
    let booted = timeout(wait, booting).await;
    let (server, found) = booted.map_err(|_| BootError::Timeout(wait.as_secs()))??;
    let covered = databases(&evidence.disks).map(|(_, database)| database);
    let covered = covered.filter(|it| it.index <= history.end().index && !it.is_disputed);
    match covered.map(|database| database.revision).max() {
        Some(expected) if found < expected => Err(BootError::Behind { found, expected }),
        _ => Ok(BootedCopy {
            server,
            _scratch: scratch,
        }),
    }
}

/// Writes the data directory, and returns the size of its database and log in bytes.
fn build(history: &History<'_>, name: &str, data_dir: &Path) -> Result<u64, BootError> {
    let member = data_dir.join("member");
    let (snap, wal) = (member.join("snap"), member.join("wal"));
    for directory in [data_dir, &member, &snap, &wal] {
        make_dir(directory)?;
    }
    let initial_cluster =
        BootstrapCluster::new([(name.to_owned(), vec![PEER_URL.to_owned()])], name);
    let initial_cluster = initial_cluster.unwrap_or_else(|_| unreachable!("one member has one id"));
    let (db, log) = (snap.join("db"), wal.join(SEGMENT_NAME));
    match history.base {
        Some((_, base)) => write_database(files::open_regular(&base.path)?, &initial_cluster, &db)?,
        None => write_database(empty_database()?, &initial_cluster, &db)?,
    }
    let raft_snapshot = snap.join(snap_name(&initial_cluster));
    files::write_new(&raft_snapshot, &bootstrap_snap(&initial_cluster), 0o600)?;
    write_log(history, &initial_cluster, &log)?;
    Ok(stat::require(&db)?.size + stat::require(&log)?.size)
}

fn empty_database() -> Result<Vec<u8>, RestoreError> {
    let mut writer = Writer::new(Cursor::new(Vec::new()), 4096)?;
    writer.bucket(BucketName::Key.as_bytes(), 0)?;
    Ok(writer.finish()?.0.into_inner())
}

fn write_database(
    source: impl ReadAt,
    initial_cluster: &BootstrapCluster,
    to: &Path,
) -> Result<(), BootError> {
    let edit = Edit {
        bootstrap: initial_cluster,
        first_revision: None,
    };
    let image = Image::open(source).map_err(RestoreError::from)?;
    rewrite(&image, &edit, BufWriter::new(create_file(to)?), &|_| true)?;
    Ok(())
}

fn write_log(
    history: &History<'_>,
    initial_cluster: &BootstrapCluster,
    to: &Path,
) -> Result<(), FileError> {
    let failed = |source: io::Error| FileError {
        action: "write",
        path: to.to_owned(),
        source,
    };
    let sink = BufWriter::new(create_file(to)?);
    let mut replay = Replay::new(sink, initial_cluster, &initial_cluster.members()[0]);
    // The rewritten database has lost its alarms.
    for alarm in history.base.iter().flat_map(|(_, base)| &base.alarms) {
        replay.alarm(alarm).map_err(failed)?;
    }
    let (mut loaded, mut segment): (Option<&PathBuf>, _) = (None, Vec::new());
    for (disk, entry) in &history.entries {
        let path = &disk.segments[entry.segment];
        if loaded != Some(path) {
            (loaded, segment) = (Some(path), files::read(path)?);
        }
        if let Effect::Request(_) = entry.effect {
            let payload = segment.get(entry.offset..entry.offset + entry.length);
            let payload = payload.ok_or_else(|| failed(io::ErrorKind::UnexpectedEof.into()))?;
            replay.request(payload).map_err(failed)?;
        }
    }
    replay.finish().map(drop).map_err(failed)
}

/// Waits until the member has published its client URL, and returns its revision.
async fn published_revision(access: &ClusterAccess) -> Result<i64, ClusterError> {
    let connection = Connection::open(&access.endpoints[0], access).await?;
    loop {
        let (_, members) = connection.member_list().await?;
        if members.iter().any(|it| !it.client_urls.is_empty()) {
            return Ok(connection.status().await?.revision.0);
        }
        sleep(Duration::from_millis(50)).await;
    }
}
