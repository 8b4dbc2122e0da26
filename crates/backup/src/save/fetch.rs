//! Downloads a member's database into a temporary file.
//!
//! Invariant: memory is bounded. Network and disk each have a thread, with a short queue of chunks
//! between them, so neither waits for the other.

use std::path::{Path, PathBuf};

use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_formats::snapshot::{ReceiveError, Received, Receiver};
use etcdha_host::dial::Reading;
use etcdha_host::files::FileError;
use etcdha_host::scratch;
use etcdha_host::staged::{Spool, StagedFile};
use etcdha_model::etcd::ClusterError;
use tokio::sync::{mpsc, oneshot};

use super::choose::Candidate;
use super::reserve::Reserve;

/// How many chunks of 32 KiB may be queued for the disk.
const QUEUE_CHUNKS: usize = 128;

/// The size of the SHA-256 that the server sends after the announced bytes
/// (`v3rpc/maintenance.go`).
const DIGEST_BYTES: u64 = 32;

/// Permission bits of a snapshot: it holds every Secret of the cluster.
pub(super) const MODE: u32 = 0o600;

/// Where the temporary file is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpoolAt {
    /// Next to this path, to which it is renamed later.
    Beside(PathBuf),
    /// In this directory, as an unnamed file.
    Within(PathBuf),
}

impl SpoolAt {
    /// Creates the file.
    pub(super) fn begin(&self) -> Result<Spool, FileError> {
        match self {
            Self::Beside(path) => StagedFile::begin(path, MODE).map(Spool::Named),
            Self::Within(directory) => scratch::unnamed(directory).map(Spool::Unnamed),
        }
    }

    fn directory(&self) -> &Path {
        match self {
            Self::Beside(path) => path.parent().unwrap_or(path),
            Self::Within(directory) => directory,
        }
    }

    /// The path to show in errors.
    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Beside(path) | Self::Within(path) => path,
        }
    }
}

/// The progress of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// Bytes received so far.
    pub received: u64,
    /// Total bytes.
    pub total: u64,
}

/// An error from downloading a member's database.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchError {
    /// The member or the connection failed; another member may succeed.
    #[error(transparent)]
    Member(#[from] ClusterError),
    /// The data is not a complete snapshot; another member may succeed.
    #[error("{endpoint}: {source}")]
    Damaged {
        /// The member's endpoint.
        endpoint: String,
        /// What is wrong with it.
        source: ReceiveError,
    },
    /// The member sent more than it had announced.
    #[error("{endpoint}: it announced {announced} bytes and sends more")]
    Oversized {
        /// The member's endpoint.
        endpoint: String,
        /// The size announced with the first chunk, in bytes.
        announced: u64,
    },
    /// The local disk failed; another member would not help.
    #[error(transparent)]
    File(#[from] FileError),
}

/// Fetches the snapshot into a new file. Once the member has begun to send, `has_begun` gets a
/// revision that the snapshot has. That is its last one, or one shortly before.
///
/// # Errors
/// [`FetchError`]; the file is then removed.
pub(super) async fn fetch(
    candidate: &Candidate,
    access: &ClusterAccess,
    at: &SpoolAt,
    reserve: &Reserve,
    progress: &(dyn Fn(Transfer) + Send + Sync),
    has_begun: oneshot::Sender<i64>,
) -> Result<(Spool, Received), FetchError> {
    let connection =
        Connection::open_with(&candidate.endpoint, access, Reading::Compressed).await?;
    let revision = connection.status().await?.revision.0;
    let mut has_begun = Some(has_begun);
    let mut stream = connection.snapshot().await?;
    let (sender, chunks) = mpsc::channel(QUEUE_CHUNKS);
    let spool = at.begin()?;
    let writing = tokio::task::spawn_blocking(move || write(spool, chunks));
    let mut received: u64 = 0;
    let mut limit = None;
    let streamed = loop {
        match stream.next().await {
            Ok(None) => break Ok(()),
            Err(error) => break Err(error.into()),
            Ok(Some(chunk)) => {
                received += chunk.bytes.len() as u64;
                let total = received.saturating_add(chunk.remaining);
                if let Some(has_begun) = has_begun.take() {
                    // If nobody listens, the save has been given up.
                    let _ = has_begun.send(revision);
                    // The database may have outgrown the free space since its size was checked.
                    if let Err(error) = reserve.ensure_fits(at.directory(), at.path(), total) {
                        break Err(error.into());
                    }
                    limit = Some(total.saturating_add(DIGEST_BYTES));
                }
                if limit.is_some_and(|limit| received > limit) {
                    break Err(FetchError::Oversized {
                        endpoint: candidate.endpoint.to_string(),
                        announced: limit.unwrap_or_default(),
                    });
                }
                progress(Transfer { received, total });
                // If the writer has stopped, its error is reported below.
                if sender.send(chunk.bytes).await.is_err() {
                    break Ok(());
                }
            }
        }
    };
    drop(sender);
    let written = match writing.await {
        Ok(written) => written,
        Err(join_error) => std::panic::resume_unwind(join_error.into_panic()),
    };
    match (streamed, written) {
        (Err(error), _) => Err(error),
        (Ok(()), Ok(done)) => Ok(done),
        (Ok(()), Err(ReceiveError::Write(source))) => Err(FetchError::File(FileError {
            action: "write",
            path: at.path().to_owned(),
            source,
        })),
        (Ok(()), Err(source)) => Err(FetchError::Damaged {
            endpoint: candidate.endpoint.to_string(),
            source,
        }),
    }
}

fn write(
    spool: Spool,
    mut chunks: mpsc::Receiver<Vec<u8>>,
) -> Result<(Spool, Received), ReceiveError> {
    let mut receiver = Receiver::new(spool);
    while let Some(chunk) = chunks.blocking_recv() {
        receiver.write_chunk(&chunk)?;
    }
    receiver.finish()
}
