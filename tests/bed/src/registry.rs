//! Allocates a numbered slot to each bed, and cleans up what killed beds left in theirs.
//!
//! Everything a bed leaves in the kernel or on disk is named after its slot. A slot is owned by
//! whoever holds the lock on its file; the kernel releases the lock when the owner dies.
//!
//! Invariant: nothing in a slot is touched without holding its lock, so a sweep only affects dead
//! beds.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};
use rustix::process::Signal;

use crate::net::Names;
use crate::{cgroups, exec, proc, wait};

/// Where the lock files are.
const LOCKS: &str = "/run/etcdha-testbed";
/// Where the hosts' files are: on a real disk, unlike /run, so that fsync has a realistic cost.
const DATA: &str = "/var/tmp/etcdha-testbed";
/// Where `ip netns` keeps namespaces.
const NAMESPACES: &str = "/run/netns";
/// How long killed processes may take to exit.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How many beds may exist at the same time; each has its own third byte in 198.18.0.0/16.
const SLOTS: u8 = 255;

/// A slot and the lock on it.
#[derive(Debug)]
pub(crate) struct Slot {
    number: u8,
    lock: File,
}

impl Slot {
    /// Takes a free slot and sweeps what its last owner left.
    pub(crate) fn take() -> Result<Slot> {
        // Slot 0 is skipped so that no bed gets the all-zero subnet.
        Slot::take_first(1..=SLOTS)
    }

    /// Takes a slot for a bed with saved disks. Those belong to one slot, so these beds count from the
    /// other end: they then keep to a few slots, however many other beds come and go.
    pub(crate) fn take_for_saved_disks() -> Result<Slot> {
        Slot::take_first((1..=SLOTS).rev())
    }

    fn take_first(numbers: impl Iterator<Item = u8>) -> Result<Slot> {
        if !rustix::process::geteuid().is_root() {
            bail!(
                "test hosts are made of namespaces and mounts, which only root may make: run this as root"
            );
        }
        for number in numbers {
            if let Some(slot) = Slot::try_take(number)? {
                slot.sweep()
                    .with_context(|| format!("sweep what a killed run left in slot {number}"))?;
                fs::create_dir_all(slot.data()).context("make the bed's directory")?;
                return Ok(slot);
            }
        }
        bail!("all {SLOTS} slots in {LOCKS} are owned by running beds")
    }

    fn try_take(number: u8) -> Result<Option<Slot>> {
        let path = lock_path(number);
        loop {
            fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(LOCKS)
                .with_context(|| format!("make {LOCKS}"))?;
            let lock = match File::options()
                .create(true)
                .truncate(false)
                .write(true)
                .open(&path)
            {
                // A bed that ends removes the directory when it is empty.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                opened => opened.with_context(|| format!("open {}", path.display()))?,
            };
            match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => {}
                Err(Errno::WOULDBLOCK) => return Ok(None),
                Err(error) => {
                    return Err(error).with_context(|| format!("lock {}", path.display()));
                }
            }
            if is_same_file(&lock, &path) {
                return Ok(Some(Slot { number, lock }));
            }
        }
    }

    /// Returns the slot's number.
    pub(crate) fn number(&self) -> u8 {
        self.number
    }

    /// Returns the directory for everything that the bed keeps on disk.
    pub(crate) fn data(&self) -> PathBuf {
        Path::new(DATA).join(self.number.to_string())
    }

    /// Removes everything that has the slot's name. Nearly all processes are gone already: each
    /// host's first process exits with the process that created its bed, and takes the others with
    /// it. Processes that were frozen at that moment, or entered a namespace in another way, are
    /// killed.
    pub(crate) fn sweep(&self) -> Result<()> {
        let names = Names::of(self.number);
        kill_processes(names)?;
        for link in links()?.iter().filter(|link| names.owns_link(link)) {
            // Deleting one end deletes the pair; the other end may have been deleted first.
            let _ = exec::capture(Command::new("ip").args(["link", "del", link]))?;
        }
        for netns in namespaces().iter().filter(|netns| names.owns_netns(netns)) {
            exec::run(Command::new("ip").args(["netns", "del", netns]))?;
        }
        cgroups::remove(|group| names.owns_cgroup(group))?;
        let data = self.data();
        for mounted in mounts_below(&data)? {
            unmount(&mounted, UnmountFlags::DETACH)
                .with_context(|| format!("unmount {}", mounted.display()))?;
        }
        match fs::remove_dir_all(&data) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(error).with_context(|| format!("remove {}", data.display()))
            }
            _ => Ok(()),
        }
    }

    /// Sweeps and releases the slot.
    pub(crate) fn release(&self) -> Result<()> {
        let swept = self.sweep();
        // Removed under the lock; `try_take` notices when the file it locked has been unlinked.
        let _ = fs::remove_file(lock_path(self.number));
        let _ = fs::remove_dir(LOCKS);
        let _ = fs::remove_dir(DATA);
        let _ = flock(&self.lock, FlockOperation::Unlock);
        swept
    }
}

/// Removes what killed beds left in every slot that no running bed owns. Returns the slot numbers.
///
/// # Errors
/// Something could not be removed.
pub fn sweep() -> Result<Vec<u8>> {
    let mut swept = Vec::new();
    let Ok(entries) = fs::read_dir(LOCKS) else {
        return Ok(swept);
    };
    let mut numbers: Vec<u8> = entries
        .flatten()
        .filter_map(|entry| {
            entry
                .file_name()
                .to_str()?
                .strip_suffix(".lock")?
                .parse()
                .ok()
        })
        .collect();
    numbers.sort_unstable();
    for number in numbers {
        if let Some(slot) = Slot::try_take(number)? {
            slot.release()
                .with_context(|| format!("sweep what a killed run left in slot {number}"))?;
            swept.push(number);
        }
    }
    Ok(swept)
}

fn lock_path(number: u8) -> PathBuf {
    Path::new(LOCKS).join(format!("{number}.lock"))
}

/// Returns whether `path` still refers to the open file.
fn is_same_file(file: &File, path: &Path) -> bool {
    match (file.metadata(), fs::metadata(path)) {
        (Ok(held), Ok(named)) => held.ino() == named.ino() && held.dev() == named.dev(),
        _ => false,
    }
}

/// Kills the processes in the slot's network namespaces and waits for them to exit.
fn kill_processes(names: Names) -> Result<()> {
    let owned: Vec<(u64, u64)> = namespaces()
        .iter()
        .filter(|netns| names.owns_netns(netns))
        .filter_map(|netns| identity(&Path::new(NAMESPACES).join(netns)))
        .collect();
    if owned.is_empty() {
        return Ok(());
    }
    wait::until("the processes of a killed run to end", TIMEOUT, || {
        let left: Vec<i32> = proc::all()
            .into_iter()
            .filter(|pid| {
                let netns = identity(&PathBuf::from(format!("/proc/{pid}/ns/net")));
                netns.is_some_and(|netns| owned.contains(&netns))
            })
            .collect();
        for pid in &left {
            proc::signal(*pid, Signal::KILL);
        }
        cgroups::thaw(|group| names.owns_cgroup(group));
        ensure!(left.is_empty(), "still running: {left:?}");
        Ok(())
    })
}

/// Returns the device and inode that identify a namespace (namespaces(7)).
fn identity(namespace: &Path) -> Option<(u64, u64)> {
    let found = fs::metadata(namespace).ok()?;
    Some((found.dev(), found.ino()))
}

fn links() -> Result<Vec<String>> {
    let entries = fs::read_dir("/sys/class/net").context("list network links")?;
    Ok(entries
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect())
}

pub(crate) fn namespaces() -> Vec<String> {
    let Ok(entries) = fs::read_dir(NAMESPACES) else {
        return Vec::new();
    };
    entries
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect()
}

/// Returns the mount points below a directory, the innermost first.
fn mounts_below(directory: &Path) -> Result<Vec<PathBuf>> {
    let table = fs::read_to_string("/proc/self/mountinfo").context("read the mount table")?;
    let mut points: Vec<PathBuf> = table
        .lines()
        // proc(5): the fifth field is the mount point.
        .filter_map(|line| line.split(' ').nth(4))
        .map(PathBuf::from)
        .filter(|point| point.starts_with(directory))
        .collect();
    points.reverse();
    Ok(points)
}
