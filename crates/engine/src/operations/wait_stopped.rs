//! Runs the step [`WaitStopped`].

use std::path::Path;
use std::time::Duration;

use etcdha_formats::datadir::DATABASE;
use etcdha_host::Hosts;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::tcp::probe;
use etcdha_model::host::TcpProbeResult;
use etcdha_model::request::WorkflowRequest;
use etcdha_model::{EtcdUrl, Host, PeerUrl};
use etcdha_steps::{ApiserverTarget, DataSwap, Outcome, WaitStopped};

use super::Operation;
use super::static_pod::{APISERVER, ETCD, explain_running};
use super::wait_apiserver::running;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for WaitStopped {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let apiservers = self.apiservers.iter().map(|target| target.name.as_str());
        let members = self.members.iter().map(|(on, _)| on.as_str());
        stopped(context, self, progress)
            .await
            .map_err(|error| explain_running(context, apiservers, APISERVER, error))
            .map_err(|error| explain_running(context, members, ETCD, error))
    }
}

/// Polling interval.
pub(super) const INTERVAL: Duration = Duration::from_millis(300);

/// Consecutive polls that must find nothing running: a crash-looping process is briefly absent.
pub(super) const STEADY_POLLS: u32 = 3;

/// Timeout of one connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a member may take to stop during a rollback: the kubelet's grace period of 30 s and
/// some slack.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);

/// Waits until all have stopped.
async fn stopped(
    context: &Context,
    wait: &WaitStopped,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let check = async || {
        Ok(first_running(context, wait)
            .await?
            .map_or(Ok(Outcome::Plain), Err))
    };
    let poll = Poll::for_seconds(wait.deadline_seconds, INTERVAL).steady(STEADY_POLLS);
    poll.reporting(progress).until("them to stop", check).await
}

async fn first_running(context: &Context, wait: &WaitStopped) -> Result<Option<String>, StepError> {
    for target in &wait.apiservers {
        let node = context.node(target.name.as_str())?;
        let why = match apiserver_runs(&context.hosts, node, target).await {
            Ok(None) => continue,
            Ok(Some(why)) => format!("still runs: {why}"),
            Err(error) => format!("may still run: {}", error_chain(&error)),
        };
        return Ok(Some(format!("{}: the apiserver {why}", node.name)));
    }
    for (on, member) in &wait.members {
        let node = context.node(on.as_str())?;
        if let Some(why) = member_runs(&context.hosts, node, member.into()).await? {
            return Ok(Some(format!("{on}: etcd still runs: {why}")));
        }
    }
    Ok(None)
}

async fn apiserver_runs(
    hosts: &Hosts,
    node: &Node,
    target: &ApiserverTarget,
) -> Result<Option<String>, FileError> {
    if is_open(hosts, &target.url.0).await {
        return Ok(Some(format!("{} is open", target.url)));
    }
    let found = running(node, target)?;
    Ok(found.first().map(|it| format!("process {}", it.pid)))
}

async fn is_open(hosts: &Hosts, url: &EtcdUrl) -> bool {
    match url.host {
        Host::Ip(ip) => probe(hosts, ip, url.port, CONNECT_TIMEOUT).await == TcpProbeResult::Open,
        // Servers with a DNS name are not probed; the other check has to find them.
        Host::Dns(_) => false,
    }
}

/// What shows on a host whether a member runs.
pub(super) struct Running<'a> {
    /// Its data directory.
    pub(super) data_dir: &'a Path,
    /// Where it listens for its peers.
    pub(super) peer_url: &'a PeerUrl,
}

impl<'a> From<&'a DataSwap> for Running<'a> {
    fn from(swap: &'a DataSwap) -> Self {
        Self {
            data_dir: &swap.data_dir.place,
            peer_url: &swap.peer_url,
        }
    }
}

/// Returns why a member counts as running; `None` if it does not run.
pub(super) async fn member_runs(
    hosts: &Hosts,
    node: &Node,
    member: Running<'_>,
) -> Result<Option<String>, FileError> {
    if files::is_locked(node.path(member.data_dir.join(DATABASE)))? {
        let path = member.data_dir.display();
        return Ok(Some(format!("its database in {path} is in use")));
    }
    Ok(if is_open(hosts, &member.peer_url.0).await {
        Some(format!("{} is open", member.peer_url))
    } else {
        None
    })
}

/// Waits for the member to stop, and fails if it keeps running.
pub(super) async fn ensure_stopped(
    hosts: &Hosts,
    node: &Node,
    member: &DataSwap,
) -> Result<(), StepError> {
    let how = if member.is_service {
        format!("; stop its service, then: {}", WorkflowRequest::Undo)
    } else {
        String::new()
    };
    let check = async || {
        let running = member_runs(hosts, node, member.into()).await?;
        Ok(running.map_or(Ok(()), |why| Err(format!("{why}{how}"))))
    };
    let poll = Poll::new(STOP_TIMEOUT, INTERVAL).steady(STEADY_POLLS);
    poll.until(format!("etcd on {} to stop", node.name), check)
        .await
}
