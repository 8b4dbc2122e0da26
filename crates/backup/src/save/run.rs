//! Runs a save: downloads, verifies, compares with the members, and only then gives the file its
//! final name.

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use etcdha_clients::etcd::ClusterAccess;
use etcdha_clients::s3::{S3Access, S3Error};
use etcdha_formats::snapshot::history::DataOrigin;
use etcdha_formats::snapshot::saved_files::RecordedFiles;
use etcdha_formats::snapshot::verify::{KnownImage, Severity, Verification, VerifyOptions, verify};
use etcdha_formats::snapshot::{
    HashKv, Received, RecordedCluster, RecordedFile, RecordedHash, RecordedMember, SnapshotRecord,
    StorageVersion,
};
use etcdha_host::files::FileError;
use etcdha_host::staged::Spool;
use etcdha_model::SnapshotLocation;
use etcdha_model::etcd::MemberInfo;
use etcdha_model::{Sha256, hex};
use jiff::Timestamp;
use tokio::sync::oneshot;

use super::choose::Candidate;
use super::compare::{self, Comparison};
use super::compared_file::{ComparedFile, EarlyHash};
use super::fetch::{FetchError, Transfer, fetch};
use super::store::{self, EncodedFile};
use super::target::SavePlan;

/// A lower bound on the bytes that a busy member hashes per second: ten million small keys in 2.4
/// GB took 25 s.
const HASHED_BYTES_PER_SECOND: u64 = 32 << 20;

/// Receives progress events while a snapshot is saved.
pub trait SaveEvents: Send + Sync {
    /// The download from a member begins.
    fn fetching(&self, candidate: &Candidate);
    /// More bytes were transferred.
    fn transferred(&self, transfer: Transfer);
    /// The member failed; the next one is tried.
    fn failed(&self, failed: &FailedMember);
    /// The file is read back.
    fn verifying(&self);
    /// The members are asked for their hashes.
    fn comparing(&self);
    /// The file is compressed or encrypted; [`SaveEvents::transferred`] follows.
    fn encoding(&self);
    /// The file is written to a destination; for a store, [`SaveEvents::transferred`] follows.
    fn storing(&self, location: &SnapshotLocation);
}

/// A member that did not provide a valid snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedMember {
    /// Its name.
    pub member: String,
    /// What went wrong.
    pub why: String,
}

/// A snapshot that was saved.
#[derive(Clone, Debug)]
pub struct Saved {
    pub location: SnapshotLocation,
    /// The locations of its copies.
    pub copies: Vec<SnapshotLocation>,
    /// The copies that failed, each with the reason.
    pub missing: Vec<(SnapshotLocation, String)>,
    pub record: SnapshotRecord,
    /// How long the download took.
    pub transfer: Duration,
    /// The result of the comparison with the members.
    pub comparison: Comparison,
    /// Members that failed before one succeeded.
    pub failed: Vec<FailedMember>,
}

/// Why nothing was saved.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// Every eligible member failed.
    #[error("no member gave a good snapshot")]
    AllFailed(Vec<FailedMember>),
    /// The local disk failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] S3Error),
}

/// Saves a snapshot from the first member that provides a valid one.
///
/// # Errors
/// [`SaveError`]; no file is left behind. A failed copy is not an error, but part of the result.
pub async fn save(
    plan: &SavePlan,
    access: &ClusterAccess,
    store: Option<&S3Access>,
    now: Timestamp,
    events: &dyn SaveEvents,
) -> Result<Saved, SaveError> {
    if let SnapshotLocation::Path(path) = &plan.location {
        store::make_directory_of(path)?;
    }
    let mut failed = Vec::new();
    for candidate in &plan.candidates {
        events.fetching(candidate);
        let why = match attempt(plan, candidate, access, events).await {
            Ok(snapshot) => {
                return store_everywhere(plan, candidate, snapshot, failed, now, store, events)
                    .await;
            }
            Err(AttemptError::File(error)) => return Err(error.into()),
            Err(AttemptError::Member(why)) => why,
        };
        let member = candidate.name.clone();
        let this = FailedMember { member, why };
        events.failed(&this);
        failed.push(this);
    }
    Err(SaveError::AllFailed(failed))
}

/// A verified snapshot that has no final name yet.
struct VerifiedSnapshot {
    spool: Spool,
    transfer: Duration,
    received: Received,
    version: StorageVersion,
    hash: HashKv,
    comparison: Comparison,
    /// The encryption keys that its values name.
    encryption_keys: Vec<String>,
    origin: DataOrigin,
}

enum AttemptError {
    Member(String),
    File(FileError),
}

async fn attempt(
    plan: &SavePlan,
    candidate: &Candidate,
    access: &ClusterAccess,
    events: &dyn SaveEvents,
) -> Result<VerifiedSnapshot, AttemptError> {
    let members = compare::in_order(&plan.view, &candidate.name);
    let for_hashes = &with_hash_timeout(access, candidate.db_size);
    let (has_begun, revision) = oneshot::channel();
    let saving = async {
        let progress = |transfer| events.transferred(transfer);
        let since = Instant::now();
        let fetched = fetch(
            candidate,
            access,
            &plan.spool,
            &plan.reserve,
            &progress,
            has_begun,
        );
        let (spool, received) = fetched.await.map_err(|error| match error {
            FetchError::File(error) => AttemptError::File(error),
            other => AttemptError::Member(other.to_string()),
        })?;
        let transfer = since.elapsed();
        events.verifying();
        let verification = read_back(&spool, plan.spool.path(), &received).await?;
        events.comparing();
        Ok((spool, received, transfer, verification))
    };
    // A hash that is requested before the first chunk would hold up the snapshot.
    let hashing = async {
        Ok(match revision.await {
            Ok(revision) => Some(EarlyHash::request(&members, for_hashes, revision).await),
            Err(_) => None,
        })
    };
    let ((spool, received, transfer, verification), early) = tokio::try_join!(saving, hashing)?;
    let contents = verification.contents.as_ref();
    let contents = contents.filter(|_| verification.is_restorable());
    let Some((hash, version)) = contents.and_then(|it| Some((it.hash_kv?, it.meta.version())))
    else {
        return Err(AttemptError::Member(damage_message(&verification)));
    };
    let encryption_keys = contents.map(|it| it.encryption_keys.clone());
    let origin = contents.map(|it| it.origin.clone());
    let file = ComparedFile {
        file: Arc::new(spool.handle().map_err(AttemptError::File)?),
        hash,
        sender: candidate.name.clone(),
    };
    let comparison = file.compare(&members, for_hashes, early).await;
    let comparison = comparison.map_err(AttemptError::Member)?;
    Ok(VerifiedSnapshot {
        spool,
        transfer,
        received,
        version,
        hash,
        comparison,
        encryption_keys: encryption_keys.unwrap_or_default(),
        origin: origin.unwrap_or_default(),
    })
}

/// Extends the timeout for HashKV, which a member computes over its whole database.
fn with_hash_timeout(access: &ClusterAccess, bytes: u64) -> ClusterAccess {
    let mut access = access.clone();
    access.timeout += Duration::from_secs(bytes / HASHED_BYTES_PER_SECOND);
    access
}

fn damage_message(verification: &Verification) -> String {
    let mut errors = verification.findings.iter();
    let first = errors.find(|finding| finding.severity == Severity::Error);
    let first = first.map_or("it can't be read", |finding| finding.message.as_str());
    format!("the snapshot that it sent is damaged: {first}")
}

/// Syncs the file and concurrently verifies it by reading it back. The caller keeps ownership, so
/// on a signal the file is removed immediately, however long the thread keeps reading.
async fn read_back(
    spool: &Spool,
    path: &Path,
    received: &Received,
) -> Result<Verification, AttemptError> {
    let path = path.to_owned();
    let options = VerifyOptions {
        known: Some(KnownImage {
            checksum: received.checksum,
            sha256: received.digest,
        }),
        ..VerifyOptions::default()
    };
    let file = spool.handle().map_err(AttemptError::File)?;
    // An unnamed file is only temporary and needs no sync.
    let is_persistent = matches!(spool, Spool::Named(_));
    run_blocking(move || {
        let (synced, verified) = thread::scope(|scope| {
            let syncing = scope.spawn(|| {
                if is_persistent {
                    file.sync_all()
                } else {
                    Ok(())
                }
            });
            let verified = verify(&file, options);
            let synced = syncing.join();
            (
                synced.unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                verified,
            )
        });
        synced.map_err(|source| {
            AttemptError::File(FileError {
                action: "sync",
                path: path.clone(),
                source,
            })
        })?;
        verified.map_err(|error| {
            if error.is_io() {
                AttemptError::File(FileError {
                    action: "read back",
                    path,
                    source: std::io::Error::other(error),
                })
            } else {
                AttemptError::Member(error.to_string())
            }
        })
    })
    .await
}

pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(join_error) => std::panic::resume_unwind(join_error.into_panic()),
    }
}

/// Compresses and encrypts the snapshot, and stores it with its record in every destination.
async fn store_everywhere(
    plan: &SavePlan,
    candidate: &Candidate,
    snapshot: VerifiedSnapshot,
    failed: Vec<FailedMember>,
    now: Timestamp,
    access: Option<&S3Access>,
    events: &dyn SaveEvents,
) -> Result<Saved, SaveError> {
    let mut record = record(plan, candidate, &snapshot, now);
    let (files, recorded) = archive(plan, &snapshot.encryption_keys).await?.unzip();
    record.files = recorded;
    let (hosts, members, statement) = (plan.hosts.clone(), members(plan), record.statement());
    record.signatures = run_blocking(move || hosts.sign(&members, &statement)).await;
    let EncodedFile {
        spool,
        bytes,
        sha256,
    } = store::encode(plan, snapshot.spool, &snapshot.received, events).await?;
    let recipients = plan.encoding.recipients.iter();
    record.stored = Some(RecordedFile {
        compression: plan.encoding.compression.map(|it| it.to_string()),
        recipients: recipients.map(ToString::to_string).collect(),
        size_bytes: bytes,
        sha256: hex(&sha256),
    });
    let writer = store::SnapshotWriter {
        access,
        record: &record,
        reserve: &plan.reserve,
        files: files.as_deref(),
        sha256,
        events,
    };
    let file = spool.handle()?;
    let location = writer
        .store_main(spool, &plan.location, plan.is_name_generated)
        .await?;
    let (mut copies, mut missing) = (Vec::new(), Vec::new());
    for location in &plan.copies {
        match writer.copy(&file, location, true).await {
            Ok(location) => copies.push(location),
            Err(error) => missing.push((location.clone(), store::error_chain(&error))),
        }
    }
    Ok(Saved {
        location,
        copies,
        missing,
        record,
        transfer: snapshot.transfer,
        comparison: snapshot.comparison,
        failed,
    })
}

/// Collects the files for a rebuild, if there is somebody to encrypt them for. That happens after
/// the download, so that the encryption configuration is no older than any value.
async fn archive(
    plan: &SavePlan,
    encryption_keys: &[String],
) -> Result<Option<(Vec<u8>, RecordedFiles)>, FileError> {
    let (hosts, recipients) = (plan.hosts.clone(), plan.encoding.recipients.clone());
    if recipients.is_empty() {
        return Ok(None);
    }
    let members = members(plan);
    let saved = run_blocking(move || hosts.collect_files(&members, &recipients)).await;
    let archive = saved.to_tar().map_err(|source| FileError {
        action: "archive the files for",
        path: plan.location.to_string().into(),
        source,
    })?;
    let recorded = RecordedFiles {
        size_bytes: archive.len() as u64,
        sha256: hex(&Sha256::digest(&archive)),
        ..saved.recorded(encryption_keys)
    };
    Ok(Some((archive, recorded)))
}

fn members(plan: &SavePlan) -> Vec<MemberInfo> {
    plan.view.members.iter().map(|it| it.info.clone()).collect()
}

fn record(
    plan: &SavePlan,
    candidate: &Candidate,
    snapshot: &VerifiedSnapshot,
    now: Timestamp,
) -> SnapshotRecord {
    let (api_version, kind) = SnapshotRecord::identity();
    let members = plan.view.members.iter().map(|member| RecordedMember {
        name: member.info.name.clone(),
        id: member.info.id.to_string(),
        peer_urls: member
            .info
            .peer_urls
            .iter()
            .map(ToString::to_string)
            .collect(),
    });
    let asked = plan.view.members.iter();
    let mut asked = asked.filter(|member| member.info.id == candidate.id);
    let status = asked.next().and_then(|member| member.status.as_ref().ok());
    SnapshotRecord {
        api_version,
        kind,
        taken_at: now,
        cluster: RecordedCluster {
            name: plan.cluster_name.clone(),
            id: plan.view.cluster_id.to_string(),
            members: members.collect(),
        },
        origin: DataOrigin {
            kubernetes_cas: None,
            ..snapshot.origin.clone()
        },
        member: candidate.name.clone(),
        etcd_version: status
            .map(|status| status.version.clone())
            .unwrap_or_default(),
        storage_version: snapshot.version.to_string(),
        revision: snapshot.hash.current_revision,
        size_bytes: snapshot.received.image_bytes + snapshot.received.digest.len() as u64,
        sha256: hex(&snapshot.received.digest),
        stored: None,
        files: None,
        hash_kv: RecordedHash {
            revision: snapshot.hash.revision,
            compact_revision: snapshot.hash.compact_revision,
            hash: snapshot.hash.hash,
        },
        equal_to: snapshot.comparison.equal.clone(),
        signatures: Vec::new(),
    }
}
