//! The decrypted files of a backup.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_formats::snapshot::saved_files::{
    FilePurpose, Origin, SavedFile, SavedFiles, SavedHost, is_plain_path,
};
use etcdha_manifest::encryption_config::EncryptionConfig;
use etcdha_model::file_text;
use etcdha_pki::RevocationList;
use etcdha_pki::inspect::{CertificateFacts, certificates};
use zeroize::Zeroizing;

use super::pairs::{Fit, with_signer_first};
use crate::EtcdSetup;

/// The file beside the key of etcd's CA that holds a rotation: the new CA, the old one, and last the new key.
pub const CA_ROTATION_FILE: &str = "ca-rotation.pem";

type Contents = BTreeMap<(Origin, PathBuf), Zeroizing<Vec<u8>>>;

/// The files of a backup, in the clear.
pub struct OpenedFiles {
    /// The archive, as it is stored.
    pub saved: SavedFiles,
    /// For each archive that has contributed to it, the record that has the archive's digest.
    pub records: Vec<Option<SnapshotRecord>>,
    contents: Contents,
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
    pub fn new(saved: SavedFiles, contents: Contents) -> Self {
        let mut opened = Self {
            saved,
            records: vec![None],
            contents,
        };
        opened.put_signing_ca_first();
        opened
    }

    /// A rotation has etcd's new CA trusted before it installs its key. kubeadm looks only at the first
    /// certificate of a file, and would reject what a rebuild issues with the old key.
    fn put_signing_ca_first(&mut self) {
        for (&origin, host) in &self.saved.hosts {
            if let Some([certificates, key]) = &host.etcd_ca
                && let Some(pair) = self.read(origin, certificates).zip(self.read(origin, key))
                && let Some(sorted) = with_signer_first(pair.0, pair.1)
            {
                let place = (origin, certificates.clone());
                self.contents.insert(place, sorted.into_bytes().into());
            }
        }
    }

    /// The file of a rotation of etcd's CA that was under way.
    pub fn etcd_ca_rotation(&self) -> Option<&[u8]> {
        let mut files = self.contents.iter();
        let (_, contents) = files.find(|((_, path), _)| path.ends_with(CA_ROTATION_FILE))?;
        Some(contents)
    }

    /// The certificates that the saved files of hosts and of the operator hold.
    pub fn certificates(&self) -> Vec<CertificateFacts> {
        let held = self
            .contents
            .values()
            .filter_map(|it| certificates(it).ok());
        held.flatten().collect()
    }

    /// Adds a file of a host, unless it has that one already.
    pub fn add(&mut self, origin: Origin, file: OpenedFile<'_>) {
        let host = self.saved.hosts.entry(origin).or_default();
        if host.file(file.path).is_some() || !is_plain_path(file.path) {
            return;
        }
        host.files.push(SavedFile {
            path: file.path.to_owned(),
            mode: file.mode,
            purpose: file.purpose,
            encrypted: Vec::new(),
        });
        let contents = Zeroizing::new(file.contents.to_vec());
        self.contents
            .insert((origin, file.path.to_owned()), contents);
    }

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
    pub fn update_from(&mut self, later: &Self) {
        self.records.extend(later.records.iter().cloned());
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
