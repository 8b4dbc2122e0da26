//! Records hashes of the cluster's data, with which a restore compares what it has built.
//!
//! A member applies no write while it computes a HashKV, because it holds the lock that each write
//! needs (`hashByRev` in etcd's `server/storage/mvcc/kvstore.go`). So only a small database is
//! hashed on request. Of a large one, the member is asked for the hash that it has computed in
//! passing during a compaction (`HashByRev` in `hash.go`).
//!
//! Invariant: no request makes a member read a large database. That is why the compaction before
//! the last is asked for: a member that has not kept its hash refuses, but would compute the last.

use std::convert::Infallible;
use std::time::Instant;

use etcdha_clients::etcd::Connection;
use etcdha_formats::snapshot::RecordedHash;
use etcdha_model::etcd::ClusterError;
use etcdha_model::{EtcdVersion, Revision};
use tokio::time::sleep;

use super::follower::{Follower, POLL};
use super::state::Task;

/// The largest database that is hashed on request.
const SMALL_BYTES: u64 = 32 << 20;

/// The pause after a request is at least this many times as long as it took.
const PAUSE_FACTOR: u32 = 500;

/// How many attempts in a row must fail before that is reported.
const MAX_FAILURES: u32 = 2;

/// What is known about the member that is being watched.
#[derive(Default)]
struct Known {
    /// The last revision that it has answered for.
    answered: i64,
    /// The last two compactions that it was seen to have, or 0.
    previous_compaction: i64,
    last_compaction: i64,
}

impl Follower<'_> {
    pub(super) async fn record_hashes(&self, calls: &Connection) -> Infallible {
        let mut known = Known::default();
        loop {
            sleep(POLL).await;
            let is_due = Instant::now() >= self.next_hash.get();
            let Some(reached) = self.confirmed_revision().filter(|_| is_due) else {
                continue;
            };
            let pause = self.options.settings_interval();
            self.next_hash.set(Instant::now() + pause);
            match self.record_hash(calls, reached, &mut known).await {
                Ok(()) => {
                    self.hash_failures.set(0);
                    self.succeeded(Task::Hash);
                }
                Err(error) => {
                    self.hash_failures.update(|it| it.saturating_add(1));
                    if self.hash_failures.get() >= MAX_FAILURES {
                        let why = format!("no HashKV is recorded to check a restore: {error}");
                        self.failed(Task::Hash, why);
                    }
                }
            }
        }
    }

    /// `reached` is the timeline's last revision.
    async fn record_hash(
        &self,
        calls: &Connection,
        reached: i64,
        known: &mut Known,
    ) -> Result<(), ClusterError> {
        let status = calls.status().await?;
        let is_small = status.db_in_use <= SMALL_BYTES;
        let revision = if is_small {
            reached
        } else if keeps_hashes(&status.version) {
            let compaction = calls.compaction_revision().await?.unwrap_or(0);
            if compaction > known.last_compaction {
                known.previous_compaction = known.last_compaction;
                known.last_compaction = compaction;
            }
            known.previous_compaction
        } else {
            return Ok(());
        };
        if revision <= known.answered || revision > reached {
            return Ok(());
        }
        let (begun, interval) = (Instant::now(), self.options.hash_interval());
        if is_small {
            // This also holds if the watch ends before the answer.
            self.next_hash.set(begun + interval);
        }
        let answer = calls.hash_kv_unless_compacted(Revision(revision)).await;
        if is_small {
            let pause = interval.max(begun.elapsed() * PAUSE_FACTOR);
            self.next_hash.set(begun + pause);
        }
        let answer = answer?;
        known.answered = revision;
        if let (Some((hash, compact_revision)), Some(tail)) =
            (answer, &mut self.state.borrow_mut().tail)
        {
            tail.segment.push_hash(RecordedHash {
                revision,
                compact_revision,
                hash,
            });
        }
        Ok(())
    }
}

/// Members keep the hashes of their compactions from 3.5.5 on. Up to 3.5.9, that of a compaction
/// which a restart has interrupted is wrong (etcd's issue 15919).
fn keeps_hashes(version: &str) -> bool {
    let version = version.parse::<EtcdVersion>();
    version.is_ok_and(|it| it.at_least(3, 5, 10))
}
