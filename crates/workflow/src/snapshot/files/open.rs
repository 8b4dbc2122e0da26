//! Reads the archive beside a snapshot, and decrypts its files into memory.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_clients::s3::S3Client;
use etcdha_formats::snapshot::packing::decrypt;
use etcdha_formats::snapshot::saved_files::{
    FILES_SUFFIX, FilePurpose, Origin, SavedFiles, SavedHost,
};
use etcdha_host::{files, stat};
use etcdha_inventory::EtcdSetup;
use etcdha_manifest::encryption_config::EncryptionConfig;
use etcdha_model::{Sha256, SnapshotLocation, file_text, hex};
use etcdha_pki::RevocationList;
use zeroize::Zeroizing;

use super::pairs::Fit;
use crate::snapshot::source::{Source, SourceError, SourceRequest, identities};

/// The files of a backup, in the clear.
pub struct OpenedFiles {
    /// The archive, as it is stored.
    pub saved: SavedFiles,
    contents: BTreeMap<(Origin, PathBuf), Zeroizing<Vec<u8>>>,
}

/// One of them.
#[derive(Clone, Copy)]
pub struct OpenedFile<'a> {
    pub path: &'a Path,
    pub mode: u32,
    pub purpose: FilePurpose,
    pub contents: &'a [u8],
}

impl fmt::Debug for OpenedFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenedFiles").finish_non_exhaustive()
    }
}

impl OpenedFiles {
    pub fn read(&self, origin: Origin, path: impl AsRef<Path>) -> Option<&[u8]> {
        let contents = self.contents.get(&(origin, path.as_ref().to_owned()))?;
        Some(contents)
    }

    /// The files of one host.
    pub fn of(&self, origin: Origin) -> impl Iterator<Item = OpenedFile<'_>> {
        let files = self.saved.host(origin).into_iter().flat_map(|it| &it.files);
        files.filter_map(move |file| {
            Some(OpenedFile {
                path: &file.path,
                mode: file.mode,
                purpose: file.purpose,
                contents: self.read(origin, &file.path)?,
            })
        })
    }

    /// A file of the host that describes etcd's members.
    pub fn of_member(&self, path: &Path) -> Option<OpenedFile<'_>> {
        let (origin, _) = self.saved.member()?;
        self.of(origin).find(|file| file.path == path)
    }

    /// The certificate and the key of etcd's CA.
    pub fn etcd_ca(&self) -> Option<[&[u8]; 2]> {
        let holder = self.saved.etcd_ca_holder()?;
        let is_holder = |(_, host): &(&Origin, &SavedHost)| std::ptr::eq(*host, holder);
        let (origin, _) = self.saved.hosts.iter().find(is_holder)?;
        let [certificate, key] = holder.etcd_ca.as_ref()?;
        Some([self.read(*origin, certificate)?, self.read(*origin, key)?])
    }

    /// The key of the members' separate CA for peers, from any host that has the right one.
    pub fn peer_ca_key(&self) -> Option<&[u8]> {
        let (origin, member) = self.saved.member()?;
        let certificate = self.read(origin, member.member_flags.get(EtcdSetup::PEER_CA_FLAG)?)?;
        let hosts = self.saved.hosts.iter();
        let mut keys =
            hosts.filter_map(|(origin, host)| self.read(*origin, host.peer_ca_key.as_ref()?));
        keys.find(|key| !Fit::of(certificate, key).is_unusable())
    }

    pub fn cluster_file(&self) -> Option<&[u8]> {
        self.read(Origin::Operator, SavedFiles::CLUSTER_FILE)
    }

    /// Takes over the later contents of the cluster file, and of the files that all hosts share.
    pub(super) fn update_from(&mut self, later: &Self) {
        for (origin, host) in &mut self.saved.hosts {
            let is_common = |file: &OpenedFile<'_>| {
                file.purpose != FilePurpose::Model
                    || file.path == Path::new(SavedFiles::CLUSTER_FILE)
            };
            for file in later.of(*origin).filter(is_common) {
                if let Some(contents) = self.contents.get_mut(&(*origin, file.path.to_owned()))
                    && !is_damaged_version(contents, file.contents)
                {
                    *contents = Zeroizing::new(file.contents.to_vec());
                }
            }
            if let Some(later) = later
                .saved
                .host(*origin)
                .filter(|it| !it.encryption_keys.is_empty())
            {
                host.encryption_keys.clone_from(&later.encryption_keys);
            }
        }
    }
}

/// Returns true if a file was a revocation list, an encryption configuration or in PEM format, and
/// no longer is.
fn is_damaged_version(earlier: &[u8], later: &[u8]) -> bool {
    let is_config =
        |text: &str| EncryptionConfig::parse(text).is_ok_and(|it| !it.keys().is_empty());
    let is_pem = |text: &str| text.rfind("-----END ") > text.rfind("-----BEGIN ");
    if RevocationList::is_whole(later) {
        return false;
    }
    let was_list = RevocationList::is_whole(earlier);
    let [earlier, later] = [earlier, later].map(|it| Zeroizing::new(file_text(it)));
    (is_config(&earlier) && EncryptionConfig::parse(&later).is_err())
        || ((was_list || is_pem(&earlier)) && !is_pem(&later))
}

/// Opens the files that belong to a snapshot. Returns `None` if it was saved without them.
///
/// # Errors
/// The archive is gone or damaged, or the identity does not decrypt it.
pub async fn open(
    request: &SourceRequest,
    source: &Source,
) -> Result<Option<OpenedFiles>, SourceError> {
    let location = source.location.with_suffix(FILES_SUFFIX);
    let recorded = source.record.as_ref().and_then(|it| it.files.as_ref());
    let damaged = |why: String| SourceError::DamagedFiles {
        location: location.clone(),
        why,
    };
    let Some(archive) = fetch(request, &location).await? else {
        return match recorded {
            Some(_) => Err(damaged("it is not there".to_owned())),
            None => Ok(None),
        };
    };
    let found = hex(&Sha256::digest(&archive));
    if let Some(recorded) = recorded.filter(|recorded| recorded.sha256 != found) {
        return Err(SourceError::NotRecorded {
            location,
            found,
            expected: recorded.sha256.clone(),
        });
    }
    let saved = SavedFiles::parse(&archive).map_err(|error| damaged(error.to_string()))?;
    let identities = request.identity.as_deref().map(identities).transpose()?;
    let mut contents = BTreeMap::new();
    for (origin, host) in &saved.hosts {
        for file in &host.files {
            let plain = decrypt(&file.encrypted, identities.as_ref());
            let plain = plain.map_err(|source| SourceError::Decode {
                location: location.clone(),
                source,
                recipients: Vec::new(),
            })?;
            contents.insert((*origin, file.path.clone()), Zeroizing::new(plain));
        }
    }
    Ok(Some(OpenedFiles { saved, contents }))
}

async fn fetch(
    request: &SourceRequest,
    location: &SnapshotLocation,
) -> Result<Option<Vec<u8>>, SourceError> {
    let ensure_fits = |size: u64| {
        if size <= SavedFiles::MAX_BYTES {
            return Ok(());
        }
        Err(SourceError::DamagedFiles {
            location: location.clone(),
            why: format!("it has {size} bytes, which is more than etcdha ever writes"),
        })
    };
    match location {
        SnapshotLocation::Path(path) => {
            let path = request.file(path);
            ensure_fits(stat::at(&path)?.map_or(0, |found| found.size))?;
            Ok(files::read_optional(&path)?)
        }
        SnapshotLocation::Object(object) => {
            let store = request.store.as_ref();
            let store = store.ok_or_else(|| SourceError::NoStore(object.clone()))?;
            let client = S3Client::new(store, &object.bucket)?;
            let Some(size) = client.size_of(&object.key).await? else {
                return Ok(None);
            };
            ensure_fits(size)?;
            let mut archive = Vec::new();
            client
                .fetch(&object.key, size, &mut archive, |_| {})
                .await?;
            Ok(Some(archive))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_file_is_damaged_and_an_edited_one_is_not() {
        let config =
            "resources: [{resources: [secrets], providers: [{aescbc: {keys: [{name: old}]}}]}]";
        let list =
            "-----BEGIN X509 CRL-----\nold, and longer than its header\n-----END X509 CRL-----\n";
        for earlier in [config, list] {
            let is_damaged = |later: &str| is_damaged_version(earlier.as_bytes(), later.as_bytes());
            assert!(is_damaged(&earlier[..40]), "{earlier}");
            assert!(!is_damaged(&earlier.replace("old", "new")), "{earlier}");
        }
        assert!(!is_damaged_version(b"rules: [a]", b"rules: []"));
    }
}
