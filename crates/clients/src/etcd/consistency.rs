//! Verifies that all members hold the same data: a linearizable read through each, then equal
//! HashKV at one revision.

use std::time::Duration;

use etcdha_model::etcd::{ClusterError, Consistency};
use etcdha_model::{ClientUrl, Revision};
use tokio::task::JoinSet;

use super::access::ClusterAccess;
use super::connection::Connection;
use super::hash_kv::is_compacted;

/// Hashes are only comparable at the same compaction revision, and a member may compact between two
/// responses. The comparison is then retried.
const ATTEMPTS: u32 = 10;

/// Pause before the comparison starts over; a compaction reaches all members well within it.
const PAUSE: Duration = Duration::from_millis(200);

/// One member's hash.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Hash {
    endpoint: ClientUrl,
    hash: u32,
    compacted: i64,
}

/// The result of comparing the hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Equal,
    /// The hashes differ at the same revision and compaction revision.
    Different,
    /// The compaction revisions differ, so the hashes can't be compared.
    CompactionDiffers,
}

fn compare(hashes: &[Hash]) -> Verdict {
    let mut pairs = hashes.windows(2);
    if !pairs.all(|pair| pair[0].compacted == pair[1].compacted) {
        return Verdict::CompactionDiffers;
    }
    let mut pairs = hashes.windows(2);
    if pairs.all(|pair| pair[0].hash == pair[1].hash) {
        Verdict::Equal
    } else {
        Verdict::Different
    }
}

/// Compares the members behind `endpoints`.
///
/// # Errors
/// [`ClusterError::Inconsistent`] if and only if their data differs; otherwise a failed call to any
/// of them, or [`ClusterError::NotCompared`].
pub async fn verify_consistency(
    access: &ClusterAccess,
    endpoints: &[ClientUrl],
) -> Result<Consistency, ClusterError> {
    let connections = connect(access, endpoints).await?;
    match settled_hashes(&connections).await? {
        (Verdict::Equal, revision, hashes) => Ok(consistency(revision, &hashes)),
        (verdict, revision, hashes) => Err(unequal(verdict, revision, &hashes)),
    }
}

/// Returns a value for each endpoint, which is the same for those that have the same data.
///
/// A member applies no write while it computes a HashKV. Without `uses_hashes`, only the revisions
/// are compared, which costs nothing, but does not show other values at the same revision.
///
/// # Errors
/// A call has failed, or [`ClusterError::NotCompared`].
pub async fn data_fingerprints(
    access: &ClusterAccess,
    endpoints: &[ClientUrl],
    uses_hashes: bool,
) -> Result<Vec<i64>, ClusterError> {
    let connections = connect(access, endpoints).await?;
    // A linearizable read sees every revision that any member has reported before it.
    let newest = revisions(&connections).await?.into_iter().max();
    let later = revisions(&connections).await?.into_iter();
    let lags = Vec::from_iter(later.map(|it| (newest.unwrap_or(it).0 - it.0).max(0)));
    if !uses_hashes || lags.iter().any(|lag| *lag > 0) {
        return Ok(Vec::from_iter(lags.into_iter().map(i64::signum)));
    }
    match settled_hashes(&connections).await? {
        (verdict @ Verdict::CompactionDiffers, revision, hashes) => {
            Err(unequal(verdict, revision, &hashes))
        }
        (_, _, hashes) => Ok(hashes.iter().map(|it| it.hash.into()).collect()),
    }
}

async fn connect(
    access: &ClusterAccess,
    endpoints: &[ClientUrl],
) -> Result<Vec<Connection>, ClusterError> {
    let connections = parallel_map(endpoints, |endpoint| {
        let access = access.clone();
        async move { Connection::open(&endpoint, &access).await }
    });
    connections.await
}

/// The linearizable read also makes each member apply all that was acknowledged before it.
async fn revisions(connections: &[Connection]) -> Result<Vec<Revision>, ClusterError> {
    let reads = parallel_map(connections, |connection| async move {
        connection.linearizable_read().await
    });
    reads.await
}

/// Returns the first hashes that are equal, or else those of the last attempt.
async fn settled_hashes(
    connections: &[Connection],
) -> Result<(Verdict, Revision, Vec<Hash>), ClusterError> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        let last = attempt == ATTEMPTS;
        // A member that has restarted since a compaction and one that has not give different
        // answers for that revision, and in an idle cluster no later one comes.
        let is_fresh = attempt > 1;
        match hashes(connections, is_fresh).await {
            Ok((revision, hashes)) if last || compare(&hashes) == Verdict::Equal => {
                return Ok((compare(&hashes), revision, hashes));
            }
            Ok(_) => {}
            // A compaction passed the revision between choosing and hashing it.
            Err(error) if !last && is_compacted(&error) => {}
            Err(error) => return Err(error),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn consistency(revision: Revision, hashes: &[Hash]) -> Consistency {
    Consistency {
        revision,
        hash: hashes.first().map_or(0, |first| first.hash),
        members: hashes.len(),
    }
}

fn unequal(verdict: Verdict, revision: Revision, hashes: &[Hash]) -> ClusterError {
    let line = |it: &Hash| {
        format!(
            "{} hash {} (compacted to {})",
            it.endpoint, it.hash, it.compacted
        )
    };
    let found: Vec<_> = hashes.iter().map(line).collect();
    match verdict {
        Verdict::Different => ClusterError::Inconsistent {
            revision: revision.0,
            found,
        },
        _ => ClusterError::NotCompared {
            why: format!("their compaction revisions differ: {}", found.join(", ")),
        },
    }
}

/// Every member's hash at the newest revision that all have reached.
async fn hashes(
    connections: &[Connection],
    is_fresh: bool,
) -> Result<(Revision, Vec<Hash>), ClusterError> {
    let revision = revisions(connections).await?.into_iter().min();
    let revision = revision.ok_or_else(|| ClusterError::NotCompared {
        why: "no member answers".to_owned(),
    })?;
    let hashes = parallel_map(connections, |connection| async move {
        let (hash, compacted) = if is_fresh {
            connection.fresh_hash_kv(revision).await?
        } else {
            connection.hash_kv(revision).await?
        };
        Ok(Hash {
            endpoint: connection.endpoint,
            hash,
            compacted,
        })
    });
    Ok((revision, hashes.await?))
}

/// Runs `what` on all items concurrently and returns the results in order.
async fn parallel_map<I: Clone, T, F>(
    items: &[I],
    what: impl Fn(I) -> F,
) -> Result<Vec<T>, ClusterError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ClusterError>> + Send + 'static,
{
    let mut tasks = JoinSet::new();
    for (index, item) in items.iter().enumerate() {
        let work = what(item.clone());
        tasks.spawn(async move { (index, work.await) });
    }
    let mut done = tasks.join_all().await;
    done.sort_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hashes(of: &[(u32, i64)]) -> Vec<Hash> {
        let hash = |(hash, compacted): &(u32, i64)| Hash {
            endpoint: "https://10.0.0.1:2379".parse().unwrap(),
            hash: *hash,
            compacted: *compacted,
        };
        of.iter().map(hash).collect()
    }

    #[test]
    fn only_members_with_the_same_compaction_can_differ() {
        for (of, verdict) in [
            (&[(1, 5), (1, 5), (1, 5)][..], Verdict::Equal),
            (&[(1, 5), (1, 5), (2, 5)], Verdict::Different),
            (&[(1, 5), (2, 7)], Verdict::CompactionDiffers),
            (&[(1, 5)], Verdict::Equal),
        ] {
            assert_eq!(compare(&hashes(of)), verdict, "{of:?}");
        }
        let found = hashes(&[(1, 5), (2, 7)]);
        let error = unequal(Verdict::CompactionDiffers, Revision(9), &found);
        assert!(matches!(error, ClusterError::NotCompared { .. }), "{error}");
        let error = unequal(Verdict::Different, Revision(9), &found);
        assert!(
            matches!(error, ClusterError::Inconsistent { .. }),
            "{error}"
        );
    }
}
