//! Stops, starts and replaces static pods, for all steps.
//!
//! Changing the manifest is not enough:
//!
//! - A kubelet that has reached no apiserver since it started deletes no pod ("skipping delete
//!   because sources aren't ready yet"). The old process keeps running, and a new pod of the same
//!   name never starts. So etcdha ends the process itself and, if the new pod does not appear,
//!   restarts the kubelet. A restart alone would leave the old process on its ports. Such a kubelet
//!   may also start the old container once more, if it was in the middle of syncing that pod.
//! - A terminating apiserver closes its port at once, but serves open watches until the kubelet
//!   kills it after 30 s.
//! - A terminating etcd waits for its watches too: see `stop_etcd.rs`.
//! - A pod that has to wait for its predecessor is retried only after 10 to 15 s.
//! - The kubelet updates a static pod's mirror pod before it starts the pod. An apiserver whose
//!   only etcd is that pod lets those requests hang for two minutes; a stopped one refuses them.
//!
//! Nothing here decides whether a pod works: the wait that follows does, and [`explain()`] tells it
//! why not. So a signal or a restart that fails is a warning.
//!
//! Invariant: a process is signalled only if its mounts show that it is the container of that
//! static pod, and only while the kubelet runs.

mod ending;
mod explain;
mod pod;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::{Duration, SystemTime};

use ending::end;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::{Node, Process};
use etcdha_host::{Hosts, probe, processes, stat, systemd};
use etcdha_manifest::another_attempt;
use etcdha_model::EtcdVersion;
pub(super) use explain::{
    FirstExit, exit_of_etcd, explain, explain_running, has_exited, rejected_peer, running_etcd,
};
pub use explain::{etcd_failure, logged_by_pod};
pub(super) use pod::{APISERVER, ETCD};
use pod::{Pod, manifest_at};
use tokio::time::{Instant, sleep};

use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

const INTERVAL: Duration = Duration::from_millis(150);

/// Time for a working kubelet to clean up after a pod whose process has ended.
const CLEANUP: Duration = Duration::from_secs(5);

/// Time for the kubelet to free a pod's name after it has removed the pod's directory. It does that only
/// when it next lists the containers, which is once a second, and nothing on the host shows it.
///
/// A successor that comes too early waits for 10 to 15 s. If that is etcd, the apiserver of
/// [`while_stopped`] is back before it and blocks the kubelet, so that the Node can turn NotReady.
const NAME_RELEASE: Duration = Duration::from_millis(1500);

/// Time for a working kubelet to start a pod that had to wait for its predecessor.
const RETRY: Duration = Duration::from_secs(20);

/// Runs `edit`, which may write or remove the file at `path`. If that is a manifest, its old pod is
/// ended and its new one started.
pub(super) async fn change<T>(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    progress: &dyn Fn(Progress),
    edit: impl FnOnce() -> Result<T, StepError>,
) -> Result<T, StepError> {
    let before = manifest_at(node, path)?;
    let old = before.as_ref().map(|text| Pod::of(node, path, text));
    let old = old.transpose()?.flatten();
    let running = old.as_ref().map_or(Ok(Vec::new()), Pod::processes)?;
    // Without a manifest, an earlier step may just have stopped the pod.
    let may_start_again = old.as_ref().map_or(Ok(true), Pod::lingers)?;
    let done = edit()?;
    let is_changed = manifest_at(node, path)? != before;
    if let Some(old) = old.filter(|_| is_changed) {
        end(hosts, &old, &running, progress).await?;
    }
    if is_changed && may_start_again {
        start_after_stop(hosts, node, path, progress).await?;
    } else {
        start(hosts, node, path, progress).await?;
    }
    Ok(done)
}

/// Removes the manifest with this text, if it is still there, and ends the pod's process.
pub(super) async fn stop(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    text: &[u8],
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    stop_member(hosts, node, path, text, None, progress).await
}

/// As [`stop`], for an etcd that may have been seen to run a `release`.
pub(super) async fn stop_member(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    text: &[u8],
    release: Option<&EtcdVersion>,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    files::remove(node.path(path))?;
    if let Some(pod) = Pod::of(node, path, text)? {
        let pod = pod.running(release);
        end(hosts, &pod, &pod.processes()?, progress).await?;
    }
    Ok(())
}

/// Makes the kubelet start the manifest that is at `path`. Does nothing for other files.
///
/// Any new log is taken for that of the new pod. So the old pod must be gone, or have other
/// arguments; otherwise use [`start_after_stop`].
pub(super) async fn start(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    start_until(hosts, node, path, progress, |pod| {
        Ok(pod.has_appeared()?.into())
    })
    .await
}

/// As [`start`], after a manifest of the same pod was removed or replaced. The kubelet may have been
/// about to start that pod, so a process or a log does not show that it has read the new manifest.
pub(super) async fn start_after_stop(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    start_until(hosts, node, path, progress, appearance_after_stop).await
}

/// Whether the kubelet has acted on a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Appearance {
    Yes,
    /// A container has just started. If it is the old pod's, the kubelet ends it within seconds.
    Undecided,
    No,
}

impl From<bool> for Appearance {
    fn from(has_appeared: bool) -> Self {
        if has_appeared { Self::Yes } else { Self::No }
    }
}

type Observer = fn(&Pod<'_>) -> Result<Appearance, FileError>;

fn appearance_after_stop(pod: &Pod<'_>) -> Result<Appearance, FileError> {
    if pod.has_new_instance()? || explain::has_crashed(pod) {
        return Ok(Appearance::Yes);
    }
    if !pod.shows_processes()? {
        return Ok(pod.has_appeared()?.into());
    }
    // The kubelet uses the old directory again for a manifest that it has had before.
    let processes = pod.processes()?;
    let has_lasted = |process: &Process| {
        process
            .age_seconds
            .is_some_and(|age| age >= CLEANUP.as_secs())
    };
    Ok(match &processes[..] {
        [] => Appearance::No,
        processes if processes.iter().any(has_lasted) => Appearance::Yes,
        _ => Appearance::Undecided,
    })
}

async fn start_until(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    progress: &dyn Fn(Progress),
    appearance: Observer,
) -> Result<(), StepError> {
    let Some(pod) = Pod::read(node, path)? else {
        return Ok(());
    };
    end(hosts, &pod, &pod.outdated()?, progress).await?;
    // Only an earlier pod of the same name can be in the way. If its process can't be ended, a
    // restart of the kubelet does not help.
    if pod.instances()?.is_empty()
        || kubelet_is_down(node)?
        || (!processes::can_stop(&node.host) && !pod.outdated()?.is_empty())
    {
        return Ok(());
    }
    progress(Progress::note("waiting for the kubelet to start the pod"));
    if is_stuck(&pod, appearance).await? {
        end(hosts, &pod, &pod.outdated()?, progress).await?;
        restart_kubelet(&pod)?;
        // The restarted kubelet would keep a container that started just before.
        end(hosts, &pod, &pod.outdated()?, progress).await?;
    }
    Ok(())
}

/// Waits until the kubelet acts on the manifest, or shows that it won't without a restart.
async fn is_stuck(pod: &Pod<'_>, appearance: Observer) -> Result<bool, FileError> {
    // A kubelet hangs while its apiserver does. For other pods, a slow cleanup only shows a busy host.
    let may_block_kubelet = [ETCD, APISERVER].contains(&pod.program.as_str());
    let begin = Instant::now();
    loop {
        let waited = begin.elapsed();
        // An old container that starts again writes a new log, as the new pod would. So its process
        // is looked for afterwards.
        let observed = appearance(pod).and_then(|it| Ok((it, pod.outdated()?)));
        let is_overdue = || {
            waited >= RETRY
                || (may_block_kubelet && waited >= CLEANUP && matches!(pod.lingers(), Ok(true)))
        };
        match observed {
            Ok((Appearance::Yes, outdated)) if outdated.is_empty() => return Ok(false),
            Ok((Appearance::Undecided, outdated)) if outdated.is_empty() => {
                if waited >= RETRY {
                    return Ok(false);
                }
                sleep(INTERVAL).await;
            }
            Ok(_) if is_overdue() => return Ok(true),
            Err(error) if waited >= RETRY => return Err(error),
            _ => sleep(INTERVAL).await,
        }
    }
}

/// Replaces the manifest at `path` and its pod, without the kubelet's pause between the two pods.
///
/// A run that is killed in between leaves the current manifest, numbered as another attempt.
pub(super) async fn replace(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    text: &[u8],
    mode: u32,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let present = files::read(node.path(path))?;
    replace_through(hosts, node, path, &present, text, mode, progress).await
}

/// As [`replace`], but a run that is killed leaves `fallback` as another attempt.
///
/// That attempt retires the running pod, and the kubelet puts it on hold. `text` follows when the
/// name is free, and starts at once. Removing the manifest would be as quick, but a run that is
/// killed then would leave the host without the pod.
pub(super) async fn replace_through(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    fallback: &[u8],
    text: &[u8],
    mode: u32,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    make_way(hosts, node, path, (fallback, mode), None, progress).await?;
    write(hosts, node, path, text, mode, progress).await
}

/// The first half of [`replace_through`], for an etcd that may have been seen to run a `release`.
/// [`write`] must follow at once.
pub(super) async fn make_way(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    fallback: (&[u8], u32),
    release: Option<&EtcdVersion>,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    if let Some(pod) = retire(hosts, node, path, fallback, release, progress).await? {
        await_free_name(&pod, None).await?;
    }
    Ok(())
}

/// Writes a manifest, and sees to it that its pod starts.
pub(super) async fn write(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    text: &[u8],
    mode: u32,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let write = || Ok(files::write_atomic(node.path(path), text, mode)?);
    change(hosts, node, path, progress, write).await
}

/// Waits until a manifest with this text would start at once. Its predecessor was removed at
/// `stopped`, by the host's clock.
pub(super) async fn await_start_without_delay(
    node: &Node,
    path: &Path,
    text: &[u8],
    stopped: SystemTime,
) -> Result<(), FileError> {
    match Pod::of(node, path, text)? {
        Some(pod) if !pod.instances()?.is_empty() => await_free_name(&pod, Some(stopped)).await,
        _ => Ok(()),
    }
}

/// Waits until the kubelet has forgotten a pod that was `stopped` earlier, or else just now. A kubelet
/// that deletes no pod gets no more time than a working one needs.
async fn await_free_name(pod: &Pod<'_>, stopped: Option<SystemTime>) -> Result<(), FileError> {
    let clock = probe::clock(&pod.node.host)?;
    let age = |time| clock.now().duration_since(time).unwrap_or_default();
    let is_free = async || {
        matches!(pod.lingers(), Ok(false))
            && (pod.last_cleanup()).is_ok_and(|time| time.is_none_or(|it| age(it) >= NAME_RELEASE))
    };
    let passed = stopped.map_or(Duration::ZERO, age);
    until((CLEANUP + NAME_RELEASE).saturating_sub(passed), is_free).await;
    Ok(())
}

/// Gives the manifest at `path` a new process. With the API down, a kubelet is slow to replace a
/// pod, so a restart `in_place` only ends the container.
pub(super) async fn restart(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    in_place: bool,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    if !in_place {
        let (text, mode) = (
            files::read(node.path(path))?,
            stat::require(node.path(path))?.mode,
        );
        return replace(hosts, node, path, &text, mode, progress).await;
    }
    end_container(hosts, node, path, None, |_| true, progress).await
}

/// Returns true if the kubelet would start the container of the pod at `path` again soon. Ending only
/// that is then faster than a new pod.
pub(super) fn restarts_soon(node: &Node, path: &Path) -> Result<bool, FileError> {
    let Some(pod) = Pod::read(node, path)? else {
        return Ok(false);
    };
    let is_soon = match &pod.processes()?[..] {
        // A leading controller manager exits when its apiserver is away for 10 s.
        [] => pod.is_about_to_start()?,
        [process] => pod.outdated()?.is_empty() && pod.restarts_soon(process)?,
        _ => false,
    };
    Ok(is_soon && may_signal(node)?)
}

/// Ends those processes of the pod at `path` for which `is_old` holds. The kubelet starts new ones.
/// `release` is the one that an etcd was seen to run.
pub(super) async fn end_container(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    release: Option<&EtcdVersion>,
    is_old: impl Fn(&Process) -> bool,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    if let Some(pod) = Pod::read(node, path)?.map(|pod| pod.running(release)) {
        let mut old = pod.processes()?;
        old.retain(is_old);
        // The manifest stays, so the kubelet sends no signal.
        ending::end_after(Duration::ZERO, hosts, &pod, &old, progress).await?;
    }
    Ok(())
}

/// Ends the pod of the manifest at `path`, if there is one, so that it stays down for 10 to 15 s or
/// until the kubelet restarts.
pub(super) async fn stop_briefly(
    hosts: &Hosts,
    node: &Node,
    path: &Path,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    if let Some((text, mode)) = manifest_at(node, path)?.zip(node.mode(path)?) {
        retire(hosts, node, path, (&text, mode), None, progress).await?;
    }
    Ok(())
}

/// Runs `work` while the pod of the manifest at `path` is stopped, and then starts that pod again.
///
/// The kubelet keeps it stopped for 10 to 15 s at most, also if this run is killed.
pub(super) async fn while_stopped<T>(
    hosts: &Hosts,
    node: &Node,
    path: Option<&Path>,
    progress: &dyn Fn(Progress),
    work: impl Future<Output = Result<T, StepError>>,
) -> Result<T, StepError> {
    let Some(path) = path else { return work.await };
    let (Some(text), Some(mode)) = (manifest_at(node, path)?, node.mode(path)?) else {
        return work.await;
    };
    if retire(hosts, node, path, (&text, mode), None, progress)
        .await?
        .is_none()
    {
        return work.await;
    }
    let done = work.await;
    let started = write(hosts, node, path, &text, mode, progress).await;
    done.and_then(|done| started.map(|()| done))
}

/// Ends the running pod of a manifest by writing `text` as another attempt, which the kubelet puts
/// on hold. Returns that pod, or `None` if nothing was changed.
async fn retire<'a>(
    hosts: &Hosts,
    node: &'a Node,
    path: &Path,
    (text, mode): (&[u8], u32),
    release: Option<&EtcdVersion>,
    progress: &dyn Fn(Progress),
) -> Result<Option<Pod<'a>>, StepError> {
    if let Some(pod) = Pod::read(node, path)?.map(|pod| pod.running(release))
        && let running @ [_, ..] = &pod.processes()?[..]
        && may_signal(node)?
        && let Ok(Ok(interim)) = str::from_utf8(text).map(another_attempt)
    {
        files::write_atomic(node.path(path), interim.as_bytes(), mode)?;
        end(hosts, &pod, running, progress).await?;
        return Ok(Some(pod));
    }
    Ok(None)
}

/// Without a kubelet, nothing would start the pod again, not even after a rollback.
fn may_signal(node: &Node) -> Result<bool, FileError> {
    Ok(processes::can_stop(&node.host) && !kubelet_is_down(node)?)
}

fn kubelet_is_down(node: &Node) -> Result<bool, FileError> {
    Ok(systemd::is_controllable(&node.host)? && !systemd::is_active(&node.host, "kubelet")?)
}

/// Containers keep running while the kubelet restarts.
fn restart_kubelet(pod: &Pod<'_>) -> Result<(), FileError> {
    let name = &pod.node.name;
    let what = format!(
        "the kubelet of {name} has not started the new {} pod",
        pod.name
    );
    if systemd::is_controllable(&pod.node.host)? {
        tracing::warn!("{what}: restarting the kubelet");
        match systemd::systemctl(&pod.node.host, &["try-restart", "kubelet"]) {
            Ok(()) => return Ok(()),
            Err(error) => tracing::warn!("{name}: {error}: {}", error.source),
        }
    }
    tracing::warn!("{what}. Now run on {name} as root: systemctl restart kubelet");
    Ok(())
}

/// Waits for a condition; false after the timeout.
async fn until(timeout: Duration, condition: impl AsyncFn() -> bool) -> bool {
    Poll::new(timeout, INTERVAL).holds(condition).await
}
