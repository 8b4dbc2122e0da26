//! Shortens the end of an etcd that has got SIGTERM, whether a kubelet or systemd runs it.
//!
//! etcd closes its client ports one after the other, and waits up to 7 s at each for watches that
//! never end. A leader then waits as long for a successor that may be stopping too. Neither wait
//! protects a write: etcd acknowledges one only when it is in the logs of a majority.
//!
//! Invariant: a member is killed early only if it was seen to run a release that
//! [survives that](EtcdVersion::survives_kill). Any other gets all the time that it takes.

use std::time::Duration;

use etcdha_host::files::FileError;
use etcdha_host::node::{Node, Process};
use etcdha_host::processes::{self, Stop};
use etcdha_host::systemd::property;
use etcdha_model::EtcdVersion;

use super::static_pod::ETCD;
use crate::poll::Poll;

/// Time for the requests in flight, and for a member without watches to end by itself.
const DRAIN: Duration = Duration::from_millis(1200);

/// Longest wait for systemd to send SIGTERM. A unit's own stop commands come first.
const SIGNAL_DELAY: Duration = Duration::from_secs(10);

const INTERVAL: Duration = Duration::from_millis(100);

/// Kills a process that has got SIGTERM and does not end soon.
pub(super) async fn cut_short(node: &Node, process: &Process, release: Option<&EtcdVersion>) {
    if !release.is_some_and(EtcdVersion::survives_kill) {
        return;
    }
    let is_gone = async || {
        let running = node.processes(ETCD);
        running.is_ok_and(|now| !now.iter().any(|it| it.is_same(process)))
    };
    if !Poll::new(DRAIN, INTERVAL).holds(is_gone).await
        && let Err(error) = processes::stop(&node.host, process, Stop::Kill)
    {
        tracing::warn!("{}: {error}: {}", node.name, error.source);
    }
}

/// Runs `stop`, which has systemd begin to stop a unit, and cuts the end of the unit's etcd short.
///
/// A killed process makes its unit fail. So a unit that acts on a failure, perhaps by calling somebody
/// or by rebooting, gets all the time that it takes.
pub(super) async fn service(
    node: &Node,
    unit: &str,
    release: Option<&EtcdVersion>,
    stop: impl FnOnce() -> Result<(), FileError>,
) -> Result<(), FileError> {
    let main_pid = property(&node.host, unit, "MainPID")?;
    let mut running = node.processes(ETCD)?.into_iter();
    let process = running.find(|it| main_pid == [it.pid.to_string()]);
    let acts_on_failure = !property(&node.host, unit, "OnFailure")?.is_empty()
        || property(&node.host, unit, "FailureAction")? != ["none"];
    stop()?;
    if let Some(process) = process.filter(|_| !acts_on_failure) {
        let is_terminating =
            || property(&node.host, unit, "SubState").is_ok_and(|state| state == ["stop-sigterm"]);
        let has_begun = async || {
            is_terminating() || property(&node.host, unit, "MainPID").is_ok_and(|it| it != main_pid)
        };
        if Poll::new(SIGNAL_DELAY, INTERVAL).holds(has_begun).await {
            cut_short(node, &process, release).await;
        }
    }
    Ok(())
}
