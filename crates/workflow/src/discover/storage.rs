//! Finds the member's data and files on the host; a pod may mount them at other paths.

use std::path::{Path, PathBuf};

use etcdha_manifest::flags::Flags;
use etcdha_manifest::pod::{Container, PathInPod, StaticPod};

use super::identity::{HostHints, Undetermined};

/// Returns the host path of a file that a flag names, or the path unchanged if it is not mounted
/// from the host.
pub(super) fn host_path(pod: &StaticPod, container: &Container, path: &str) -> String {
    match pod.locate(container, path) {
        PathInPod::Host { path, .. } => path,
        _ => path.to_owned(),
    }
}

/// Returns the data directory on the host. After a manual restore, the pod mounts a different
/// directory at the usual path, so mistaking the flag's path for the host's would start etcd with
/// the old data.
///
/// # Errors
/// If the location of the data, or of a part of it, is unknown or can't be expressed in a cluster
/// file.
pub(super) fn data_dir(
    pod: &StaticPod,
    container: &Container,
    flags: &Flags<'_>,
    hints: &HostHints<'_>,
    notes: &mut Vec<String>,
) -> Result<Option<PathBuf>, Undetermined> {
    let given = hints.overrides.and_then(|given| given.data_dir.clone());
    let is_hidden = flags
        .get("data-dir")
        .is_some_and(|flag| flag.value.is_none());
    if given.is_none() && is_hidden {
        let what = if hints.is_service {
            "a script or a shell sets --data-dir, and no running etcd shows its value"
        } else {
            "--data-dir comes from a variable whose value is not in the manifest"
        };
        let fix = "add --data-dir DIR to this command, with the directory on the host";
        return Err(Undetermined::new(what, fix));
    }
    let flag = flags.value("data-dir").filter(|path| !path.is_empty());
    let directory = match flag.map(|path| pod.locate(container, path)) {
        Some(PathInPod::Host { path, .. }) => Some(PathBuf::from(path)),
        _ => None,
    };
    if let (Some(given), Some(found)) = (&given, &directory)
        && given != found
    {
        notes.push(format!(
            "etcd's data are in {} on this host, not in {}: a new manifest would start without them",
            found.display(),
            given.display()
        ));
    }
    if let Some(directory) = given.or(directory) {
        notes.extend(separate_log_note(
            pod,
            container,
            flags,
            &directory,
            hints.is_service,
        ));
        return Ok(Some(directory));
    }
    let shown = flag.unwrap_or("a directory that --data-dir does not name");
    notes.push(format!(
        "etcd's data are in {shown}, which is on no directory of the host: they are lost with the \
         container, and a new manifest would start without them; save a snapshot first"
    ));
    Ok(flag.map(PathBuf::from).filter(|path| path.is_absolute()))
}

/// Warns of a separate WAL directory. The cluster file can't name one, and a member that is started
/// without its log forgets its membership.
fn separate_log_note(
    pod: &StaticPod,
    container: &Container,
    flags: &Flags<'_>,
    data: &Path,
    is_service: bool,
) -> Option<String> {
    let flag = flags.get("wal-dir")?;
    let path = flag
        .value
        .as_deref()
        .unwrap_or("a directory that a variable names");
    let log = host_path(pod, container, path);
    if path.is_empty() || Path::new(&log) == data.join("member/wal") {
        return None;
    }
    let consequence = if is_service {
        "a new member needs the same directory"
    } else {
        "a new member gets no such directory, and a manifest that etcdha has rendered must not \
         replace this one"
    };
    Some(format!(
        "etcd keeps its log apart from its data, in {log} (--wal-dir): {consequence}"
    ))
}
