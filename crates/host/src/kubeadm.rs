//! Runs a host's kubeadm and kubectl.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use etcdha_model::KubernetesVersion;
use serde::{Deserialize, Serialize};

use crate::files::{self, FileError};
use crate::host::Host;
use crate::process::CapturedOutput;
use crate::remote::Request;
use crate::stat;

/// Programs start with an empty environment, and kubeadm looks for `systemctl` and others in
/// `PATH`. Flatcar has Kubernetes in `/opt/bin`.
const PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin";

/// Enough for the names of many thousand images.
const MAX_OUTPUT_BYTES: usize = 16 << 20;

const VERSION_TIMEOUT: Duration = Duration::from_secs(30);

const RENDER_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs one of them, with its arguments: see [`Host::stream`].
///
/// # Errors
/// As there.
pub fn stream(
    host: &Host,
    command: &[&str],
    timeout: Duration,
    on_line: &mut dyn FnMut(&str) -> bool,
) -> Result<Option<i32>, FileError> {
    host.stream("env", &[&[PATH], command].concat(), timeout, on_line)
}

/// Runs a command that must succeed, and returns all of its output.
///
/// # Errors
/// It fails or times out, or the host can't be reached.
pub fn output(host: &Host, command: &[&str], timeout: Duration) -> Result<String, FileError> {
    let mut text = String::new();
    let code = stream(host, command, timeout, &mut |line| {
        text.push_str(line);
        text.len() < MAX_OUTPUT_BYTES
    })?;
    let (program, args) = command.split_first().unwrap_or((&"", &[]));
    CapturedOutput { code, text }.checked(program, args, timeout)
}

/// As [`output`], for a command with a short output that changes nothing: see [`Host::query`].
///
/// # Errors
/// As there.
pub fn query(host: &Host, command: &[&str], timeout: Duration) -> Result<String, FileError> {
    let (program, args) = command.split_first().unwrap_or((&"", &[]));
    let output = host.query("env", &[&[PATH], command].concat(), timeout)?;
    output.checked(program, args, timeout)
}

/// Lists the paths at which a program is looked for, in order.
pub fn search_path(program: &str) -> impl Iterator<Item = PathBuf> {
    let directories = PATH.trim_start_matches("PATH=").split(':');
    directories.map(move |directory| Path::new(directory).join(program))
}

/// Returns the path of the program that [`stream`] would run.
///
/// # Errors
/// The host can't be reached.
pub fn find(host: &Host, program: &str) -> Result<Option<PathBuf>, FileError> {
    for path in search_path(program) {
        if stat::is_file(host.path(&path))? {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// True if the host has kubectl.
///
/// # Errors
/// The host can't be reached.
pub fn has_kubectl(host: &Host) -> Result<bool, FileError> {
    let command = [PATH, "kubectl", "version", "--client"];
    Ok(host.query("env", &command, VERSION_TIMEOUT)?.code == Some(0))
}

/// The releases of kubeadm and of the kubelet; `None` for one that is missing or names none.
///
/// # Errors
/// The host can't be reached.
pub fn versions(host: &Host) -> Result<[Option<KubernetesVersion>; 2], FileError> {
    Ok([release_of(host, "kubeadm")?, release_of(host, "kubelet")?])
}

/// The release of kubeadm, the kubelet or kubectl, which is given by a name or a path that contains
/// its name; `None` if it is missing or names none.
///
/// # Errors
/// The host can't be reached.
pub fn release_of(host: &Host, program: &str) -> Result<Option<KubernetesVersion>, FileError> {
    let name = program.rsplit('/').next().unwrap_or(program);
    let args: &[&str] = if name.contains("kubeadm") {
        &["version", "--output=short"]
    } else if name.contains("kubectl") {
        &["version", "--client"]
    } else {
        &["--version"]
    };
    let output = host.query("env", &[&[PATH, program], args].concat(), VERSION_TIMEOUT)?;
    let mut words = output.text.split_whitespace();
    let found = words.find_map(|word| word.parse().ok());
    Ok(found.filter(|_| output.code == Some(0)))
}

/// Returns true if this command of dpkg or rpm says that the file at `path` is in the package `name`,
/// and false if it is in another one. Returns `None` if no package has it.
///
/// # Errors
/// The host can't be reached.
pub fn is_in_package(
    host: &Host,
    command: &[&str],
    path: &str,
    name: &str,
) -> Result<Option<bool>, FileError> {
    let output = host.query(
        "env",
        &[&[PATH], command, &[path]].concat(),
        VERSION_TIMEOUT,
    )?;
    let mut owners = output.text.lines().map(|line| line.split(':').next());
    Ok((output.code == Some(0)).then(|| owners.any(|owner| owner == Some(name))))
}

/// Has the program `kubeadm` write the control plane's manifests for this configuration, and returns the files at
/// `manifests`. kubeadm runs with an empty directory in memory as its root, so it can't change the
/// host, and sees none of the host's certificates.
///
/// # Errors
/// kubeadm fails, or the host can't be reached.
pub fn render_control_plane(
    host: &Host,
    kubeadm: &str,
    config: &str,
    manifests: &[String],
) -> Result<Vec<Vec<u8>>, FileError> {
    let rendering = Rendering {
        kubeadm: kubeadm.to_owned(),
        config: config.to_owned(),
        manifests: manifests.to_vec(),
    };
    host.dispatch(Request::RenderControlPlane(rendering), |_| {
        with_config(host, config, |root| {
            let phase = [kubeadm, "init", "phase", "control-plane", "all"];
            let options = ["--rootfs", root, "--config", "/kubeadm.json"];
            output(host, &[&phase[..], &options].concat(), RENDER_TIMEOUT)?;
            let read = |manifest| files::read(host.path(format!("{root}{manifest}")));
            manifests.iter().map(read).collect()
        })
    })
}

/// The arguments of [`render_control_plane`], for a host's agent.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Rendering {
    pub(crate) kubeadm: String,
    pub(crate) config: String,
    pub(crate) manifests: Vec<String>,
}

/// Returns the images that the host's kubeadm would use with this configuration.
///
/// # Errors
/// kubeadm fails, or the host can't be reached.
pub fn images(host: &Host, config: &str) -> Result<Vec<String>, FileError> {
    host.dispatch(Request::KubeadmImages(config.to_owned()), |_| {
        with_config(host, config, |root| {
            let config = format!("--config={root}/kubeadm.json");
            let command = ["kubeadm", "config", "images", "list", &config];
            let text = output(host, &command, RENDER_TIMEOUT)?;
            // Its warnings are sentences.
            let names = text.lines().filter(|line| !line.contains(' '));
            Ok(names.map(str::to_owned).collect())
        })
    })
}

/// Calls `work` with a directory in memory that has only the file `kubeadm.json`.
fn with_config<T>(
    host: &Host,
    config: &str,
    work: impl FnOnce(&str) -> Result<T, FileError>,
) -> Result<T, FileError> {
    // Several operators may plan at once, and one run may render for several hosts.
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let call = CALLS.fetch_add(1, Ordering::Relaxed);
    let root = format!("/run/etcdha-render-{}-{call}", std::process::id());
    files::ensure_dir(host.path(&root), 0o700)?;
    let path = host.path(&root).join("kubeadm.json");
    let done = files::write_atomic(path, config.as_bytes(), 0o600).and_then(|()| work(&root));
    files::remove_tree(host.path(&root))?;
    done
}
