//! One run of a container: its process, its probes, and its termination.
//!
//! Invariant: a process that was told to stop is killed when its grace period is over.

use std::cell::Cell;
use std::fs::{self, File, Permissions};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::Signal;

use super::libraries;
use super::pod::{Container, HostPath, Pod};
use super::probe::{Probe, Verdict};
use super::rootfs::{Mount, RootSpec};
use super::run::Options;
use super::traces;
use crate::proc;
use crate::program::Program;

/// Where an image holds its programs, and where they are looked for.
const IMAGE_BIN: &str = "/usr/local/bin";
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A running container.
#[derive(Debug)]
pub(crate) struct Running {
    /// `unshare`, which exits with the container's status.
    child: Child,
    pid: Cell<Option<i32>>,
    start: Instant,
    startup: Option<Probe>,
    liveness: Option<Probe>,
    readiness: Option<Probe>,
    kill_at: Option<Instant>,
}

impl Running {
    /// Starts a container.
    pub(crate) fn start(pod: &Pod, container: &Container, options: &Options) -> Result<Running> {
        let directory = options.state_dir.join(format!(
            "{}-{}-{}",
            pod.full_name().replace('/', "-"),
            pod.uid,
            container.name
        ));
        let root = directory.join("root");
        fs::create_dir_all(&root).with_context(|| format!("make {}", root.display()))?;
        let argv = container.argv();
        let name = argv.first().context("the container has no command")?;
        // runc adds the home of the user, which an image without /etc/passwd does not know.
        let env = [("PATH", PATH), ("HOSTNAME", &options.node), ("HOME", "/")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into_iter()
            .chain(container.variables())
            .collect();
        let mut mounts = mounts(pod, container, &directory)?;
        if options.without_apiserver {
            mounts.push(traces::termination_log(pod, &container.name)?);
        }
        let spec = RootSpec {
            root,
            image: image(&container.image, options)?,
            mounts,
            program: path_in_image(name, options)?,
            argv,
            env,
            directory: container.working_dir.clone().unwrap_or_else(|| "/".into()),
        };
        let spec_path = directory.join("container.json");
        let text = serde_json::to_vec(&spec).context("encode the container")?;
        fs::write(&spec_path, text).context("write the container")?;
        let child = spawn(&spec_path, pod, &container.name, options)?;
        let start = Instant::now();
        let begin = |spec| Probe::begin(spec, &container.ports, &options.node, start);
        Ok(Running {
            child,
            pid: Cell::new(None),
            start,
            startup: container.startup_probe.as_ref().map(begin).transpose()?,
            liveness: container.liveness_probe.as_ref().map(begin).transpose()?,
            readiness: container.readiness_probe.as_ref().map(begin).transpose()?,
            kill_at: None,
        })
    }

    /// The PID in the host's namespace, once the process exists.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.process().and_then(|pid| u32::try_from(pid).ok())
    }

    /// The container's first process is the only child of `unshare`.
    fn process(&self) -> Option<i32> {
        if self.pid.get().is_none() {
            let unshare = i32::try_from(self.child.id()).ok()?;
            self.pid.set(proc::children(unshare).first().copied());
        }
        self.pid.get()
    }

    /// Whether the startup probe has succeeded, if there is one.
    pub(crate) fn is_started(&self) -> bool {
        succeeded(self.startup.as_ref())
    }

    /// Whether the container may serve.
    pub(crate) fn is_ready(&self) -> bool {
        self.is_started() && succeeded(self.readiness.as_ref()) && self.kill_at.is_none()
    }

    /// Returns the exit status, if the process has exited.
    pub(crate) fn ended(&mut self) -> Result<Option<ExitStatus>> {
        self.child
            .try_wait()
            .context("query the status of the process")
    }

    /// Runs the probes that are due and reports failures to `log`. Stops the container once its
    /// startup or liveness probe has failed too often.
    pub(crate) fn probe(&mut self, now: Instant, grace: Duration, log: &mut dyn FnMut(String)) {
        if self.kill_at.is_some() {
            return;
        }
        let started = self.is_started();
        let due = if started {
            [
                (&mut self.liveness, "liveness"),
                (&mut self.readiness, "readiness"),
            ]
            .into_iter()
            .collect::<Vec<_>>()
        } else {
            vec![(&mut self.startup, "startup")]
        };
        let mut failed = None;
        for (probe, kind) in due {
            let Some(probe) = probe else { continue };
            if let Some(reason) = probe.poll(self.start, now) {
                log(format!("{kind} probe failed: {reason}"));
            }
            if probe.verdict() == Verdict::Failure && kind != "readiness" {
                failed = Some((kind, probe.grace.unwrap_or(grace)));
            }
        }
        if let Some((kind, grace)) = failed {
            log(format!(
                "stopped, because its {kind} probe failed too often"
            ));
            self.stop(now, grace);
        }
    }

    /// Sends SIGTERM once, and SIGKILL when the grace period is over.
    pub(crate) fn stop(&mut self, now: Instant, grace: Duration) {
        let Some(pid) = self.process() else {
            // The process does not exist yet; killing `unshare` takes it down too.
            self.kill_at = Some(now);
            let _ = self.child.kill();
            return;
        };
        match self.kill_at {
            None => {
                proc::signal(pid, Signal::TERM);
                self.kill_at = Some(now + grace);
            }
            Some(deadline) if now >= deadline => proc::signal(pid, Signal::KILL),
            Some(_) => {}
        }
    }

    /// Whether the process is being stopped.
    pub(crate) fn is_stopping(&self) -> bool {
        self.kill_at.is_some()
    }
}

fn succeeded(probe: Option<&Probe>) -> bool {
    probe.is_none_or(|probe| probe.verdict() == Verdict::Success)
}

/// Starts the process in its own mount and PID namespaces: the first process of a container gets
/// only the signals that it handles, so etcd exits with status 0 where it would otherwise die of
/// one. `unshare` keeps running; its child execs `testbed` and then the container's program.
fn spawn(spec: &Path, pod: &Pod, container: &str, options: &Options) -> Result<Child> {
    let path = options.log_dir.join(format!("{container}.log"));
    let log = File::options()
        .create(true)
        .append(true)
        .open(&path)
        .with_context(|| format!("open {}", path.display()))?;
    let log: OwnedFd = if options.without_apiserver {
        traces::log(pod, container, &options.node, log)?.into()
    } else {
        log.into()
    };
    let (program, arguments, environment) =
        Program::current().parts(&["container-init", &spec.to_string_lossy()])?;
    Command::new("unshare")
        .args(["--mount", "--propagation=private"])
        .args(["--pid", "--fork", "--kill-child", "--"])
        .arg(program)
        .args(arguments)
        .envs(environment)
        .stdin(Stdio::null())
        .stdout(log.try_clone().context("share the log")?)
        .stderr(log)
        .spawn()
        .context("start unshare: install util-linux")
}

fn path_in_image(program: &str, options: &Options) -> Result<String> {
    let base = program.strip_prefix(&format!("{IMAGE_BIN}/"));
    let name = base.unwrap_or(program);
    if options.programs.iter().any(|(known, _)| known == name) {
        return Ok(format!("{IMAGE_BIN}/{name}"));
    }
    anyhow::bail!("exec: {program}: no such program in the image")
}

/// Returns the files of an image: the programs and what the loader needs.
fn image(image: &str, options: &Options) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut files = Vec::new();
    for (name, path) in options
        .programs
        .iter()
        .filter(|(name, _)| !name.contains(':'))
    {
        let mut tagged = options
            .programs
            .iter()
            .filter(|(it, _)| it.starts_with(&format!("{name}:")));
        let path = tagged
            .find(|(it, _)| image.ends_with(it))
            .map_or(path, |(_, it)| it);
        files.push((path.clone(), Path::new(IMAGE_BIN).join(name)));
        for library in libraries::of(path)? {
            if !files.iter().any(|(_, target)| *target == library) {
                files.push((library.clone(), library));
            }
        }
    }
    Ok(files)
}

fn mounts(pod: &Pod, container: &Container, directory: &Path) -> Result<Vec<Mount>> {
    let mut mounts = Vec::new();
    for mount in &container.volume_mounts {
        let volume = pod
            .spec
            .volumes
            .iter()
            .find(|volume| volume.name == mount.name)
            .with_context(|| format!("there is no volume {}", mount.name))?;
        let source = match &volume.host_path {
            Some(host_path) => check(host_path)
                .with_context(|| format!("MountVolume.SetUp failed for volume {}", volume.name))?,
            None => directory.with_file_name(format!("{}-{}", pod.uid, volume.name)),
        };
        if volume.empty_dir.is_some() {
            fs::create_dir_all(&source).context("make an emptyDir")?;
            // Containers of a pod may run as different users.
            fs::set_permissions(&source, Permissions::from_mode(0o777))
                .context("open an emptyDir")?;
        }
        mounts.push(Mount {
            source,
            target: PathBuf::from(&mount.mount_path),
            read_only: mount.read_only,
        });
    }
    Ok(mounts)
}

/// Enforces a hostPath's type. Without one, a missing directory is created, as container runtimes
/// do.
fn check(host_path: &HostPath) -> Result<PathBuf> {
    let path = PathBuf::from(&host_path.path);
    let shown = path.display();
    match host_path.kind.as_deref().unwrap_or_default() {
        "" if !path.exists() => make(&path)?,
        "DirectoryOrCreate" if !path.exists() => make(&path)?,
        "FileOrCreate" if !path.exists() => {
            File::create(&path).with_context(|| format!("make {shown}"))?;
        }
        "Directory" | "DirectoryOrCreate" if !path.is_dir() => {
            anyhow::bail!("hostPath type check failed: {shown} is not a directory");
        }
        "File" | "FileOrCreate" if !path.is_file() => {
            anyhow::bail!("hostPath type check failed: {shown} is not a file");
        }
        _ => {}
    }
    Ok(path)
}

fn make(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("make {}", path.display()))
}
