//! Turns a test host into a virtual machine, for what the machine's own kernel lacks.
//!
//! Invariant: QEMU ends with the thread that has started it.

use std::process::{Child, Command};

use anyhow::{Result, ensure};

use super::machine::Host;
use crate::debs::Binaries;
use crate::kubernetes::Kubernetes;

const BOOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/systemd/boot-vm");

/// A running virtual machine. Dropping this value cuts its power.
#[derive(Debug)]
pub struct VirtualMachine(Child);

impl Host {
    /// Stops a host with systemd, and boots a copy of its disk in QEMU at the same address. That
    /// kernel has IPVS and cgroup v2. The processor is emulated, so the boot takes about a minute,
    /// and this does not wait for it.
    ///
    /// From then on, only ssh reaches the host. Its console is in the log `vm`.
    ///
    /// # Errors
    /// The host has no systemd, or `scripts/fetch guest` did not run.
    pub fn become_virtual_machine(&self) -> Result<VirtualMachine> {
        ensure!(self.has_systemd(), "{} has no systemd", self.name());
        self.kill_all();
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig=KILL", "nsenter"])
            .arg(format!("--net=/run/netns/{}", self.names.host(self.name())))
            .args(["unshare", "--mount", BOOT])
            .arg(&self.dir)
            .arg(Kubernetes::find().host_image()?)
            .arg(Binaries::find().guest_kernel()?)
            .arg(self.address().to_string())
            .arg(self.names.gateway().to_string());
        Ok(VirtualMachine(self.spawn_command("vm", command)?.nsenter))
    }
}

impl Drop for VirtualMachine {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
