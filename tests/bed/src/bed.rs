//! A test bed: a set of hosts that can reach each other and be reached from the machine.
//!
//! Invariant: two beds share nothing, whether they are in one process or in two.

use std::fmt::Write as _;
use std::fs;
use std::hash::Hash;
use std::path::{Path, PathBuf};
use std::thread;

use anyhow::{Context, Result};

use crate::host::{Host, HostConfig};
use crate::net::Names;
use crate::program::Program;
use crate::registry::{Slot, sweep};
use crate::saved_disks::SavedDisks;

/// Number of lines of each log that a failing test prints.
const LOG_TAIL: usize = 25;

/// Configuration of a bed.
#[derive(Debug, Clone)]
pub struct BedConfig {
    program: Program,
    hosts: Vec<HostConfig>,
}

impl BedConfig {
    /// Creates a configuration without hosts.
    pub fn new(program: Program) -> BedConfig {
        BedConfig {
            program,
            hosts: Vec::new(),
        }
    }

    /// Adds a host.
    #[must_use]
    pub fn host(mut self, host: HostConfig) -> BedConfig {
        self.hosts.push(host);
        self
    }

    /// Adds plain hosts with these names.
    #[must_use]
    pub fn hosts<const N: usize>(mut self, names: [&str; N]) -> BedConfig {
        self.hosts.extend(names.map(HostConfig::named));
        self
    }

    /// Adds hosts with these names that boot systemd: see [`HostConfig::systemd`].
    #[must_use]
    pub fn systemd_hosts(mut self, names: &[&str]) -> BedConfig {
        self.hosts
            .extend(names.iter().copied().map(HostConfig::systemd));
        self
    }
}

/// Hosts on a private network. They are removed when this value is dropped or the process exits.
#[derive(Debug)]
pub struct Bed {
    hosts: Vec<Host>,
    slot: Slot,
}

impl Bed {
    /// Creates and starts the hosts, after sweeping up what killed runs left behind.
    ///
    /// # Errors
    /// The process is not root, a tool is missing, or a system call fails.
    pub fn new(config: BedConfig) -> Result<Bed> {
        sweep()?;
        Bed::start(config, Slot::take()?, None)
    }

    /// Like [`Bed::new`], but the first `count` hosts boot from the disks that `set_up` has left on
    /// them in an earlier bed. `recipe` must differ whenever `set_up` would leave something else.
    ///
    /// If there are no such disks, `set_up` runs now, and those hosts then lose their power and boot
    /// again. So a test starts from the same state in both cases.
    ///
    /// # Errors
    /// As [`Bed::new`], or `set_up` fails, or one of those hosts has no systemd.
    pub fn from_saved_disks(
        config: BedConfig,
        count: usize,
        recipe: impl Hash,
        set_up: impl FnOnce(&[Host]) -> Result<()>,
    ) -> Result<Bed> {
        sweep()?;
        let slot = Slot::take_for_saved_disks()?;
        let saved = config.hosts.get(..count).context("too few hosts")?;
        let disks = SavedDisks::find(slot.number(), saved, recipe)?;
        let bed = Bed::start(config, slot, Some(&disks))?;
        if !disks.exist() {
            let hosts = &bed.hosts[..count];
            set_up(hosts).inspect_err(|_| bed.print_logs())?;
            hosts.iter().for_each(Host::kill_all);
            disks.save(hosts)?;
            start_all(hosts)?;
        }
        Ok(bed)
    }

    fn start(config: BedConfig, slot: Slot, disks: Option<&SavedDisks>) -> Result<Bed> {
        let names = Names::of(slot.number());
        // From here on, a failure drops `bed`, which removes everything created so far.
        let mut bed = Bed {
            hosts: Vec::new(),
            slot,
        };
        names.make_switch()?;
        for (index, host) in config.hosts.into_iter().enumerate() {
            let index = u8::try_from(index).context("a bed has 200 hosts at most")?;
            let (name, program) = (host.name.clone(), config.program.clone());
            let disk = disks.and_then(|disks| disks.of(&name));
            let host = Host::make(
                host,
                index,
                names,
                &bed.slot.data(),
                program,
                disk.as_deref(),
            );
            bed.hosts
                .push(host.with_context(|| format!("make host {name}"))?);
        }
        bed.write_hosts_files()?;
        start_all(&bed.hosts)?;
        Ok(bed)
    }

    /// Returns the slot number, from which the bed's names and addresses are derived.
    pub fn slot(&self) -> u8 {
        self.slot.number()
    }

    /// Returns a host by its name.
    ///
    /// # Panics
    /// There is no host with this name.
    pub fn host(&self, name: &str) -> &Host {
        self.hosts
            .iter()
            .find(|host| host.name() == name)
            .unwrap_or_else(|| panic!("the bed has no host {name}"))
    }

    /// Returns all hosts, in the order in which they were configured.
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Returns a directory on the machine for the test's own files. It is removed with the bed.
    ///
    /// # Errors
    /// It cannot be created.
    pub fn scratch(&self) -> Result<PathBuf> {
        // Host names have no dot, so this can't collide with a host's directory.
        let path = self.slot.data().join("scratch.d");
        fs::create_dir_all(&path).context("make the scratch directory")?;
        Ok(path)
    }

    /// Lists all hosts in `/etc/hosts` of every host without systemd. Real hosts often know only
    /// their own name.
    fn write_hosts_files(&self) -> Result<()> {
        let mut text = "127.0.0.1 localhost\n::1 localhost\n".to_owned();
        for host in &self.hosts {
            let _ = writeln!(text, "{} {}", host.address(), host.name());
            let _ = writeln!(text, "{} {}", host.address6(), host.name());
        }
        for host in self.hosts.iter().filter(|host| !host.has_systemd()) {
            fs::write(host.path("/etc/hosts"), &text).context("write /etc/hosts")?;
        }
        Ok(())
    }

    /// Prints the tail of every log before the logs are removed.
    fn print_logs(&self) {
        for host in &self.hosts {
            host.collect_logs();
            let Ok(entries) = fs::read_dir(host.logs()) else {
                continue;
            };
            for path in entries.flatten().map(|entry| entry.path()) {
                eprintln!("--- {} on {}", file_stem(&path), host.name());
                let text = fs::read(&path).unwrap_or_default();
                let text = String::from_utf8_lossy(&text);
                let lines: Vec<&str> = text.lines().collect();
                for line in lines.iter().skip(lines.len().saturating_sub(LOG_TAIL)) {
                    eprintln!("{line}");
                }
            }
        }
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        if thread::panicking() {
            self.print_logs();
        }
        for host in &self.hosts {
            host.tear_down();
        }
        if let Err(error) = self.slot.release() {
            eprintln!("the test bed left something behind: {error:#}");
        }
    }
}

/// Boots hosts side by side.
fn start_all(hosts: &[Host]) -> Result<()> {
    hosts.iter().try_for_each(Host::launch)?;
    hosts.iter().try_for_each(Host::wait_booted)
}

fn file_stem(path: &Path) -> String {
    path.file_stem()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}
