//! Runs the step [`VerifyRestored`].

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Connection, verify_consistency};
use etcdha_host::files;
use etcdha_model::Revision;
use etcdha_steps::{
    MARK, Outcome, RestoreMark, RestoredCluster, RestoredMember, VerifyRestored, counted,
};
use futures_util::future::try_join_all;
use jiff::Timestamp;

use super::Operation;
use super::restore_mark::{ensure_no_mark, mark_on, set_aside};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for VerifyRestored {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        verify(context, &self.cluster).await
    }

    async fn undo(
        &self,
        context: &Context,
        _on: &str,
        _outcome: &Outcome,
    ) -> Result<(), StepError> {
        // This step is irreversible; this only checks whether it took effect.
        let mut result = Ok(());
        for member in &self.cluster.members {
            result = ensure_no_mark(context, member.on.as_str(), self.cluster.cluster_id);
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

/// Polling interval.
const INTERVAL: Duration = Duration::from_millis(300);

/// How long the verification is retried after transient errors.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(30);

/// Compares every member with the snapshot, and marks the restore as verified on every node.
async fn verify(context: &Context, expected: &RestoredCluster) -> Result<Outcome, StepError> {
    let access = context.access()?;
    let attempt = async || compare(access, expected).await;
    let text = Poll::new(VERIFY_TIMEOUT, INTERVAL)
        .retry(StepError::is_transient, attempt)
        .await?;
    let now = Timestamp::now();
    for member in &expected.members {
        let node = context.node(member.on.as_str())?;
        write_mark(context, expected, member, now)?;
        if let Some(manifest) = &member.manifest {
            files::remove(set_aside(context, node, manifest))?;
        }
    }
    Ok(Outcome::Noted { text })
}

async fn compare(access: &ClusterAccess, expected: &RestoredCluster) -> Result<String, StepError> {
    let mut moved_on = None;
    let members = expected.members.iter();
    let hashes = try_join_all(members.map(|it| hash_of(access, expected, it))).await?;
    for (member, hash) in expected.members.iter().zip(hashes) {
        match hash {
            Hashed::AtFirst(hash) if hash == expected.hash_kv => {}
            Hashed::AtFirst(hash) => {
                return Err(StepError::PreconditionFailed {
                    what: format!("HashKV of {}", member.on),
                    expected: format!("{}, as the snapshot has it", expected.hash_kv),
                    found: hash.to_string(),
                });
            }
            Hashed::MovedOn(revision) => moved_on = Some(revision),
        }
    }
    let count = expected.members.len();
    let Some(revision) = moved_on else {
        return Ok(format!(
            "HashKV {} on all {count} members at revision {}, as the snapshot has it",
            expected.hash_kv, expected.first_revision
        ));
    };
    // Leases expire by themselves, and up to 3.4.26 and 3.5.9 a member can't hash the revision that
    // it is compacted to. The restored data was compared with the snapshot, byte for byte, when it
    // was built.
    let endpoints: Vec<_> = expected
        .members
        .iter()
        .map(|m| m.client_url.clone())
        .collect();
    let found = verify_consistency(access, &endpoints).await?;
    Ok(format!(
        "{found} on {}, moved on from {} to {revision}",
        counted(count, "member"),
        expected.first_revision
    ))
}

enum Hashed {
    AtFirst(u32),
    MovedOn(Revision),
}

async fn hash_of(
    access: &ClusterAccess,
    expected: &RestoredCluster,
    member: &RestoredMember,
) -> Result<Hashed, StepError> {
    let connection = Connection::open(&member.client_url, access).await?;
    let first = Revision(expected.first_revision);
    let before = connection.linearizable_read().await?;
    // Every release can hash the newest revision, even if it is compacted to that revision.
    let (hash, _) = connection.hash_kv(Revision(0)).await?;
    let after = connection.linearizable_read().await?;
    if (before, after) == (first, first) {
        return Ok(Hashed::AtFirst(hash));
    }
    match connection.hash_kv(first).await {
        Ok((hash, _)) => Ok(Hashed::AtFirst(hash)),
        Err(error)
            if error
                .server_message()
                .is_some_and(|text| text.contains("compacted")) =>
        {
            Ok(Hashed::MovedOn(after))
        }
        Err(error) => Err(error.into()),
    }
}

fn write_mark(
    context: &Context,
    expected: &RestoredCluster,
    member: &RestoredMember,
    now: Timestamp,
) -> Result<(), StepError> {
    let node = context.node(member.on.as_str())?;
    let path = node.backups(&context.backup_dir).join(MARK);
    let known = mark_on(context, node)?;
    if known.is_some_and(|mark| mark.cluster_id == expected.cluster_id) {
        return Ok(());
    }
    let mark = RestoreMark {
        cluster_id: expected.cluster_id,
        snapshot_sha256: expected.snapshot_sha256.clone(),
        first_revision: expected.first_revision,
        hash_kv: expected.hash_kv,
        proven_at: now,
        old_data: member.before.clone(),
    };
    let json = serde_json::to_vec_pretty(&mark)
        .map_err(|error| StepError::Message(format!("encode the mark: {error}")))?;
    let local = node.path(&path);
    if let Some(parent) = local.parent() {
        files::ensure_dir(parent, 0o700)?;
    }
    Ok(files::write_atomic(&local, &json, 0o600)?)
}
