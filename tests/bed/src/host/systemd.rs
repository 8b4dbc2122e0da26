//! Test hosts that boot systemd from a disk image, as a user's hosts do.
//!
//! The disk is an overlay on the image that `scripts/kubernetes` builds. It stays mounted at
//! [`Host::root`] while the host is off, so a test can damage it. `tests/bed/systemd/boot` does the
//! kernel's and the initrd's part.
//!
//! Invariant: a boot starts from the disk alone. Routes, firewall rules and /run are new.

use std::ffi::CString;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::mount::{MountFlags, mount, mount_bind};

use super::machine::Host;
use crate::exec::{self, Output};
use crate::kubernetes::Kubernetes;
use crate::{proc, wait};

const BOOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/systemd/boot");
/// A boot takes a second or two, and the orderly shutdown of a master a minute.
const DEADLINE: Duration = Duration::from_secs(240);
/// The directories with all that a host has written.
const WRITABLE: [&str; 2] = ["upper", "var"];
/// The search path of root's commands.
pub(super) const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Mounts a new disk at `dir/root`, or a copy of one that [`Host::copy_disk`] has saved.
pub(super) fn mount_disk(dir: &Path, saved: Option<&Path>) -> Result<()> {
    let image = Kubernetes::find().host_image()?;
    let [root, upper, work, var] = ["root", "upper", "work", "var"].map(|name| dir.join(name));
    match saved {
        Some(saved) => copy_into(dir, &WRITABLE.map(|part| saved.join(part)))?,
        None => copy_into(dir, &[image.join("var")])?,
    }
    for path in [&root, &upper, &work] {
        fs::create_dir_all(path).with_context(|| format!("create {}", path.display()))?;
    }
    let options = CString::new(format!(
        "lowerdir={},upperdir={},workdir={}",
        image.join("root").display(),
        upper.display(),
        work.display()
    ))?;
    mount("overlay", &root, "overlay", MountFlags::empty(), &*options)
        .with_context(|| format!("mount an overlay on {}", root.display()))?;
    mount_bind(&var, root.join("var")).context("mount the host's /var")
}

/// Copies directories with their owners, and with the marks by which an overlay hides files.
fn copy_into(target: &Path, directories: &[PathBuf]) -> Result<()> {
    fs::create_dir_all(target).with_context(|| format!("create {}", target.display()))?;
    let mut copy = Command::new("cp");
    // Most of etcd's log and of the journal is space that they have only reserved.
    copy.args(["--archive", "--sparse=always"]);
    exec::run(copy.args(directories).arg(target)).map(drop)
}

impl Host {
    /// Returns whether the host boots systemd: see
    /// [`HostConfig::systemd`](super::HostConfig::systemd).
    pub fn has_systemd(&self) -> bool {
        self.config.has_systemd
    }

    /// Copies all that the host has written to its disk into a directory.
    pub(crate) fn copy_disk(&self, target: &Path) -> Result<()> {
        ensure!(self.has_systemd(), "{} has no disk", self.name());
        ensure!(!self.is_up(), "{} is writing to its disk", self.name());
        copy_into(target, &WRITABLE.map(|part| self.dir.join(part)))
    }

    /// Writes what an installer would: the host's identity, and its pod network.
    pub(super) fn personalize(&self) -> Result<()> {
        let name = self.name();
        let id = fs::read_to_string("/proc/sys/kernel/random/uuid").context("draw a UUID")?;
        self.write("/etc/machine-id", &id.replace('-', ""))?;
        let hosts = format!("127.0.0.1 localhost\n127.0.1.1 {name}\n::1 localhost\n");
        self.write("/etc/hosts", &hosts)?;
        // In place of a network plugin. Pods reach their own host, and no other.
        let network = serde_json::json!({
            "cniVersion": "0.4.0", "name": "pods",
            "plugins": [{
                "type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "ipMasq": true,
                "ipam": {
                    "type": "host-local", "dataDir": "/run/cni-pods",
                    "subnet": format!("10.244.{}.0/24", self.index),
                },
            }],
        });
        self.write("/etc/cni/net.d/10-pods.conflist", &network.to_string())?;
        let mut keygen = Command::new("ssh-keygen");
        keygen.args(["-q", "-t", "ed25519", "-N", "", "-C", name, "-f"]);
        exec::run(keygen.arg(self.path("/etc/ssh/ssh_host_ed25519_key")))?;
        if !self.config.has_kubelet {
            for unit in ["kubelet.service", "containerd.service"] {
                symlink("/dev/null", self.path("/etc/systemd/system").join(unit))
                    .with_context(|| format!("mask {unit}"))?;
            }
        }
        Ok(())
    }

    /// Gives the host a new network stack, and returns the command that boots it.
    pub(super) fn prepare_boot(&self) -> Result<Command> {
        let _ = fs::remove_file(self.dir.join("pid"));
        self.names.remake_host(self.name(), self.index)?;
        self.names.add_gateway(self.name())?;
        let mut command = Command::new("unshare");
        command
            .args(["--pid", "--fork", "--kill-child", BOOT, "watch"])
            .arg(&self.dir)
            .arg(Kubernetes::find().host_image()?)
            .arg(self.names.host(self.name()))
            .arg(self.names.cgroup(self.name()));
        Ok(command)
    }

    /// Returns systemd's process id on the machine, once the host's root is in place.
    pub(super) fn systemd_pid(&self) -> Option<i32> {
        let text = fs::read_to_string(self.dir.join("pid")).ok()?;
        text.strip_suffix('\n')?.parse().ok()
    }

    /// Waits until systemd has started all its services.
    pub(crate) fn wait_booted(&self) -> Result<()> {
        if !self.has_systemd() {
            return Ok(());
        }
        wait::until(&format!("{} to boot", self.name()), DEADLINE, || {
            self.check(&["systemctl", "is-active", "multi-user.target"])
        })
        .with_context(|| self.log("host"))?;
        Ok(())
    }

    /// Shuts the host down cleanly and boots it again. Takes a minute on a master.
    ///
    /// # Errors
    /// The host is down or has no systemd, or it does not come back.
    pub fn reboot(&self) -> Result<()> {
        ensure!(self.has_systemd(), "{} has no systemd", self.name());
        let init = self.init()?;
        // The shutdown may kill systemctl before it reports success.
        self.run(&["systemctl", "reboot"])?;
        wait::until_true(&format!("{} to shut down", self.name()), DEADLINE, || {
            proc::is_stopped_or_dead(init)
        })?;
        self.kill_all();
        self.start()
    }

    /// Runs a program on the host as root. It must succeed.
    ///
    /// # Errors
    /// The host is down, or the program fails; the error has its output.
    pub fn check(&self, argv: &[&str]) -> Result<Output> {
        let (program, arguments) = argv.split_first().context("an empty command line")?;
        exec::run(self.command(program)?.args(arguments))
            .with_context(|| format!("on {}", self.name()))
    }

    /// Writes a file of the host as root, and creates its directory.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn write(&self, file: &str, text: &str) -> Result<()> {
        let path = self.path(file);
        let directory = path.parent().map_or(Ok(()), fs::create_dir_all);
        directory
            .and_then(|()| fs::write(&path, text))
            .with_context(|| format!("write {}", path.display()))
    }

    /// Makes a program of the machine available on the host, and returns its path there. A host
    /// with systemd gets a copy in /usr/local/bin; the others see the machine's files.
    ///
    /// # Errors
    /// It can't be copied.
    pub fn install(&self, program: &Path) -> Result<PathBuf> {
        if !self.has_systemd() {
            return Ok(program.to_owned());
        }
        let name = program.file_name().context("a program has a name")?;
        let target = Path::new("/usr/local/bin").join(name);
        if !self.path(&target).exists() {
            // Not fs::copy: a process that another thread forks meanwhile would keep the file open
            // for writing, and the kernel would refuse to run it.
            exec::run(Command::new("install").arg(program).arg(self.path(&target)))?;
        }
        Ok(target)
    }

    /// Copies the journal and the containers' logs to [`Host::logs`], for a test that has failed.
    pub(crate) fn collect_logs(&self) {
        if !self.has_systemd() {
            return;
        }
        if let (Ok(mut journal), Ok(log)) = (
            self.command("journalctl"),
            File::create(self.logs().join("journal.log")),
        ) {
            let _ = journal.arg("--lines=200").stdout(log).status();
        }
        for name in ["etcd", "kube-apiserver", "kube-controller-manager"] {
            let text = self.container_log(name, name);
            if !text.is_empty() {
                let _ = fs::write(self.logs().join(format!("{name}.log")), text);
            }
        }
    }
}
