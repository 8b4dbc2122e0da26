//! Runs static pods without creating containers: each pod's only container is a plain child
//! process.
//!
//! Used inside a container that acts as a host. It waits for a manifest, as the kubelet does, and
//! runs its exact command line with the paths unchanged. There are no mounts and no probes.
//!
//! Invariant: one process per pod; a changed manifest stops the old one before the new one starts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

use super::pod::Pod;
use super::run::log;
use super::source::Source;

const TICK: Duration = Duration::from_millis(50);

/// Delay before an exited process is restarted. Constant, unlike the real kubelet's back-off.
const RESTART: Duration = Duration::from_secs(2);

/// How long a process may take to exit.
const GRACE: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Running {
    uid: String,
    child: Option<Child>,
    start_at: Instant,
}

/// Runs the pods of a manifest directory until SIGTERM.
///
/// # Errors
/// The runtime or the signal handler can't be set up.
pub fn run_in_place(manifests: PathBuf) -> Result<()> {
    tokio::runtime::Runtime::new()
        .context("start the runtime")?
        .block_on(watch(manifests))
}

async fn watch(manifests: PathBuf) -> Result<()> {
    let mut sigterm = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    log(&format!("watching {}", manifests.display()));
    let mut source = Source::new(manifests);
    let mut pods: BTreeMap<String, Running> = BTreeMap::new();
    loop {
        for line in source.poll(Instant::now()) {
            log(&line);
        }
        let desired = source.desired();
        for (name, running) in &mut pods {
            let same = desired.get(name).is_some_and(|pod| pod.uid == running.uid);
            if !same {
                stop(name, running).await;
            }
        }
        pods.retain(|name, running| desired.get(name).is_some_and(|pod| pod.uid == running.uid));
        for (name, pod) in desired {
            let running = pods.entry(name.clone()).or_insert_with(|| Running {
                uid: pod.uid.clone(),
                child: None,
                start_at: Instant::now(),
            });
            step(name, pod, running);
        }
        tokio::select! {
            _ = sigterm.recv() => break,
            () = tokio::time::sleep(TICK) => {}
        }
    }
    for (name, running) in &mut pods {
        stop(name, running).await;
    }
    Ok(())
}

/// Does nothing until SIGTERM.
///
/// # Errors
/// The runtime or the signal handler can't be set up.
pub fn idle() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    runtime.block_on(async {
        let mut sigterm = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
        sigterm.recv().await;
        Ok(())
    })
}

/// Starts the pod's process when it is due, and notices when it has exited.
fn step(name: &str, pod: &Pod, running: &mut Running) {
    if let Some(child) = &mut running.child {
        if let Ok(Some(status)) = child.try_wait() {
            log(&format!("{name} ended: {status}"));
            running.child = None;
            running.start_at = Instant::now() + RESTART;
        }
        return;
    }
    if Instant::now() < running.start_at {
        return;
    }
    match start(pod) {
        Ok(child) => {
            log(&format!("{name} started"));
            running.child = Some(child);
        }
        Err(error) => {
            log(&format!("{name} cannot be started: {error:#}"));
            running.start_at = Instant::now() + RESTART;
        }
    }
}

fn start(pod: &Pod) -> Result<Child> {
    let [container] = pod.spec.containers.as_slice() else {
        anyhow::bail!(
            "expected one container, found {}",
            pod.spec.containers.len()
        );
    };
    let args = container.argv();
    let (program, arguments) = args.split_first().context("it has no command")?;
    let env = container.env.iter().map(|one| (&one.name, &one.value));
    Command::new(program)
        .args(arguments)
        .envs(env)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("start {program}"))
}

async fn stop(name: &str, running: &mut Running) {
    let Some(mut child) = running.child.take() else {
        return;
    };
    log(&format!("stopping {name}"));
    let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    if let Some(pid) = pid {
        // It is fine if it has exited already.
        let _ = kill_process(pid, Signal::TERM);
    }
    if tokio::time::timeout(GRACE, child.wait()).await.is_err() {
        let _ = child.kill().await;
    }
}
