//! Clears away the files that an interrupted kubeadm has written in part.
//!
//! kubeadm writes a key before its certificate, and writes no file atomically. It then stops at such
//! a pair, or at an empty kubeconfig, in every later call.
//!
//! Invariants: a file is touched only if it did not exist before a call that has not succeeded. Only
//! empty files are deleted; half of a pair is renamed.
//!
//! A CA or the service account key is left alone once a manifest exists, because the cluster may
//! trust it by then.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{parallel_map, stat};
use etcdha_model::file_text;
use etcdha_steps::{KUBEADM_LEAVES, KUBECONFIGS, KubeadmJoin, needs_content};

use crate::error::StepError;

/// Lists the files that were missing before the call. `kubeadm reset` deletes it.
const RECORD: &str = "/etc/kubernetes/pki/.etcdha-unwritten";

const CAS: [&str; 2] = ["ca", "front-proxy-ca"];

/// Files that kubeadm writes, and that are of use only together.
struct Group {
    paths: Vec<PathBuf>,
    /// True for a key that the whole cluster trusts, so that a new one would not do instead.
    is_shared: bool,
}

fn groups(certificates_dir: &Path) -> Vec<Group> {
    let pair = |name: &str, public: &str, is_shared| {
        let paths = ["key", public].map(|ending| certificates_dir.join(format!("{name}.{ending}")));
        let paths = paths.into();
        Group { paths, is_shared }
    };
    let single = |path: &str| Group {
        paths: vec![path.into()],
        is_shared: false,
    };
    let mut groups = vec![pair("sa", "pub", true)];
    groups.extend(CAS.map(|name| pair(name, "crt", true)));
    groups.extend(KUBEADM_LEAVES.map(|(name, _)| pair(name, "crt", false)));
    groups.extend(KUBECONFIGS.map(|name| single(&format!("/etc/kubernetes/{name}.conf"))));
    groups.extend(KubeadmJoin::MANIFESTS.map(single));
    groups
}

fn size_of(node: &Node, path: impl AsRef<Path>) -> Result<Option<u64>, FileError> {
    Ok(stat::at(node.path(path.as_ref()))?.map(|found| found.size))
}

/// Returns true if a file does not exist, or if it is empty although it [`needs_content`].
///
/// # Errors
/// The file can't be examined.
pub fn is_lost(node: &Node, path: &Path) -> Result<bool, FileError> {
    Ok(size_of(node, path)?.is_none_or(|size| needs_content(path) && size == 0))
}

fn recorded(node: &Node) -> Result<String, FileError> {
    Ok(file_text(
        &node.read(Path::new(RECORD))?.unwrap_or_default(),
    ))
}

/// Makes a `call` of kubeadm that writes keys or kubeconfigs, so that it can be interrupted and
/// repeated.
pub(super) fn repeatable(
    node: &Node,
    certificates_dir: &Path,
    call: impl FnOnce() -> Result<(), StepError>,
) -> Result<(), StepError> {
    let record = node.path(RECORD);
    let unwritten = clear_partial_groups(node, certificates_dir)?;
    let lines = unwritten.iter().map(|it| format!("{}\n", it.display()));
    if let Some(directory) = record.parent() {
        files::ensure_dir(directory, 0o755)?;
    }
    files::write_atomic(&record, lines.collect::<String>().as_bytes(), 0o600)?;
    call()?;
    super::cross_certificates::append(node, certificates_dir)?;
    // kubeadm syncs nothing. Without the record, nobody would repair what a power cut leaves.
    let synced = parallel_map(&unwritten, |path| {
        if !stat::exists(node.path(path))? {
            return Ok(None);
        }
        files::sync_file(node.path(path)).map(|()| path.parent())
    });
    let directories = synced.into_iter().filter_map(Result::transpose);
    for directory in directories.collect::<Result<BTreeSet<_>, _>>()? {
        files::sync_dir(node.path(directory))?;
    }
    files::remove(&record)?;
    Ok(())
}

/// Returns the files that were missing before the first of the calls that have not succeeded.
fn clear_partial_groups(node: &Node, certificates_dir: &Path) -> Result<Vec<PathBuf>, FileError> {
    let earlier = recorded(node)?;
    let was_missing = |path: &PathBuf| earlier.lines().any(|line| Path::new(line) == path);
    let groups = groups(certificates_dir);
    let found = parallel_map(groups.iter().flat_map(|group| &group.paths), |path| {
        Ok((path.clone(), size_of(node, path)?))
    });
    let found: BTreeMap<_, _> = found.into_iter().collect::<Result<_, FileError>>()?;
    // kubeadm writes the manifests last, so the keys may have been in use since then.
    let may_have_run = KubeadmJoin::MANIFESTS
        .iter()
        .any(|manifest| found[Path::new(manifest)].is_some_and(|size| size > 0));
    let mut unwritten = Vec::new();
    for Group { paths, is_shared } in groups {
        let sizes = Vec::from_iter(paths.iter().map(|path| found[path]));
        let has_content = sizes.iter().flatten().any(|size| *size > 0);
        let may_be_trusted = is_shared && may_have_run && has_content;
        let is_kubeadms = paths.iter().all(was_missing) && !may_be_trusted;
        if !is_kubeadms && sizes.iter().any(Option::is_some) {
            continue;
        }
        // A certificate without its key is not kubeadm's work.
        if sizes.last() == Some(&None) || sizes.contains(&Some(0)) {
            for (path, size) in paths.iter().zip(sizes) {
                match size {
                    Some(0) => files::remove(node.path(path))?,
                    Some(_) => set_aside(node, path)?,
                    None => {}
                }
            }
        }
        unwritten.extend(paths);
    }
    Ok(unwritten)
}

/// Renames a file to `NAME.unused-N`, with the first number that is free.
fn set_aside(node: &Node, path: &Path) -> Result<(), FileError> {
    let aside = |number: u32| node.path(format!("{}.unused-{number}", path.display()));
    let mut number = 1;
    while stat::exists(aside(number))? {
        number += 1;
    }
    files::rename(node.path(path), aside(number))
}

/// Returns true if an interrupted call of kubeadm has left this file empty. The repeated call writes
/// it.
///
/// # Errors
/// The file can't be examined.
pub fn is_left_empty(node: &Node, path: &str) -> Result<bool, FileError> {
    Ok(size_of(node, path)? == Some(0) && recorded(node)?.lines().any(|line| line == path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node_at(root: &Path) -> Node {
        Node {
            name: "m1".parse().unwrap(),
            host: etcdha_host::Host::at(root),
        }
    }

    #[test]
    fn a_shared_key_stays_once_a_control_plane_may_have_used_it() {
        let root = tempfile::tempdir().unwrap();
        let node = node_at(root.path());
        let keys = Path::new("/etc/kubernetes/pki");
        let write = |path: PathBuf| {
            let path = node.path(path);
            files::ensure_dir(path.parent().unwrap(), 0o700).unwrap();
            files::write_atomic(path, b"text", 0o600).unwrap();
        };
        let killed_at_its_end = || {
            for name in ["ca.key", "ca.crt", "sa.key", "sa.pub"] {
                write(keys.join(name));
            }
            write(KubeadmJoin::MANIFESTS[0].into());
            Err(StepError::Message("killed".into()))
        };
        repeatable(&node, keys, killed_at_its_end).unwrap_err();
        for name in ["ca.crt", "sa.pub"] {
            files::remove(node.path(keys.join(name))).unwrap();
        }
        repeatable(&node, keys, || Ok(())).unwrap();
        assert_eq!(files::list(node.path(keys)).unwrap(), ["ca.key", "sa.key"]);
    }

    #[test]
    fn only_what_an_interrupted_call_has_left_in_part_is_cleared_away() {
        let root = tempfile::tempdir().unwrap();
        let node = node_at(root.path());
        let (keys, admin) = (Path::new("/keys"), node.path("/etc/kubernetes/admin.conf"));
        files::ensure_dir(node.path(keys), 0o700).unwrap();
        let write = |name: &str, text: &str| {
            files::write_atomic(node.path(keys.join(name)), text.as_bytes(), 0o600).unwrap();
        };
        let listed = || files::list(node.path(keys)).unwrap().join(" ");
        write("ca.crt", "the user's CA, whose key is elsewhere");
        write("front-proxy-client.key", "the user's key");
        let killed = || Err(StepError::Message("killed".into()));
        let first_call = || {
            write("apiserver.key", "key");
            write("apiserver.crt", "certificate");
            write("apiserver-kubelet-client.key", "key");
            write("sa.key", "key");
            write("sa.pub", "");
            files::write_atomic(&admin, b"", 0o600).unwrap();
            killed()
        };
        repeatable(&node, keys, first_call).unwrap_err();
        assert!(is_left_empty(&node, "/keys/sa.pub").unwrap());
        assert!(!is_left_empty(&node, "/keys/sa.key").unwrap());
        let second_call = || {
            write("sa.key", "key");
            killed()
        };
        repeatable(&node, keys, second_call).unwrap_err();
        repeatable(&node, keys, || Ok(())).unwrap();
        let kept = "apiserver-kubelet-client.key.unused-1 apiserver.crt apiserver.key ca.crt \
                    front-proxy-client.key sa.key.unused-1 sa.key.unused-2";
        assert_eq!(listed(), kept);
        assert!(!stat::exists(&admin).unwrap());

        // After a call has succeeded, all files are the cluster's.
        write("apiserver.crt", "");
        repeatable(&node, keys, || Ok(())).unwrap();
        assert_eq!(listed(), kept);

        assert!(!is_left_empty(&node, "/keys/apiserver.crt").unwrap());

        write("ca.crt", "");
        write("cloud.conf", "");
        let is_missing = |name| is_lost(&node, &keys.join(name)).unwrap();
        assert!(is_missing("apiserver.crt") && is_missing("ca.key") && is_missing("ca.crt"));
        assert!(!is_missing("apiserver.key") && !is_missing("cloud.conf"));
    }
}
