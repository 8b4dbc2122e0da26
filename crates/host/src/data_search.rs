//! Searches a host's disks for data directories of etcd.
//!
//! Invariant: the search follows no link and enters no network file system, so it can't hang on a
//! server that is gone.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use etcdha_formats::datadir::DATABASE;
use etcdha_model::file_text;

use crate::files::{self, FileError};
use crate::path::HostPath;
use crate::remote::Request;

/// The number of levels that are searched. `/var/lib/etcd/default` is on the fourth.
const MAX_DEPTH: usize = 4;

/// The types of the mounted file systems that are entered, even if they name no device.
const LOCAL_TYPES: [&str; 9] = [
    "bcachefs", "btrfs", "ext3", "ext4", "f2fs", "overlay", "tmpfs", "xfs", "zfs",
];

/// Returns the directories that have a database, as paths on the host whose root directory is
/// `root`. Directories that can't be read are left out.
///
/// # Errors
/// The host can't be reached.
pub fn data_directories(root: impl Into<HostPath>) -> Result<Vec<PathBuf>, FileError> {
    root.into().dispatch(Request::DataDirectories, |root| {
        let mounts = files::read_optional(root.join("proc/self/mounts").as_path())?;
        let are_local = mount_points(&file_text(&mounts.unwrap_or_default()));
        let mut pending = vec![(root.to_owned(), PathBuf::from("/"), 1)];
        let mut found = Vec::new();
        while let Some((directory, on_host, depth)) = pending.pop() {
            for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
                let on_host = on_host.join(entry.file_name());
                if are_local.get(&on_host) == Some(&false)
                    || !entry.file_type().is_ok_and(|kind| kind.is_dir())
                {
                    continue;
                }
                if entry.path().join(DATABASE).is_file() {
                    found.push(on_host.clone());
                }
                if depth < MAX_DEPTH {
                    pending.push((entry.path(), on_host, depth + 1));
                }
            }
        }
        found.sort();
        Ok(found)
    })
}

/// Returns each mount point of a mount table, and whether the last mount there is a local one.
fn mount_points(table: &str) -> BTreeMap<PathBuf, bool> {
    let mounts = table.lines().filter_map(|line| {
        let mut fields = line.split(' ');
        let source = fields.next()?;
        let is_disk = source.starts_with("/dev/") && source != "/dev/fuse";
        let path = PathBuf::from(fields.next()?.replace("\\040", " "));
        Some((path, is_disk || LOCAL_TYPES.contains(&fields.next()?)))
    });
    mounts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_found_on_local_disks_and_not_behind_links_or_on_the_network() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
            files::write_atomic(&path, text.as_bytes(), 0o644).unwrap();
        };
        for directory in ["ssd", "var/lib/etcd", "var/lib/etcd/new", "my nas/etcd"] {
            write(&format!("{directory}/{DATABASE}"), "data");
        }
        write(
            "proc/self/mounts",
            "/dev/sdb /ssd jfs rw 0 0\nnas:/ /my\\040nas nfs4 rw 0 0\n",
        );
        std::os::unix::fs::symlink("ssd", root.path().join("link")).unwrap();
        assert_eq!(
            data_directories(root.path()).unwrap(),
            ["/ssd", "/var/lib/etcd", "/var/lib/etcd/new"].map(PathBuf::from)
        );
    }
}
