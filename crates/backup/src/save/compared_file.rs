//! Decides which hashes a saved file is compared with.
//!
//! A member hashes during the transfer. The snapshot's last revision is not known by then, so it hashes
//! one from just before. The few changes after that are compared one by one with those that a watch of
//! the same member delivers. Unless all of that agrees, the members are asked again, for the last
//! revision.

use std::fs::File;
use std::sync::Arc;

use etcdha_clients::etcd::{ClusterAccess, Connection, Watched};
use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::datadir::schema::KeyValueRef;
use etcdha_formats::snapshot::{HashKv, has_changes, hash_kv, hash_kv_compacted_at};
use etcdha_model::Revision;
use etcdha_model::etcd::MemberView;

use super::compare::{Comparison, HashResponse, compare, request_hash};
use super::run::run_blocking;

/// The most bytes of changes that are compared one by one.
const MAX_CHANGE_BYTES: usize = 4 << 20;

/// What the members have answered during the transfer.
pub(super) struct EarlyHash {
    revision: i64,
    responses: Vec<(String, HashResponse)>,
}

impl EarlyHash {
    pub(super) async fn request(
        members: &[&MemberView],
        access: &ClusterAccess,
        revision: i64,
    ) -> Self {
        Self {
            revision,
            responses: request_hash(members, access, revision, false).await,
        }
    }
}

/// A snapshot that has been read back.
#[derive(Clone)]
pub(super) struct ComparedFile {
    pub(super) file: Arc<File>,
    pub(super) hash: HashKv,
    /// The name of the member that has sent it.
    pub(super) sender: String,
}

impl ComparedFile {
    /// Compares it with these members in turn, until one agrees.
    ///
    /// # Errors
    /// The sender disagrees with its own snapshot.
    pub(super) async fn compare(
        &self,
        members: &[&MemberView],
        access: &ClusterAccess,
        early: Option<EarlyHash>,
    ) -> Result<Comparison, String> {
        if let Some(early) = early
            && let Some(comparison) = self.agreement(members, access, early).await
        {
            return Ok(comparison);
        }
        let revision = self.hash.revision;
        let is_compacted = self.hash.compact_revision == revision;
        let mut responses = Vec::new();
        loop {
            let unasked = &members[responses.len()..];
            responses.extend(request_hash(unasked, access, revision, is_compacted).await);
            let comparison = self.judge(self.hash, responses.clone()).await?;
            if responses.len() == members.len() || !comparison.equal.is_empty() {
                return Ok(comparison);
            }
        }
    }

    /// Returns the comparison if the member that has hashed early has all that the file has.
    async fn agreement(
        &self,
        members: &[&MemberView],
        access: &ClusterAccess,
        early: EarlyHash,
    ) -> Option<Comparison> {
        let EarlyHash {
            revision,
            responses,
        } = early;
        // A member answers for the revision of a compaction with the hash that it has kept from that.
        if revision <= self.hash.compact_revision {
            return None;
        }
        let mut hash = self.hash;
        if revision != hash.revision {
            let member = members.get(responses.len().checked_sub(1)?)?;
            let changes = changes(member, access, revision, hash.revision);
            let changes = tokio::time::timeout(access.timeout, changes).await.ok()??;
            let file = Arc::clone(&self.file);
            let earlier = run_blocking(move || {
                let image = Image::open(&*file).ok()?;
                has_changes(&image, revision, &changes)
                    .ok()?
                    .then_some(())?;
                hash_kv(&image, Some(revision)).ok()
            });
            hash = earlier.await?;
        }
        let comparison = self.judge(hash, responses).await.ok();
        let comparison = comparison.filter(|it| !it.equal.is_empty())?;
        let later_revisions = self.hash.revision - revision;
        tracing::info!(later_revisions, "the hash from during the transfer agrees");
        Some(comparison)
    }

    async fn judge(
        &self,
        hash: HashKv,
        responses: Vec<(String, HashResponse)>,
    ) -> Result<Comparison, String> {
        let Self { file, sender, .. } = self.clone();
        run_blocking(move || {
            let as_if_compacted = |compacted| {
                let image = Image::open(&*file).ok()?;
                Some(
                    hash_kv_compacted_at(&image, hash.revision, compacted)
                        .ok()?
                        .hash,
                )
            };
            compare(&hash, &sender, responses, as_if_compacted)
        })
        .await
    }
}

/// Returns a member's changes after one revision and up to the `last`, as a watch delivers them.
async fn changes(
    member: &MemberView,
    access: &ClusterAccess,
    after: i64,
    last: i64,
) -> Option<Vec<(bool, Vec<u8>)>> {
    let connection = Connection::to_any(&member.info.client_urls, access)
        .await
        .ok()?;
    let watch = connection.watch_all(Revision(after + 1), MAX_CHANGE_BYTES);
    let mut watch = watch.await.ok()?;
    let (mut changes, mut bytes, mut reached) = (Vec::new(), 0, after);
    while reached < last && bytes <= MAX_CHANGE_BYTES {
        let Watched::Events(events) = watch.receive().await.ok()? else {
            return None;
        };
        for (is_delete, change) in events {
            reached = KeyValueRef::parse(&change).ok()?.mod_revision;
            if reached <= last {
                bytes += change.len();
                changes.push((is_delete, change));
            }
        }
    }
    (reached >= last).then_some(changes)
}
