//! The parts of etcd's data that show where it has come from, and that a restore keeps.

use etcdha_model::{Sha256, hex};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::datadir::schema::{KeyValueRef, RevisionKey};
use crate::snapshot::kubernetes_object::ObjectMetadata;

/// How its key ends, whatever the apiserver's `--etcd-prefix` is.
const KUBE_SYSTEM: &[u8] = b"/namespaces/kube-system";

/// A CA under another prefix is not read, because it may be that of another tenant of this etcd.
const ROOT_CA: &[u8] = b"/registry/configmaps/kube-system/kube-root-ca.crt";

/// The longest key and UID that are recorded. Real ones are far shorter.
const MAX_TEXT: usize = 256;

/// What the data shows about its origin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DataOrigin {
    /// It is missing without Kubernetes, and if Namespaces are encrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kube_system: Option<KubeSystem>,
    /// It is missing if the data has no key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_entry: Option<OldestEntry>,
    /// The certificates of Kubernetes' CA as the cluster gave them to its pods, in PEM format.
    #[serde(skip)]
    pub kubernetes_cas: Option<String>,
}

/// The namespace `kube-system`. An apiserver creates it on an empty etcd and never deletes it, so its
/// UID identifies the data of a Kubernetes cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeSystem {
    /// Its key in etcd. Several Kubernetes clusters may share one etcd.
    pub key: String,
    pub uid: String,
    pub created_at: Option<Timestamp>,
}

/// The oldest write that no compaction has removed. Within one history its revision never falls,
/// and the same revision always has the same write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OldestEntry {
    pub revision: i64,
    /// Its place in the transaction of that revision.
    pub position: i64,
    /// A digest of its key, its counters and the length of its value. It leaves out the value, since
    /// it would otherwise confirm a guessed password.
    pub digest: String,
}

impl KubeSystem {
    /// Its key under the default `--etcd-prefix`.
    pub const DEFAULT_KEY: &str = "/registry/namespaces/kube-system";

    /// Reads it from a key of etcd and its value.
    pub fn parse(key: &[u8], value: &[u8]) -> Option<Self> {
        let metadata = ObjectMetadata::parse(value)?;
        if key.len().max(metadata.uid.len()) > MAX_TEXT {
            return None;
        }
        Some(Self {
            key: str::from_utf8(key).ok()?.to_owned(),
            uid: metadata.uid,
            created_at: metadata.created_at,
        })
    }
}

impl DataOrigin {
    /// Returns true if nothing is known, as in the records of releases before 0.4.0.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Looks at the next entry of the `key` bucket.
    #[inline]
    pub(in crate::snapshot) fn note(&mut self, revision: RevisionKey, change: &KeyValueRef<'_>) {
        // A restore that bumps the revision leaves an entry without a key.
        if revision.is_tombstone || change.key.is_empty() {
            return;
        }
        if self.oldest_entry.is_none() {
            self.oldest_entry = Some(OldestEntry::of(revision, change));
        }
        if change.key.ends_with(KUBE_SYSTEM) {
            self.note_kube_system(KubeSystem::parse(change.key, change.value));
        } else if change.key == ROOT_CA {
            self.kubernetes_cas = certificates_in(change.value);
        }
    }

    /// Adds what later entries have shown.
    pub(in crate::snapshot) fn append(&mut self, later: &Self) {
        if self.oldest_entry.is_none() {
            self.oldest_entry.clone_from(&later.oldest_entry);
        }
        self.note_kube_system(later.kube_system.clone());
        if later.kubernetes_cas.is_some() {
            self.kubernetes_cas.clone_from(&later.kubernetes_cas);
        }
    }

    /// The latest one counts. Among several clusters, the one with the default prefix is preferred.
    fn note_kube_system(&mut self, found: Option<KubeSystem>) {
        let is_default = |it: &KubeSystem| it.key == KubeSystem::DEFAULT_KEY;
        let Some(found) = found else {
            return;
        };
        if is_default(&found) || !self.kube_system.as_ref().is_some_and(is_default) {
            self.kube_system = Some(found);
        }
    }
}

impl OldestEntry {
    fn of(revision: RevisionKey, change: &KeyValueRef<'_>) -> Self {
        let mut digest = Sha256::default();
        for counter in [change.create_revision, change.version, change.lease] {
            digest.update(counter.to_be_bytes());
        }
        digest.update((change.value.len() as u64).to_be_bytes());
        digest.update(change.key);
        Self {
            revision: revision.main,
            position: revision.sub,
            digest: hex(&digest.finish()[..8]),
        }
    }
}

/// Returns the PEM text within a stored ConfigMap. JSON has its line breaks escaped.
fn certificates_in(value: &[u8]) -> Option<String> {
    const END: &str = "-----END CERTIFICATE-----";
    let text = String::from_utf8_lossy(value);
    let start = text.find("-----BEGIN CERTIFICATE-----")?;
    let certificates = text.get(start..text.rfind(END)? + END.len())?;
    Some(certificates.replace("\\n", "\n"))
}
