//! Fault injection for test hosts: power failure, freeze, pulled cable, full disk, clock skew.
//!
//! Invariant: each fault can be undone without leaving a trace.

use std::fs::{self, File};
use std::io::Write;
use std::net::Ipv4Addr;

use anyhow::{Context, Result, bail, ensure};
use rustix::io::Errno;
use rustix::process::Signal;

use super::boot::START_DEADLINE;
use super::machine::Host;
use crate::{clock, proc, wait};

/// The file that fills a disk.
const BALLAST: &str = ".testbed-ballast";

impl Host {
    /// Kills every process of the host with SIGKILL and returns when none is left. Peers see closed
    /// connections, unlike after [`Host::power_off`].
    pub fn kill_all(&self) {
        let mut state = self.state();
        if let Some(boot) = state.boot.take() {
            boot.kill(&self.names.cgroup(self.name()));
        }
        if let Some(agent) = &mut state.agent {
            agent.reap();
            if agent.is_real() {
                self.remove_cgroup();
            }
        }
        if self.has_systemd() {
            self.remove_cgroup();
        }
    }

    /// Cuts the power: peers see silence. Unsynced writes survive in the machine's page cache.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn power_off(&self) -> Result<()> {
        self.cut()?;
        self.kill_all();
        Ok(())
    }

    /// Boots the host from its disk after [`Host::power_off`].
    ///
    /// # Errors
    /// It does not start.
    pub fn power_on(&self) -> Result<()> {
        self.heal()?;
        self.start()
    }

    /// Stops every process of the host with SIGSTOP; its kernel still answers.
    ///
    /// # Errors
    /// The host is down, or processes appear faster than they can be stopped.
    pub fn freeze(&self) -> Result<()> {
        let init = self.init()?;
        wait::until_true("every process to be stopped", START_DEADLINE, || {
            let running: Vec<i32> = others(init)
                .into_iter()
                .filter(|pid| !proc::is_stopped_or_dead(*pid))
                .collect();
            for pid in &running {
                proc::signal(*pid, Signal::STOP);
            }
            running.is_empty()
        })
    }

    /// Resumes a frozen host.
    ///
    /// # Errors
    /// The host is down.
    pub fn thaw(&self) -> Result<()> {
        let frozen = others(self.init()?);
        for pid in &frozen {
            proc::signal(*pid, Signal::CONT);
        }
        proc::wake_parents(&frozen);
        Ok(())
    }

    /// Gives the host a second address in its network, and returns it.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn add_address(&self) -> Result<Ipv4Addr> {
        let address = Ipv4Addr::from_bits(self.address().to_bits() + 100);
        let added = self.run(&["ip", "addr", "add", &format!("{address}/24"), "dev", "eth0"])?;
        ensure!(added.status.success(), "{}", added.stderr);
        Ok(address)
    }

    /// Pulls the host's network cable.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn cut(&self) -> Result<()> {
        self.names.set_port(self.index, false)
    }

    /// Plugs the host's network cable in again.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn heal(&self) -> Result<()> {
        self.names.set_port(self.index, true)
    }

    /// Drops every packet between this host and another of the same bed, in both directions.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn partition(&self, other: &Host) -> Result<()> {
        self.names.blackhole(self.name(), other.index)?;
        self.names.blackhole(other.name(), self.index)
    }

    /// Undoes [`Host::partition`].
    ///
    /// # Errors
    /// There was no partition, or `ip` fails.
    pub fn heal_partition(&self, other: &Host) -> Result<()> {
        self.names.remove_blackhole(self.name(), other.index)?;
        self.names.remove_blackhole(other.name(), self.index)
    }

    /// Fills the disk under /var/lib/etcd until not one more byte fits.
    ///
    /// # Errors
    /// The host has no disk of its own ([`disk`](super::HostConfig::disk)).
    pub fn fill_disk(&self) -> Result<()> {
        if self.config.disk.is_none() {
            bail!(
                "{} shares the machine's disk: give it one with HostConfig::disk",
                self.name()
            );
        }
        let path = self.path("/var/lib/etcd").join(BALLAST);
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(&path)
            .with_context(|| format!("open {}", path.display()))?;
        let block = vec![0u8; 64 * 1024];
        loop {
            match file.write(&block) {
                Ok(_) => {}
                Err(error) if error.raw_os_error() == Some(Errno::NOSPC.raw_os_error()) => {
                    return Ok(());
                }
                Err(error) => return Err(error).context("fill the disk"),
            }
        }
    }

    /// Frees what [`Host::fill_disk`] filled.
    ///
    /// # Errors
    /// The ballast cannot be removed, or was never there.
    pub fn free_disk(&self) -> Result<()> {
        let path = self.path("/var/lib/etcd").join(BALLAST);
        fs::remove_file(&path).with_context(|| format!("remove {}", path.display()))
    }

    /// Sets the wall clock of all the host's processes this many seconds ahead (or back, if
    /// negative), now and after each start; 0 removes the skew. A new process sees the true time
    /// for its first milliseconds. Monotonic clocks are not affected.
    ///
    /// # Errors
    /// The host is down, the machine is not x86_64, or its kernel forbids it.
    pub fn skew_clock(&self, seconds: i32) -> Result<()> {
        self.init()?;
        clock::request_skew(&self.dir, seconds)?;
        wait::until("the clock skew to be applied", START_DEADLINE, || {
            let found = clock::applied_skew(&self.dir)?;
            ensure!(found == seconds, "the skew is {found} s");
            Ok(())
        })
    }
}

/// Returns the processes of a host except its first one, which must never be stopped: it is the one
/// that notices when the process that created the bed exits.
fn others(init: i32) -> Vec<i32> {
    let mut pids = proc::host_processes(init);
    pids.retain(|pid| *pid != init);
    pids
}
