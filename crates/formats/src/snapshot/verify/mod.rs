//! Verifies that a snapshot can be restored and is what the server sent.
//!
//! Invariant: one run finds every defect, up to a cap, and each finding names its offset. The file
//! is read sequentially once for the digest, in parallel with one walk over its entries.

mod contents;
mod finding;
mod pages;
mod rule;
#[cfg(test)]
mod tests;

use std::thread;

use contents::{Contents, KeyOutputs};
use finding::Findings;
pub use finding::{Finding, Location, Severity, sentence};
pub use rule::Rule;

use super::digest::{checksum, digest};
use super::error::SnapshotError;
use super::hash_kv::HashKv;
use super::history::DataOrigin;
use super::meta_bucket::MetaBucket;
use super::progress::ProgressFn;
use crate::datadir::bolt::{BoltError, Image, PageSet, ReadAt, Trailer};
use crate::datadir::schema::AlarmMember;

/// Options for verifying a snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub struct VerifyOptions {
    /// Treats a missing or mismatched digest as a warning, for copies of a database file.
    pub skip_hash_check: bool,
    /// An earlier SHA-256 of the image, which is reused if the image's checksum is unchanged.
    pub known: Option<KnownImage>,
    /// Counts live keys even if that requires a map of all keys.
    pub count_live: bool,
}

/// An image whose SHA-256 was computed before.
#[derive(Clone, Copy, Debug)]
pub struct KnownImage {
    /// Its CRC-32C.
    pub checksum: u32,
    /// Its SHA-256.
    pub sha256: [u8; 32],
}

/// What was found.
#[derive(Clone, Debug)]
pub struct Verification {
    /// The file size in bytes.
    pub file_bytes: u64,
    /// The computed SHA-256 of the image, if the file ends with a digest.
    pub sha256: Option<[u8; 32]>,
    /// Errors and warnings in the order found; at most [`MAX_FINDINGS`].
    pub findings: Vec<Finding>,
    /// The number of errors, including those beyond the cap.
    pub errors: u64,
    /// The number of warnings, including those beyond the cap.
    pub warnings: u64,
    /// The snapshot's contents; absent if it cannot be opened.
    pub contents: Option<VerifiedContents>,
}

/// The contents of a snapshot that could be opened.
#[derive(Clone, Debug)]
pub struct VerifiedContents {
    /// The page size in bytes.
    pub page_bytes: u64,
    /// The image size in bytes.
    pub image_bytes: u64,
    /// The number of pages in use by trees.
    pub used_pages: u64,
    /// The total number of pages.
    pub pages: u64,
    /// The number of readable entries in all buckets.
    pub entries: u64,
    /// The checksum of all bucket names, keys and values: the hash of `etcdutl snapshot status`.
    pub content: u32,
    /// The last stored revision; 0 if there is none.
    pub last_revision: i64,
    /// Names of the members recorded.
    pub members: Vec<String>,
    /// Active alarms.
    pub alarms: Vec<AlarmMember>,
    /// The bucket `meta`.
    pub meta: MetaBucket,
    /// The version of the cluster that wrote it, if recorded.
    pub cluster_version: Option<String>,
    /// The minor release that a pending downgrade leads to.
    pub downgrade_to: Option<String>,
    /// The keys of Kubernetes' encryption at rest that live values need, such as `aescbc:v1:key1`.
    pub encryption_keys: Vec<String>,
    /// What its keys show about where they have come from.
    pub origin: DataOrigin,
    /// Its HashKV; absent if it was not requested, or if an error makes it meaningless.
    pub hash_kv: Option<HashKv>,
}

pub use finding::MAX_FINDINGS;

impl Verification {
    /// Returns true if it is safe to restore.
    pub fn is_restorable(&self) -> bool {
        self.errors == 0
    }
}

/// Reads and checks the whole file.
///
/// # Errors
/// The source cannot be read. Damage is a finding, not an error.
pub fn verify<R: ReadAt + Sync>(
    source: &R,
    options: VerifyOptions,
) -> Result<Verification, SnapshotError> {
    let mut findings = Findings::default();
    let file_bytes = source.size().map_err(|error| BoltError::Io {
        offset: 0,
        length: 0,
        source: error,
    })?;
    let image = match Image::open(source) {
        Ok(image) => image,
        Err(error) if error.is_io() => return Err(error.into()),
        Err(error) => {
            pages::unusable(&error, &mut findings);
            return Ok(summary(file_bytes, None, findings, None));
        }
    };
    pages::metas(&image, &mut findings);
    let bytes = image.digested_bytes();
    let (sha256, contents) = thread::scope(|scope| {
        // The sequential read also caches the pages that the walk needs next.
        let sha256 = scope.spawn(|| match image.trailer() {
            Trailer::Digest(_) => sha256_of(source, bytes, options.known).map(Some),
            Trailer::Absent | Trailer::Unknown { .. } => Ok(None),
        });
        let outputs = KeyOutputs {
            hash: true,
            live: options.count_live,
        };
        let contents = Contents::read(&image, outputs, &mut findings, &|_| true);
        (sha256.join(), contents)
    });
    let sha256 = match sha256 {
        Ok(Ok(sha256)) => sha256,
        Ok(Err(error)) => {
            return Err(SnapshotError::Image(BoltError::Io {
                offset: 0,
                length: bytes,
                source: error,
            }));
        }
        // The digest thread has no reason to panic; propagate it if it does.
        Err(panic) => std::panic::resume_unwind(panic),
    };
    pages::trailer(&image, sha256, options, &mut findings);
    Ok(summary(file_bytes, sha256, findings, Some(contents?)))
}

fn sha256_of<R: ReadAt + Sync>(
    source: &R,
    bytes: u64,
    known: Option<KnownImage>,
) -> std::io::Result<[u8; 32]> {
    match known {
        Some(known) if checksum(source, bytes)? == known.checksum => Ok(known.sha256),
        _ => digest(source, bytes),
    }
}

/// Returns the first defect in the freelist, if there is one, given the pages `reached` by trees.
///
/// # Errors
/// The source cannot be read.
pub(super) fn first_freelist_defect<R: ReadAt>(
    image: &Image<R>,
    reached: &PageSet,
) -> Result<Option<Finding>, BoltError> {
    let mut findings = Findings::default();
    pages::freelist(image, reached, &mut findings)?;
    Ok(findings.list.into_iter().next())
}

/// Checks every page, tree and entry of an image, but not its trailer. Computes no HashKV.
///
/// # Errors
/// The source cannot be read, or the operation is cancelled. Damage is a finding.
pub fn verify_contents<R: ReadAt + Sync>(
    image: &Image<R>,
    on_progress: ProgressFn<'_>,
) -> Result<(VerifiedContents, Vec<Finding>), SnapshotError> {
    let mut findings = Findings::default();
    let contents = Contents::read(image, KeyOutputs::default(), &mut findings, on_progress)?;
    Ok((contents, findings.list))
}

fn summary(
    file_bytes: u64,
    sha256: Option<[u8; 32]>,
    findings: Findings,
    contents: Option<VerifiedContents>,
) -> Verification {
    let (errors, warnings) = (findings.errors, findings.warnings);
    Verification {
        file_bytes,
        sha256,
        findings: findings.list,
        errors,
        warnings,
        contents,
    }
}
