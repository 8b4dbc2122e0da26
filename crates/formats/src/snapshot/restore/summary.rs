//! Collects what a restore needs to know about an image, with the checks of `snapshot verify`.

use super::{ProgressFn, RestoreError};
use crate::datadir::bolt::{Image, ReadAt};
use crate::datadir::schema::AlarmMember;
use crate::snapshot::history::DataOrigin;
use crate::snapshot::verify::{Severity, VerifiedContents, verify_contents};

/// What an image holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SnapshotSummary {
    /// The revision that the server had reached, at least 1: compaction may have removed the last
    /// stored one.
    pub revision: i64,
    /// The last stored revision; 0 if there is none.
    pub stored_revision: i64,
    /// The number of entries in all buckets.
    pub entries: u64,
    /// The storage version, if the release that wrote it has one; since 3.6.
    pub storage_version: Option<String>,
    /// Version of the cluster that wrote it.
    pub cluster_version: Option<String>,
    /// The minor release that a pending downgrade leads to.
    pub downgrade_to: Option<String>,
    /// The keys of Kubernetes' encryption at rest that live values need, such as `aescbc:v1:key1`.
    pub encryption_keys: Vec<String>,
    /// What its keys show about where they have come from.
    pub origin: DataOrigin,
    /// Active alarms.
    pub alarms: Vec<AlarmMember>,
    /// Names of the members.
    pub members: Vec<String>,
    /// The page size in bytes.
    pub page_size: u32,
    /// The image size in bytes.
    pub image_bytes: u64,
    /// The total size of the pages in use.
    pub used_bytes: u64,
    /// The checksum of all bucket names, keys and values: the hash of `etcdutl snapshot status`.
    pub content: u32,
}

/// Reads and checks the whole image.
///
/// # Errors
/// The image can't be read or can't be restored.
pub fn summarize<R: ReadAt + Sync>(
    image: &Image<R>,
    on_progress: ProgressFn<'_>,
) -> Result<SnapshotSummary, RestoreError> {
    let (contents, findings) = verify_contents(image, on_progress)?;
    let mut findings = findings.into_iter();
    match findings.find(|finding| finding.severity == Severity::Error) {
        Some(finding) => Err(RestoreError::Invalid(Box::new(finding))),
        None => Ok(SnapshotSummary::of(image.meta().page_size, contents)),
    }
}

impl SnapshotSummary {
    fn of(page_size: u32, contents: VerifiedContents) -> Self {
        // etcd 3.5 neither reads nor corrects the storage version of a newer snapshot that was restored.
        let cluster_version = contents.cluster_version.as_deref().unwrap_or_default();
        let is_left_over = contents.downgrade_to.is_none()
            && (cluster_version.starts_with("3.4.") || cluster_version.starts_with("3.5."));
        Self {
            revision: contents.meta.current_revision(contents.last_revision),
            stored_revision: contents.last_revision,
            entries: contents.entries,
            storage_version: contents.meta.storage_version.filter(|_| !is_left_over),
            cluster_version: contents.cluster_version,
            downgrade_to: contents.downgrade_to,
            encryption_keys: contents.encryption_keys,
            origin: contents.origin,
            alarms: contents.alarms,
            members: contents.members,
            page_size,
            image_bytes: contents.image_bytes,
            used_bytes: contents.used_pages * contents.page_bytes,
            content: contents.content,
        }
    }
}
