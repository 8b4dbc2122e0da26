//! Runs the step [`WaitStarted`].

use std::time::{Duration, SystemTime};

use etcdha_clients::etcd::{ClusterAccess, Connection, Membership};
use etcdha_host::{Hosts, tcp};
use etcdha_model::Host;
use etcdha_model::etcd::MemberInfo;
use etcdha_model::host::TcpProbeResult;
use etcdha_steps::{JoinTarget, Outcome, WaitStarted};
use tokio::time::{Instant, sleep, sleep_until};

use super::member_list::while_listed;
use super::static_pod::{ETCD, explain, rejected_peer};
use super::{Operation, learner_restart};
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;

impl Operation for WaitStarted {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (access, began) = (context.access()?, SystemTime::now());
        let wait = async {
            tokio::select! {
                outcome = started(access, &self.member, self.deadline_seconds, progress) => outcome,
                error = rejection(context, on, began) => Err(error),
            }
        };
        let mut wait = Box::pin(while_listed(access, &self.member, wait));
        let (since, outcome) = tokio::select! {
            outcome = &mut wait => (None, outcome),
            since = listening(&access.hosts, &self.member) => {
                let outcome = tokio::select! {
                    outcome = &mut wait => outcome,
                    () = restart_if_quicker(self, context, on, since) => (&mut wait).await,
                };
                (Some(since + PEER_CONNECT_TIME), outcome)
            }
        };
        drop(wait);
        (context.connected_since, context.learner_started) = (since, Some(began));
        outcome.map_err(|error| explain(context, [on], ETCD, error))
    }
}

async fn restart_if_quicker(step: &WaitStarted, context: &Context, on: &str, listening: Instant) {
    if let (Some(data_dir), Ok(access), Ok(node)) =
        (&step.data_dir, context.access(), context.node(on))
        && let Err(error) = learner_restart::after_snapshot(access, node, data_dir, listening).await
    {
        tracing::debug!("{on}: {}", error_chain(&error));
    }
}

/// Pause between two searches of the learner's log.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Completes once the learner has rejected a member, whose snapshot would then never arrive.
async fn rejection(context: &Context, on: &str, since: SystemTime) -> StepError {
    loop {
        sleep(LOG_INTERVAL).await;
        if let Some(error) = context
            .node(on)
            .ok()
            .and_then(|it| rejected_peer(it, since))
        {
            return error;
        }
    }
}

/// Polling interval.
const INTERVAL: Duration = Duration::from_millis(250);

/// Time from when etcd listens until its peers have connected to it.
const PEER_CONNECT_TIME: Duration = Duration::from_secs(1);

/// Completes when the member listens for its peers. With a large database that is long before it
/// answers clients.
async fn listening(hosts: &Hosts, member: &JoinTarget) -> Instant {
    let Host::Ip(ip) = member.peer_url.0.host else {
        return std::future::pending().await;
    };
    while !matches!(
        tcp::probe(hosts, ip, member.peer_url.0.port, PEER_CONNECT_TIME).await,
        TcpProbeResult::Open
    ) {
        sleep(INTERVAL).await;
    }
    Instant::now()
}

/// Waits until the member list shows the member's name and it answers its clients.
async fn started(
    access: &ClusterAccess,
    member: &JoinTarget,
    deadline_seconds: u64,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let begin = Instant::now();
    loop {
        // A poll of a starting member blocks until it serves; then the next one is due immediately.
        let next = Instant::now() + INTERVAL;
        let last = match check_started(access, member).await {
            Ok(()) => return Ok(Outcome::Plain),
            Err(last) => last,
        };
        let waited = begin.elapsed().as_secs();
        if waited >= deadline_seconds {
            return Err(StepError::NotStarted {
                member: member.name.clone(),
                seconds: deadline_seconds,
                last,
            });
        }
        progress(Progress::note(last));
        sleep_until(next).await;
    }
}

async fn check_started(access: &ClusterAccess, member: &JoinTarget) -> Result<(), String> {
    let listed = find(access, member)
        .await
        .map_err(|error| error.to_string())?;
    if !listed.has_started() {
        // Its own port gives a better reason than the list: refused, or why the handshake fails.
        return Err(match Connection::open(&member.client_url, access).await {
            Ok(_) => "it answers but has not published its name".to_owned(),
            Err(error) => error.to_string(),
        });
    }
    open_listed(access, &listed).await.map(drop)
}

async fn find(access: &ClusterAccess, member: &JoinTarget) -> Result<MemberInfo, StepError> {
    let members = Membership::new(access).list().await?;
    let found = members
        .into_iter()
        .find(|m| m.peer_urls.contains(&member.peer_url));
    found.ok_or_else(|| StepError::PreconditionFailed {
        what: member.name.to_string(),
        expected: format!("a member with {}", member.peer_url),
        found: "none".into(),
    })
}

async fn open_listed(access: &ClusterAccess, listed: &MemberInfo) -> Result<Connection, String> {
    let mut last = "it publishes no client URL".to_owned();
    for url in &listed.client_urls {
        match Connection::open(url, access).await {
            Ok(connection) => return Ok(connection),
            Err(error) => last = error.to_string(),
        }
    }
    Err(last)
}
