//! Finds the keys that would be lost with a host's certificates, and plans to keep them.
//!
//! Invariant: the last copy of a key that can't be issued again is never deleted. A host whose keys
//! exist on a host that stays keeps none, because it may be given away.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::{Node, backup_name};
use etcdha_host::program::digest;
use etcdha_host::stat;
use etcdha_host::walk::{WalkedFile, walk};
use etcdha_model::{MemberSpec, Sha256, hex};
use etcdha_pki::inspect::{self, CertificateFacts, key_matches};
use etcdha_steps::KeepDirectory;

use crate::Cluster;
use crate::hosts::identity;

/// The backups of the root user, which is who resets a host.
const BACKUPS: &str = "/var/lib/etcdha/backups";

/// Returns the steps that copy those of the `directories` of `member` which have the last copy of a key.
/// The copies on the `leaving` hosts do not count.
///
/// # Errors
/// The host's files can't be read.
pub(crate) fn last_copies<'d>(
    spec: &Cluster,
    member: &MemberSpec,
    leaving: &[MemberSpec],
    directories: impl Iterator<Item = &'d PathBuf>,
) -> Result<Vec<KeepDirectory>, FileError> {
    let staying = || staying_hosts(spec, member, leaving);
    let node = spec.node(member);
    directories
        .filter_map(|directory| plan_copy(&node, directory, staying).transpose())
        .collect()
}

/// Returns the hosts that are reached, and whose copies of a key outlast `member` and the `leaving`.
pub(crate) fn staying_hosts(
    spec: &Cluster,
    member: &MemberSpec,
    leaving: &[MemberSpec],
) -> Vec<Node> {
    let others = spec
        .all_but_workers()
        .filter(|other| other.name != member.name && !leaving.contains(other));
    identity::reachable(spec, others)
}

/// Returns true if one of the `staying` hosts has the same file at the same path. A host that can't be
/// read is not known to have it.
pub(crate) fn has_copy(node: &Node, path: &Path, staying: &[Node]) -> Result<bool, FileError> {
    let own = digest(node.path(path))?;
    let has_same = |other: &Node| digest(other.path(path)).is_ok_and(|found| found == own);
    Ok(staying.iter().any(has_same))
}

/// A file with a private key, or with the keys that encrypt Secrets.
pub(crate) struct KeyFile {
    pub(crate) path: PathBuf,
    /// True for the key of a leaf certificate, which can be issued again.
    pub(crate) is_replaceable: bool,
}

/// Lists the keys in the backups that single steps have left in `directory`. Its subdirectories are
/// left out, because they were kept for the sake of a last copy.
pub(crate) fn keys_in(node: &Node, directory: &Path) -> Result<Vec<KeyFile>, FileError> {
    let on_host = node.path(directory);
    if !stat::is_dir(&on_host)? {
        return Ok(Vec::new());
    }
    let mut found = walk(&on_host, &Path::to_owned)?;
    found.retain(|file| file.path.parent() == Some(&on_host.shown()));
    let irreplaceable = Vec::from_iter(irreplaceable(&found).map(|file| &file.path));
    let keys = found.iter().filter_map(|file| {
        let is_replaceable = !irreplaceable.contains(&&file.path);
        let bytes = file.contents.as_ref().ok()?;
        let is_kubeconfig_with_key = memchr::memmem::find(bytes, b"client-key-data").is_some();
        let has_key =
            is_kubeconfig_with_key || inspect::read(bytes).private_keys().next().is_some();
        (has_key || !is_replaceable).then_some(KeyFile {
            path: directory.join(file.path.file_name()?),
            is_replaceable,
        })
    });
    Ok(keys.collect())
}

fn plan_copy(
    node: &Node,
    directory: &Path,
    staying: impl FnOnce() -> Vec<Node>,
) -> Result<Option<KeepDirectory>, FileError> {
    let on_host = node.path(directory);
    if !stat::is_dir(&on_host)? {
        return Ok(None);
    }
    let found = walk(&on_host, &Path::to_owned)?;
    let shown = on_host.shown();
    let relative = |file: &WalkedFile| file.path.strip_prefix(&shown).ok().map(Path::to_owned);
    let keys: Vec<PathBuf> = irreplaceable(&found).filter_map(relative).collect();
    if keys.is_empty() {
        return Ok(None);
    }
    let staying = staying();
    let mut is_needed = false;
    for key in keys {
        is_needed = is_needed || !has_copy(node, &directory.join(key), &staying)?;
    }
    if !is_needed {
        return Ok(None);
    }
    let readable = || found.iter().filter(|file| file.contents.is_ok());
    let files: Vec<PathBuf> = readable().filter_map(relative).collect();
    // The name depends on the contents, so that an earlier cluster's copy is never in the way.
    let mut digests = String::new();
    for file in &files {
        digests += &digest(node.path(directory.join(file)))?.unwrap_or_default();
    }
    let name = backup_name(directory, &hex(&Sha256::digest(digests)));
    Ok(Some(KeepDirectory {
        path: directory.to_owned(),
        files,
        copy: Path::new(BACKUPS).join(name),
    }))
}

/// Lists the files with a key that is not a leaf's: those of CAs, of service accounts, and of the
/// encryption of Secrets.
fn irreplaceable(files: &[WalkedFile]) -> impl Iterator<Item = &WalkedFile> {
    let mut leaves: Vec<CertificateFacts> = Vec::new();
    for bytes in files.iter().filter_map(|file| file.contents.as_ref().ok()) {
        let contents = inspect::read(bytes);
        let first = contents.certificates().next();
        leaves.extend(first.filter(|first| !first.is_ca()).cloned());
    }
    files.iter().filter(move |file| {
        let Ok(bytes) = &file.contents else {
            return false;
        };
        let contents = inspect::read(bytes);
        let has_own_key = contents.private_keys().any(|key| {
            !leaves
                .iter()
                .any(|leaf| key_matches(leaf, key) == Some(true))
        });
        has_own_key || memchr::memmem::find(bytes, b"EncryptionConfig").is_some()
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use etcdha_host::Host;
    use etcdha_host::files::write_atomic;

    use super::*;

    const PKI: &str = "/etc/kubernetes/pki";

    fn host(root: &Path, name: &str, files: &[(&str, &str)]) -> Node {
        let directory = root.join(name).join("etc/kubernetes/pki");
        fs::create_dir_all(directory.join("etcd")).unwrap();
        for (file, text) in files {
            write_atomic(directory.join(file), text.as_bytes(), 0o600).unwrap();
        }
        Node {
            name: name.parse().unwrap(),
            host: Host::at(root.join(name)),
        }
    }

    #[test]
    fn a_directory_is_kept_only_for_a_key_that_no_staying_host_has_and_that_is_no_leaf_s() {
        let root = tempfile::tempdir().unwrap();
        let new_key = || rcgen::KeyPair::generate().unwrap();
        let leaf_key = new_key();
        let leaf = rcgen::CertificateParams::default().self_signed(&leaf_key);
        let leaf = leaf.unwrap().pem();
        let leaf_key = leaf_key.serialize_pem();
        let pair = [("apiserver.crt", &*leaf), ("apiserver.key", &*leaf_key)];
        let plan = |node: &Node, staying: &[Node]| {
            plan_copy(node, Path::new(PKI), || staying.to_vec()).unwrap()
        };
        assert_eq!(plan(&host(root.path(), "leaves", &pair), &[]), None);

        let key = new_key().serialize_pem();
        let secrets = [
            ("etcd/ca.key", &*key),
            ("sa.key", &*key),
            ("secrets.yaml", "kind: EncryptionConfiguration"),
        ];
        for (number, secret) in secrets.into_iter().enumerate() {
            let at = root.path().join(number.to_string());
            let leaving = host(&at, "m1", &[pair[0], pair[1], secret]);
            let other = host(&at, "m2", &[(secret.0, &leaf_key)]);
            let kept = plan(&leaving, std::slice::from_ref(&other)).unwrap();
            assert_eq!(kept.files.len(), 3);
            assert!(kept.files.contains(&secret.0.into()), "{kept:?}");
            assert_eq!(plan(&leaving, &[other, host(&at, "m3", &[secret])]), None);
        }
    }
}
