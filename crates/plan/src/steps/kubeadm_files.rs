//! Removes the files that an interrupted kubeadm has written in part.
//!
//! kubeadm writes a key before its certificate, and writes no file atomically. It then stops at such
//! a pair, or at an empty kubeconfig, in every later call.
//!
//! Invariant: a file is removed only if it did not exist before a call that has not succeeded.

use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_model::file_text;

use super::KubeadmJoin;
use crate::step::StepError;

/// Lists the files that were missing before the call. `kubeadm reset` deletes it.
const RECORD: &str = "/etc/kubernetes/pki/.etcdha-unwritten";

const CAS: [&str; 2] = ["ca", "front-proxy-ca"];

const LEAVES: [&str; 3] = [
    "apiserver",
    "apiserver-kubelet-client",
    "front-proxy-client",
];

const KUBECONFIGS: [&str; 5] = [
    "admin",
    "super-admin",
    "kubelet",
    "controller-manager",
    "scheduler",
];

/// Returns the files that kubeadm writes, in groups that are of use only as a whole.
fn groups(certificates_dir: &Path) -> Vec<Vec<PathBuf>> {
    let pair = |name: &str, public: &str| {
        Vec::from(["key", public].map(|ending| certificates_dir.join(format!("{name}.{ending}"))))
    };
    let certificates = CAS.into_iter().chain(LEAVES);
    let mut groups: Vec<_> = certificates.map(|name| pair(name, "crt")).collect();
    groups.push(pair("sa", "pub"));
    groups.extend(KUBECONFIGS.map(|name| vec![format!("/etc/kubernetes/{name}.conf").into()]));
    groups.extend(KubeadmJoin::MANIFESTS.map(|path| vec![path.into()]));
    groups
}

/// Returns true if a file does not exist, or if kubeadm can write it again and it is empty.
///
/// # Errors
/// The file can't be examined.
pub fn is_missing_or_unwritten(node: &Node, path: &Path) -> Result<bool, FileError> {
    let is_among = |names: &[&str]| names.iter().any(|it| path.file_stem() == Some(it.as_ref()));
    let is_replaceable = match path.extension().and_then(|ending| ending.to_str()) {
        Some("crt" | "key") => is_among(&LEAVES),
        Some("conf") => is_among(&KUBECONFIGS),
        _ => false,
    };
    Ok(stat::at(node.path(path))?.is_none_or(|found| is_replaceable && found.size == 0))
}

/// Returns true if an interrupted call of kubeadm has left this file empty. The repeated call writes
/// it.
///
/// # Errors
/// The file can't be examined.
pub fn is_left_empty(node: &Node, path: &str) -> Result<bool, FileError> {
    let is_empty = stat::at(node.path(path))?.is_some_and(|found| found.size == 0);
    Ok(is_empty && recorded(node)?.lines().any(|line| line == path))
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
    let earlier = recorded(node)?;
    let was_missing = |path: &PathBuf| earlier.lines().any(|line| Path::new(line) == path);
    let mut missing = String::new();
    for group in groups(certificates_dir) {
        let sizes = group
            .iter()
            .map(|path| Ok(stat::at(node.path(path))?.map(|found| found.size)));
        let sizes = sizes.collect::<Result<Vec<_>, FileError>>()?;
        if !group.iter().all(was_missing) && sizes.iter().any(Option::is_some) {
            continue;
        }
        // A certificate without its key is not kubeadm's work.
        let is_partial = sizes.last() == Some(&None) || sizes.contains(&Some(0));
        for (path, size) in group.iter().zip(sizes) {
            if is_partial && size.is_some() {
                files::remove(node.path(path))?;
            }
            missing += &format!("{}\n", path.display());
        }
    }
    if let Some(directory) = record.parent() {
        files::ensure_dir(directory, 0o755)?;
    }
    files::write_atomic(&record, missing.as_bytes(), 0o600)?;
    call()?;
    files::remove(&record)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_an_interrupted_call_has_left_in_part_is_removed() {
        let root = tempfile::tempdir().unwrap();
        let node = Node {
            name: "m1".parse().unwrap(),
            host: etcdha_host::Host::at(root.path()),
        };
        let (keys, admin) = (Path::new("/keys"), node.path("/etc/kubernetes/admin.conf"));
        files::ensure_dir(node.path(keys), 0o700).unwrap();
        let write = |name: &str, text: &str| {
            files::write_atomic(node.path(keys.join(name)), text.as_bytes(), 0o600).unwrap();
        };
        let listed = || files::list(node.path(keys)).unwrap().join(" ");
        write("ca.crt", "the user's CA, whose key is elsewhere");
        write("front-proxy-client.key", "the user's key");
        let killed = || Err(StepError::Missing("killed".into()));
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
        let kept = "apiserver.crt apiserver.key ca.crt front-proxy-client.key";
        assert_eq!(listed(), kept);
        assert!(!stat::exists(&admin).unwrap());

        // After a call has succeeded, all files are the cluster's.
        write("apiserver.crt", "");
        repeatable(&node, keys, || Ok(())).unwrap();
        assert_eq!(listed(), kept);

        assert!(!is_left_empty(&node, "/keys/apiserver.crt").unwrap());

        write("ca.crt", "");
        let is_missing = |name| is_missing_or_unwritten(&node, &keys.join(name)).unwrap();
        assert!(is_missing("apiserver.crt") && is_missing("ca.key"));
        assert!(!is_missing("apiserver.key") && !is_missing("ca.crt"));
    }
}
