//! The new member has started.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until};

use crate::cluster::{ClusterAccess, Connection, MemberInfo, Membership};
use crate::model::Host;
use crate::plan::engine::Progress;
use crate::plan::step::{Outcome, StepError, Undo};
use crate::plan::world::World;
use crate::sys::tcp::{self, TcpAnswer};

use super::Work;
use super::member_list::{JoinTarget, while_listed};
use super::words::duration;

/// What is waited for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitStarted {
    /// The member.
    pub member: JoinTarget,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitStarted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "wait until started (≤ {longest})")
    }
}

impl Work for WaitStarted {
    fn undo(&self) -> Undo {
        Undo::Nothing
    }

    async fn run(
        &self,
        world: &mut World,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = world.access()?;
        let wait = started(access, &self.member, self.deadline_seconds, progress);
        let mut wait = Box::pin(while_listed(access, &self.member, wait));
        let (since, outcome) = tokio::select! {
            outcome = &mut wait => (None, outcome),
            since = connected(&self.member) => (Some(since), (&mut wait).await),
        };
        drop(wait);
        world.connected_since = since;
        outcome
    }
}

/// Pause between two looks at the cluster.
const INTERVAL: Duration = Duration::from_millis(250);

/// From the moment etcd listens until its peers have connected to it.
const CONNECTING: Duration = Duration::from_secs(1);

/// Ends when the member's peers have connected. With much data that is long before it answers clients.
async fn connected(member: &JoinTarget) -> Instant {
    let Host::Ip(ip) = member.peer_url.0.host else {
        return std::future::pending().await;
    };
    while !matches!(
        tcp::probe(ip, member.peer_url.0.port, CONNECTING).await,
        TcpAnswer::Open
    ) {
        sleep(INTERVAL).await;
    }
    sleep(CONNECTING).await;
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
        // A look at a member that is starting lasts until it serves, and the next one is due at once.
        let next = Instant::now() + INTERVAL;
        let last = match look_for_start(access, member).await {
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
        progress(Progress {
            done: 0,
            total: 0,
            message: last,
        });
        sleep_until(next).await;
    }
}

async fn look_for_start(access: &ClusterAccess, member: &JoinTarget) -> Result<(), String> {
    let listed = find(access, member)
        .await
        .map_err(|error| error.to_string())?;
    if !listed.has_started() {
        // Its own port tells more than the list: refused, or why the handshake fails.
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
    found.ok_or_else(|| StepError::Moved {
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
