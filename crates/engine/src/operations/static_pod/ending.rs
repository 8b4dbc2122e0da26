//! Ends the processes of a static pod sooner than the kubelet would.

use std::net::IpAddr;
use std::time::Duration;

use etcdha_clients::apiserver::RunningApiserver;
use etcdha_host::Hosts;
use etcdha_host::files::FileError;
use etcdha_host::node::Process;
use etcdha_host::processes::{self, Stop};
use etcdha_host::tcp::probe;
use etcdha_model::host::TcpProbeResult;

use super::pod::Pod;
use super::{APISERVER, CLEANUP, ETCD, may_signal, until};
use crate::engine::Progress;
use crate::operations::stop_etcd;

/// Time for the kubelet to send SIGTERM. A second one makes an apiserver exit before it has left
/// the `kubernetes` Service.
const KUBELET_STOP_DELAY: Duration = Duration::from_secs(2);

/// The kubelet's default grace period.
const GRACE: Duration = Duration::from_secs(30);

/// Time for requests in flight once an apiserver has closed its port.
const DRAIN: Duration = Duration::from_secs(1);

/// Time for the kubelet to notice the change of etcd's manifest, so that it does not start the old
/// container again. A second SIGTERM does not harm etcd.
const ETCD_STOP_DELAY: Duration = Duration::from_millis(500);

/// Ends the processes of a pod that is no longer wanted, if they can be signalled.
pub(super) async fn end(
    hosts: &Hosts,
    pod: &Pod<'_>,
    old: &[Process],
    progress: &dyn Fn(Progress),
) -> Result<(), FileError> {
    end_after(Duration::MAX, hosts, pod, old, progress).await
}

/// As [`end`], but waits at most `signal_timeout` for the kubelet's SIGTERM before it sends its own.
pub(super) async fn end_after(
    signal_timeout: Duration,
    hosts: &Hosts,
    pod: &Pod<'_>,
    old: &[Process],
    progress: &dyn Fn(Progress),
) -> Result<(), FileError> {
    if old.is_empty() || !may_signal(pod.node)? {
        return Ok(());
    }
    for process in old {
        progress(Progress::note(format!("stopping process {}", process.pid)));
        let is_gone = || {
            pod.processes()
                .is_ok_and(|now| !now.iter().any(|it| it.is_same(process)))
        };
        let address = listen_address(process);
        let is_closed = async || match address {
            Some((ip, port)) => {
                probe(hosts, ip, port, DRAIN).await == TcpProbeResult::Refused || is_gone()
            }
            None => is_gone(),
        };
        let send = |stop| {
            if let Err(error) = processes::stop(&pod.node.host, process, stop) {
                tracing::warn!("{}: {error}: {}", pod.node.name, error.source);
            }
        };
        let (before_term, before_kill) = timeouts(&pod.program, process);
        if !until(before_term.min(signal_timeout), &is_closed).await {
            send(Stop::Terminate);
            stop_etcd::cut_short(pod.node, process, pod.release.as_ref()).await;
            until(before_kill, &is_closed).await;
        }
        if !until(DRAIN, async || is_gone()).await {
            send(Stop::Kill);
            until(CLEANUP, async || is_gone()).await;
        }
    }
    Ok(())
}

/// How long a process may go on serving before SIGTERM, and after it.
fn timeouts(program: &str, process: &Process) -> (Duration, Duration) {
    // Such an apiserver keeps its port open until load balancers have noticed.
    let mut words = process.argv.iter();
    let delays = words.any(|word| word.starts_with("--shutdown-delay-duration"));
    match program {
        APISERVER if delays => (GRACE, GRACE),
        APISERVER => (KUBELET_STOP_DELAY, KUBELET_STOP_DELAY),
        ETCD => (ETCD_STOP_DELAY, GRACE),
        _ => (KUBELET_STOP_DELAY, GRACE),
    }
}

/// Where an apiserver listens, if its flags say so.
fn listen_address(process: &Process) -> Option<(IpAddr, u16)> {
    let mark = RunningApiserver::of(process.pid, &process.argv)?.identity;
    let port = mark.secure_port.as_deref().unwrap_or("6443");
    Some((mark.advertise_address?.parse().ok()?, port.parse().ok()?))
}
