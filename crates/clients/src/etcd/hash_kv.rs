//! A member's HashKV: `etcdctl endpoint hashkv`.
//!
//! There are three pitfalls. Up to 3.4.26 and 3.5.9, a member rejects the revision that it was
//! compacted at (`hashByRev` in etcd's `mvcc/kvstore.go`), which in an idle cluster is the latest;
//! it does answer for revision 0, "the latest". Later releases answer for that revision with the
//! hash that they computed during the compaction, until they restart (`HashByRev` in
//! `mvcc/hash.go`). And every key is read, so the time grows with the data.

use std::time::Duration;

use etcdha_model::Revision;
use etcdha_model::etcd::ClusterError;

use super::connection::Connection;

const CALL: &str = "HashKV";

/// The slowest rate at which a member is expected to read its database. etcd maps the file with
/// `MADV_RANDOM`, so whatever has left the page cache costs one disk read per 4 KiB. This allows
/// for 500 reads a second.
pub(super) const MIN_BYTES_PER_SECOND: u64 = 2 << 20;

/// The error for a compacted revision, which old releases also give for the compaction revision.
pub(super) const COMPACTED: &str = "required revision has been compacted";

impl Connection {
    /// Requests the hash of the key space at `revision` (0 for the latest). Returns the hash and
    /// the member's compaction revision.
    ///
    /// # Errors
    /// [`ClusterError`]; its message contains "compacted" if the revision is gone.
    pub async fn hash_kv(&self, revision: Revision) -> Result<(u32, i64), ClusterError> {
        let status = self.status().await?;
        let timeout = self.hashing_timeout(status.db_size);
        let (hash, compacted, _) = match self.hash_kv_once(revision, timeout).await {
            Err(error) if is_compacted(&error) && status.revision == revision => {
                let newest = self.hash_kv_once(Revision(0), timeout).await?;
                // The hash is of the requested revision only if nothing was written since.
                if newest.2 == revision {
                    newest
                } else {
                    return Err(error);
                }
            }
            answer => answer?,
        };
        Ok((hash, compacted))
    }

    /// Like [`Connection::hash_kv`], but if `revision` is the latest, the member has to compute
    /// the hash. It can't answer with the one that it has kept from a compaction.
    pub async fn fresh_hash_kv(&self, revision: Revision) -> Result<(u32, i64), ClusterError> {
        let timeout = self.hashing_timeout(self.status().await?.db_size);
        let (hash, compacted, latest) = self.hash_kv_once(Revision(0), timeout).await?;
        if latest == revision {
            Ok((hash, compacted))
        } else {
            self.hash_kv(revision).await
        }
    }

    /// Like [`Connection::hash_kv`], but returns `None` if the revision is gone.
    pub async fn hash_kv_unless_compacted(
        &self,
        revision: Revision,
    ) -> Result<Option<(u32, i64)>, ClusterError> {
        match self.hash_kv(revision).await {
            Err(error) if is_compacted(&error) => Ok(None),
            answer => answer.map(Some),
        }
    }

    fn hashing_timeout(&self, db_size: u64) -> Duration {
        let reading = Duration::from_secs(db_size / MIN_BYTES_PER_SECOND);
        self.timeout.saturating_add(reading)
    }

    async fn hash_kv_once(
        &self,
        revision: Revision,
        timeout: Duration,
    ) -> Result<(u32, i64, Revision), ClusterError> {
        let mut client = self.client.maintenance_client();
        let asking = client.hash_kv(revision.0);
        let answer = self.call_within(CALL, timeout, asking).await?;
        let header = answer
            .header()
            .ok_or_else(|| self.incomplete(CALL, "the header"))?;
        let now = Revision(header.revision());
        Ok((answer.hash(), answer.compact_version(), now))
    }
}

/// Returns true if the member reports the revision as compacted.
pub(super) fn is_compacted(error: &ClusterError) -> bool {
    error
        .server_message()
        .is_some_and(|text| text.contains(COMPACTED))
}
