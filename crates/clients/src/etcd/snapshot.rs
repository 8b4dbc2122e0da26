//! Streams a member's database, as `etcdctl snapshot save` does.
//!
//! Source: `Maintenance/Snapshot` in etcd's `rpc.proto`. The image arrives in chunks of 32 KiB.
//! `remaining_bytes` is 0 on the last of them, but one more message follows with the SHA-256, so
//! read to the end of the stream, not to the first 0.

use std::time::Duration;

use etcd_client::SnapshotStreaming;
use etcdha_model::etcd::ClusterError;

use super::connection::Connection;

const CALL: &str = "Snapshot";

/// The minimum timeout for the next chunk: a healthy member with a slow disk may pause.
const MIN_CHUNK_TIMEOUT: Duration = Duration::from_secs(15);

/// A snapshot being received.
pub struct SnapshotStream<'a> {
    connection: &'a Connection,
    stream: SnapshotStreaming,
    timeout: Duration,
}

/// A message of the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// The next bytes of the file.
    pub bytes: Vec<u8>,
    /// Bytes of the image that are still to come.
    pub remaining: u64,
}

impl Connection {
    /// Asks for a snapshot of this member's database.
    ///
    /// # Errors
    /// The call is refused or not answered in time.
    pub async fn snapshot(&self) -> Result<SnapshotStream<'_>, ClusterError> {
        let mut client = self.client.maintenance_client();
        let timeout = self.timeout.max(MIN_CHUNK_TIMEOUT);
        let stream = self.call_within(CALL, timeout, client.snapshot()).await?;
        Ok(SnapshotStream {
            connection: self,
            stream,
            timeout,
        })
    }
}

impl SnapshotStream<'_> {
    /// Returns the next message, or `None` at the end.
    ///
    /// # Errors
    /// The connection broke, the member aborted, or the stream timed out.
    pub async fn next(&mut self) -> Result<Option<SnapshotChunk>, ClusterError> {
        let next = self.stream.message();
        let message = self
            .connection
            .call_within(CALL, self.timeout, next)
            .await?;
        Ok(message.map(|message| SnapshotChunk {
            remaining: message.0.remaining_bytes,
            bytes: message.0.blob,
        }))
    }
}
