//! Keeps the disks of hosts that have been set up, so that later beds can boot from copies of them.
//!
//! The files on a disk name the hosts' addresses, and those come from the bed's slot. So each slot has
//! its own saved disks, and the lock on the slot protects them.
//!
//! Invariant: a directory that has its final name is complete.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::host::{Host, HostConfig};
use crate::kubernetes::Kubernetes;

/// This directory outlives the beds. It can be deleted whenever no test runs.
const DIRECTORY: &str = "/var/tmp/etcdha-testbed-disks";
/// Tests take a cluster's certificates for new, so older disks are set up again.
const MAX_AGE: Duration = Duration::from_hours(12);
/// The code that decides what is on a new disk. A change to it makes the saved ones obsolete.
const SOURCES: [&str; 3] = [
    include_str!("host/machine.rs"),
    include_str!("host/systemd.rs"),
    include_str!("../systemd/boot"),
];

/// The place of one set of saved disks, whether it has been filled or not.
#[derive(Debug)]
pub(crate) struct SavedDisks {
    directory: PathBuf,
}

impl SavedDisks {
    /// Returns the place for these hosts after the setup that `recipe` stands for. It also removes
    /// the slot's disks that are too old or incomplete.
    pub(crate) fn find(slot: u8, hosts: &[HostConfig], recipe: impl Hash) -> Result<SavedDisks> {
        let of_slot = Path::new(DIRECTORY).join(slot.to_string());
        // The disks hold the keys of their cluster.
        let mut builder = fs::DirBuilder::new();
        let made = builder.recursive(true).mode(0o700).create(&of_slot);
        made.with_context(|| format!("make {}", of_slot.display()))?;
        for entry in fs::read_dir(&of_slot).context("list the saved disks")? {
            let path = entry?.path();
            let age = fs::metadata(&path)?.modified()?.elapsed();
            if path.extension().is_some() || !age.is_ok_and(|age| age < MAX_AGE) {
                fs::remove_dir_all(&path).with_context(|| format!("remove {}", path.display()))?;
            }
        }
        // A saved disk is an overlay, which is only valid on the very files that were below it.
        let image = Kubernetes::find().host_image()?;
        let built_at = fs::metadata(&image)?.modified()?;
        let mut hasher = DefaultHasher::new();
        (image, built_at, SOURCES, hosts, recipe).hash(&mut hasher);
        Ok(SavedDisks {
            directory: of_slot.join(format!("{:016x}", hasher.finish())),
        })
    }

    pub(crate) fn exist(&self) -> bool {
        self.directory.exists()
    }

    /// Returns the saved disk of a host, if it has one.
    pub(crate) fn of(&self, host: &str) -> Option<PathBuf> {
        Some(self.directory.join(host)).filter(|disk| disk.exists())
    }

    /// Saves the disks of hosts that are off.
    pub(crate) fn save(&self, hosts: &[Host]) -> Result<()> {
        let unfinished = self.directory.with_extension("unfinished");
        for host in hosts {
            host.copy_disk(&unfinished.join(host.name()))?;
        }
        fs::rename(&unfinished, &self.directory).context("give the saved disks their name")
    }
}
