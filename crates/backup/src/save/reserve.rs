//! How much space a save leaves free. A full disk stops every program that writes to it.
//!
//! A job leaves etcd room to reach its quota, defragment and write its log. A snapshot that a person
//! asks for may use that room.

use std::io;
use std::path::Path;

use etcdha_formats::datadir::DATABASE;
use etcdha_host::files::FileError;
use etcdha_host::{space, stat};
use etcdha_model::etcd::MemberView;
use etcdha_model::host::HOST_STATE;
use etcdha_model::request::SnapshotRequest;
use etcdha_model::{EtcdSpec, bytes};

use crate::HostReader;

/// The space that stays free on any file system, in bytes.
pub(super) const RESERVED_BYTES: u64 = 16 << 20;

/// etcd's `DefaultQuotaBytes`.
const DEFAULT_QUOTA: u64 = 2 << 30;

/// Room for eight more files of etcd's log. It keeps five, and prepares the next one.
const LOG_BYTES: u64 = 512 << 20;

/// The space that must stay free. By default it is only [`RESERVED_BYTES`].
#[derive(Clone, Debug, Default)]
pub struct Reserve {
    /// The file systems with the data and the log of this host's member.
    devices: Vec<u64>,
    /// The bytes that this member may need there.
    for_etcd: u64,
}

impl Reserve {
    /// Returns the reserve for a job that runs unattended, on a host that may have a member. Only a
    /// pod needs the `members` to find that out.
    pub(crate) fn for_etcd(hosts: &dyn HostReader, members: &[MemberView]) -> Self {
        let setup = hosts.local_member();
        let value = |flag: &str| setup.as_ref()?.value(flag);
        let usual = EtcdSpec::default().data_dir;
        let mut directories = Vec::new();
        if setup.is_some() {
            directories.push(value("data-dir").map_or(usual.as_path(), Path::new));
            directories.extend(value("wal-dir").map(Path::new));
        } else if hosts.has_address_of(members) {
            // A pod sees none of the member's files. Its state directory is beside the usual place.
            directories.extend([usual.as_path(), Path::new(HOST_STATE)]);
        }
        let quota = value("quota-backend-bytes").and_then(|text| text.parse().ok());
        let quota = quota.filter(|quota| *quota > 0).unwrap_or(DEFAULT_QUOTA);
        let database = directories.first().map(|it| it.join(DATABASE));
        let database = database.and_then(|path| stat::at(&path).ok()?);
        let size = database.map_or(0, |found| found.size);
        Self {
            devices: directories.into_iter().filter_map(device_of).collect(),
            for_etcd: needed_by_etcd(quota, size),
        }
    }

    /// Returns the bytes that must stay free in a directory that exists.
    pub(super) fn in_directory(&self, directory: &Path) -> u64 {
        match device_of(directory) {
            Some(device) if self.devices.contains(&device) => self.for_etcd,
            _ => RESERVED_BYTES,
        }
    }

    /// Fails unless `needed` bytes fit into a directory. `path` is the file that they are for.
    pub(crate) fn ensure_fits(
        &self,
        directory: &Path,
        path: &Path,
        needed: u64,
    ) -> Result<(), FileError> {
        let (free, reserved) = (space::free_bytes(directory)?, self.in_directory(directory));
        if needed.saturating_add(reserved) <= free {
            return Ok(());
        }
        let why = format!("{} free, {} needed", bytes(free), bytes(needed));
        Err(FileError {
            action: "write",
            path: path.to_owned(),
            source: io::Error::new(io::ErrorKind::StorageFull, why + &clause(reserved)),
        })
    }
}

/// Returns the end of a sentence about too little space, which names a reserve for etcd.
pub(super) fn clause(reserved: u64) -> String {
    if reserved == RESERVED_BYTES {
        return String::new();
    }
    let reserved = bytes(reserved);
    format!(
        ", but {reserved} must stay free for etcd, whose data is on that file system; {} removes \
         old snapshots",
        SnapshotRequest::Prune
    )
}

/// A database may grow to its quota, and a defragmentation then writes a whole copy of it.
fn needed_by_etcd(quota: u64, size: u64) -> u64 {
    let (growth, copy) = (quota.saturating_sub(size), quota.max(size));
    growth.saturating_add(copy).saturating_add(LOG_BYTES)
}

fn device_of(path: &Path) -> Option<u64> {
    Some(stat::at(path).ok()??.device)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_keeps_room_to_grow_and_to_defragment_only_on_its_own_file_system() {
        assert_eq!(needed_by_etcd(DEFAULT_QUOTA, 0), 4608 << 20);
        assert_eq!(needed_by_etcd(DEFAULT_QUOTA, 3 << 30), 3584 << 20);
        let dir = tempfile::tempdir().unwrap();
        let (dir, free) = (dir.path(), space::free_bytes(dir.path()).unwrap());
        let device = device_of(dir).unwrap();
        let on = |device| Reserve {
            devices: vec![device],
            for_etcd: free.saturating_mul(2),
        };
        on(device + 1).ensure_fits(dir, dir, 1).unwrap();
        let error = on(device).ensure_fits(dir, dir, 1).unwrap_err();
        assert!(error.source.to_string().contains("must stay free for etcd"));
    }
}
