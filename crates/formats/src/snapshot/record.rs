//! The JSON record stored next to a snapshot: where it came from and what it was compared with.
//!
//! A snapshot is usable without it. With it, snapshots can be listed without being read, and a
//! restore knows which cluster a snapshot is from and that it was verified against that cluster.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::history::DataOrigin;
use super::saved_files::RecordedFiles;

/// Version of the document.
const API_VERSION: &str = "etcdha.dev/v1alpha1";
const KIND: &str = "Snapshot";

/// The longest record accepted. One with a thousand members is a tenth of this.
const MAX_BYTES: usize = 1 << 20;

/// A snapshot's metadata.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotRecord {
    /// `etcdha.dev/v1alpha1`.
    pub api_version: String,
    /// `Snapshot`.
    pub kind: String,
    /// When it was taken.
    pub taken_at: Timestamp,
    pub cluster: RecordedCluster,
    /// What its keys show about where they have come from; absent before 0.4.0.
    #[serde(default, skip_serializing_if = "DataOrigin::is_empty")]
    pub origin: DataOrigin,
    /// The name of the member that sent it.
    pub member: String,
    /// That member's etcd version, such as `3.5.16`.
    pub etcd_version: String,
    /// The storage version: `3.4`, `3.5`, or what a newer file states.
    pub storage_version: String,
    pub revision: i64,
    /// The size of the plain file.
    pub size_bytes: u64,
    /// SHA-256 of the database image in lower-case hex; the plain file's last 32 bytes.
    pub sha256: String,
    /// The file as stored; absent in records that predate compression and encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored: Option<RecordedFile>,
    /// The archive of files beside it. A snapshot that is not encrypted has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<RecordedFiles>,
    /// The hash of its key space.
    pub hash_kv: RecordedHash,
    /// The names of the members that returned the same hash when it was taken, which verifies it
    /// against the cluster. Empty if it could not be compared.
    pub equal_to: Vec<String>,
    /// Signatures of [`SnapshotRecord::statement`] by the cluster's CAs; absent before 0.5.0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signatures: Vec<RecordedSignature>,
}

/// The signature of one CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedSignature {
    /// The purpose of the CA, such as `etcd CA`.
    pub signer: String,
    /// Its public key, as a PEM block.
    pub public_key: String,
    /// The signature, as a PEM block.
    pub value: String,
}

/// The cluster of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedCluster {
    /// Its name, if a cluster file gave one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Its id in hex.
    pub id: String,
    pub members: Vec<RecordedMember>,
}

impl RecordedCluster {
    /// Returns false if `other` is certainly a different cluster: the names differ or, if either
    /// has no name, they have no member in common. Ids are not compared, because a restore changes
    /// them.
    ///
    /// It remains for programs that use this library. [`super::history::relation`] knows more.
    pub fn may_be_same_as(&self, other: &Self) -> bool {
        if let (Some(name), Some(other)) = (&self.name, &other.name) {
            return name == other;
        }
        let urls = |cluster: &Self| -> Vec<String> {
            let members = cluster.members.iter();
            members
                .flat_map(|member| member.peer_urls.clone())
                .collect()
        };
        let (ours, theirs) = (urls(self), urls(other));
        ours.is_empty() || theirs.is_empty() || ours.iter().any(|url| theirs.contains(url))
    }
}

/// A member of that cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedMember {
    pub name: String,
    /// Its id in hex.
    pub id: String,
    pub peer_urls: Vec<String>,
}

/// A snapshot's file as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedFile {
    /// How it is compressed, such as `zstd:3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<String>,
    /// The age recipients (public keys) that it is encrypted to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<String>,
    pub size_bytes: u64,
    /// The SHA-256 of the stored file in lower-case hex.
    pub sha256: String,
}

/// A hash of the key space (`HashKV`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedHash {
    /// The revision that was hashed.
    pub revision: i64,
    /// The compaction revision; −1 if never compacted.
    pub compact_revision: i64,
    pub hash: u32,
}

/// Why a record can't be read.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// Invalid JSON, or JSON of another shape.
    #[error("not a snapshot record: {0}")]
    Json(#[from] serde_json::Error),
    /// A document of another version or kind.
    #[error("found {found}, expected {API_VERSION} {KIND}")]
    WrongKind {
        /// Version and kind.
        found: String,
    },
    /// Too long to be a record.
    #[error("{bytes} bytes, expected at most {MAX_BYTES}")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
}

/// Returns the path of a snapshot's record: the snapshot's path with `.json` appended.
pub fn record_path(snapshot: &Path) -> PathBuf {
    let mut name = snapshot.as_os_str().to_owned();
    name.push(".json");
    name.into()
}

impl SnapshotRecord {
    /// The longest record accepted, in bytes.
    pub const MAX_BYTES: usize = MAX_BYTES;

    /// Version and kind of new records.
    pub fn identity() -> (String, String) {
        (API_VERSION.to_owned(), KIND.to_owned())
    }

    /// Serializes the record, with a trailing newline.
    ///
    /// # Errors
    /// None in practice: every field can be written as JSON.
    pub fn to_json(&self) -> Result<Vec<u8>, serde_json::Error> {
        let mut text = serde_json::to_vec_pretty(self)?;
        text.push(b'\n');
        Ok(text)
    }

    /// Returns the text that is signed. It has the digests of the data and of the files for a rebuild.
    ///
    /// Stored signatures depend on these bytes, so they must never change. The first line keeps a CA's
    /// signature from passing for that of a certificate. The name comes last, as it may have any text.
    pub fn statement(&self) -> String {
        let files = self.files.as_ref().map_or("", |it| it.sha256.as_str());
        format!(
            "etcdha backup 1\ntime {}\nrevision {}\ndata {}\nfiles {}\ncluster {}\nname {}\n",
            self.taken_at.as_second(),
            self.revision,
            self.sha256,
            files,
            self.cluster.id,
            self.cluster.name.as_deref().unwrap_or_default()
        )
    }

    /// The size of the file as stored.
    pub fn stored_bytes(&self) -> u64 {
        let stored = self.stored.as_ref();
        stored.map_or(self.size_bytes, |stored| stored.size_bytes)
    }

    /// Returns true if the stored file is neither compressed nor encrypted.
    pub fn is_plain(&self) -> bool {
        let stored = self.stored.as_ref();
        stored.is_none_or(|stored| stored.compression.is_none() && stored.recipients.is_empty())
    }

    /// Reads a document.
    pub fn parse(bytes: &[u8]) -> Result<Self, RecordError> {
        if bytes.len() > MAX_BYTES {
            return Err(RecordError::TooLong { bytes: bytes.len() });
        }
        let record: Self = serde_json::from_slice(bytes)?;
        if (record.api_version.as_str(), record.kind.as_str()) != (API_VERSION, KIND) {
            return Err(RecordError::WrongKind {
                found: format!("{} {}", record.api_version, record.kind),
            });
        }
        Ok(record)
    }
}

/// A complete record, for the tests of this and other crates.
pub fn example_record() -> SnapshotRecord {
    let (api_version, kind) = SnapshotRecord::identity();
    SnapshotRecord {
        api_version,
        kind,
        taken_at: Timestamp::constant(1_770_091_506, 0),
        cluster: RecordedCluster {
            name: Some("prod".into()),
            id: "cdf818194e3a8c32".into(),
            members: vec![RecordedMember {
                name: "m1".into(),
                id: "8e9e05c52164694d".into(),
                peer_urls: vec!["https://10.0.0.1:2380".into()],
            }],
        },
        origin: DataOrigin::default(),
        member: "m1".into(),
        etcd_version: "3.5.16".into(),
        storage_version: "3.5".into(),
        revision: i64::MAX,
        size_bytes: 24_608,
        sha256: "00".repeat(32),
        stored: Some(RecordedFile {
            compression: Some("zstd:3".into()),
            recipients: vec!["age1…".into()],
            size_bytes: 2_048,
            sha256: "11".repeat(32),
        }),
        files: None,
        hash_kv: RecordedHash {
            revision: i64::MAX,
            compact_revision: -1,
            hash: u32::MAX,
        },
        equal_to: vec!["m1".into()],
        signatures: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_is_written_reads_back() {
        let text = example_record().to_json().unwrap();
        assert_eq!(SnapshotRecord::parse(&text).unwrap(), example_record());
    }

    #[test]
    fn the_signed_text_is_that_of_stored_signatures() {
        let expected = format!(
            "etcdha backup 1\ntime 1770091506\nrevision {}\ndata {}\nfiles \n\
             cluster cdf818194e3a8c32\nname prod\n",
            i64::MAX,
            "00".repeat(32)
        );
        assert_eq!(example_record().statement(), expected);
    }

    #[test]
    fn clusters_are_told_apart_by_name_or_by_their_members() {
        let one = example_record().cluster;
        let mut restored = one.clone();
        restored.id = "1".into();
        assert!(one.may_be_same_as(&restored));
        restored.name = Some("test".into());
        assert!(!one.may_be_same_as(&restored));
        restored.name = None;
        assert!(one.may_be_same_as(&restored));
        restored.members[0].peer_urls = vec!["https://10.9.0.1:2380".into()];
        assert!(!one.may_be_same_as(&restored));
    }

    #[test]
    fn another_document_is_refused_and_says_what_it_is() {
        let mut other = example_record();
        other.kind = "Cluster".into();
        let error = SnapshotRecord::parse(&other.to_json().unwrap()).unwrap_err();
        assert_eq!(
            error.to_string(),
            "found etcdha.dev/v1alpha1 Cluster, expected etcdha.dev/v1alpha1 Snapshot"
        );
        assert!(SnapshotRecord::parse(&vec![b' '; MAX_BYTES + 1]).is_err());
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = SnapshotRecord::parse(&bytes);
        }
    }
}
