//! A cache of unpacked images, from which a new host's containerd is seeded instantly.
//!
//! Unpacking takes seconds of CPU time, and tests create dozens of hosts. So a separate containerd
//! imports the images once into a persistent directory. Each host gets copies of its two databases
//! and symlinks to the rest, which is never modified.
//!
//! Invariant: a directory that has its final name is complete.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, Signal, kill_process};

use super::containerd::NAMESPACE;
use super::programs::Kubernetes;
use crate::debs::Binaries;
use crate::{exec, wait};

/// The cache directory: next to the hosts' files but not among them, as those are removed with
/// their bed.
const CACHE: &str = "/var/tmp/etcdha-testbed-images";
/// The files that containerd writes to.
const DATABASES: [&str; 2] = [
    "io.containerd.metadata.v1.bolt/meta.db",
    "io.containerd.snapshotter.v1.overlayfs/metadata.db",
];
/// Directories whose entries it only reads: the unpacked files, and the archives they came in.
const SHARED: [&str; 2] = [
    "io.containerd.snapshotter.v1.overlayfs/snapshots",
    "io.containerd.content.v1.content/blobs/sha256",
];
/// Timeout of one containerd step, on a machine busy with compilers.
const DEADLINE: Duration = Duration::from_secs(120);

/// Puts all images into the directory of a containerd that has not run yet.
///
/// # Errors
/// `scripts/kubernetes` did not run, or containerd refuses an image.
pub(crate) fn seed_images(root: &Path) -> Result<()> {
    if root.join(DATABASES[0]).exists() {
        return Ok(());
    }
    let cache = ensure_cache().context("unpack the images once for all hosts")?;
    for name in DATABASES {
        let to = root.join(name);
        let directory = to.parent().unwrap_or(root);
        fs::create_dir_all(directory).with_context(|| format!("make {}", directory.display()))?;
        fs::copy(cache.join(name), &to).with_context(|| format!("copy {name}"))?;
    }
    for name in SHARED {
        let (from, to) = (cache.join(name), root.join(name));
        fs::create_dir_all(&to).with_context(|| format!("make {}", to.display()))?;
        for entry in fs::read_dir(&from).with_context(|| format!("list {}", from.display()))? {
            let entry = entry?;
            symlink(entry.path(), to.join(entry.file_name())).context("link to an image")?;
        }
    }
    Ok(())
}

/// Returns the cache of the images that `scripts/kubernetes` built last. Older caches are removed.
fn ensure_cache() -> Result<PathBuf> {
    let images = Kubernetes::find().images()?;
    let name = images.file_name().context("the images have no directory")?;
    let directory = Path::new(CACHE).join(name);
    fs::create_dir_all(CACHE).with_context(|| format!("make {CACHE}"))?;
    // One process fills the cache, and all others wait.
    let lock = File::create(Path::new(CACHE).join(".lock")).context("make a lock file")?;
    flock(&lock, FlockOperation::LockExclusive).context("wait for the images")?;
    if !directory.exists() {
        for old in fs::read_dir(CACHE)?
            .flatten()
            .filter(|it| it.path().is_dir())
        {
            fs::remove_dir_all(old.path()).context("remove older images")?;
        }
        let new = Path::new(CACHE).join("new");
        import_all(&images, &new)?;
        fs::rename(&new, &directory).context("name the images")?;
    }
    Ok(directory)
}

fn import_all(images: &Path, root: &Path) -> Result<()> {
    let binaries = Binaries::find();
    let (containerd, ctr) = (
        binaries.containerd("containerd")?,
        binaries.containerd("ctr")?,
    );
    let scratch = tempfile::tempdir().context("make a directory for containerd")?;
    let socket = scratch.path().join("socket");
    let config = scratch.path().join("config.toml");
    let text = format!(
        "version = 2\nroot = {root:?}\nstate = {:?}\ndisabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n\
         [grpc]\naddress = {socket:?}\n[plugins.\"io.containerd.internal.v1.opt\"]\npath = {:?}\n",
        scratch.path().join("state"),
        scratch.path().join("opt"),
    );
    fs::write(&config, text).context("write containerd's configuration")?;
    let log = File::create(scratch.path().join("log")).context("make a log")?;
    // Keep the mounts that it makes while unpacking private.
    let mut command = Command::new("unshare");
    command.args(["--mount", "--propagation", "private", "--"]);
    command.arg(containerd).arg("--config").arg(&config);
    let streams = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log);
    let started = streams
        .spawn()
        .map_err(|error| exec::explain_start(&command, error));
    let mut daemon = Importer(started?);
    let ctr =
        |args: &[&str]| exec::run(Command::new(&ctr).arg("--address").arg(&socket).args(args));
    let read_log = || fs::read_to_string(scratch.path().join("log")).unwrap_or_default();
    wait::until("containerd to answer", DEADLINE, || {
        ctr(&["--connect-timeout=2s", "version"])
    })
    .with_context(read_log)?;
    for image in fs::read_dir(images)?.flatten().map(|entry| entry.path()) {
        if image.extension().is_some_and(|it| it == "tar") {
            let path = image.to_string_lossy();
            ctr(&["--namespace", NAMESPACE, "images", "import", &path]).with_context(read_log)?;
        }
    }
    daemon.end()
}

/// A containerd that is killed on drop if it still runs.
struct Importer(Child);

impl Importer {
    /// Stops it cleanly, so that its databases are consistent.
    fn end(&mut self) -> Result<()> {
        kill_process(Pid::from_child(&self.0), Signal::TERM).context("end containerd")?;
        wait::until("containerd to end", DEADLINE, || {
            ensure!(self.0.try_wait()?.is_some(), "it still runs");
            Ok(())
        })
    }
}

impl Drop for Importer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
