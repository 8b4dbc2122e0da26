//! Runs the step [`WaitCaughtUp`].

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Lag, LagLimit, observe};
use etcdha_steps::{JoinTarget, Outcome, WaitCaughtUp};
use tokio::time::{Instant, sleep};

use super::Operation;
use super::member_list::while_listed;
use super::static_pod::rejected_peer;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for WaitCaughtUp {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let connected = context.connected_since.take().unwrap_or_else(Instant::now);
        let started = context.learner_started.take();
        let access = context.access()?;
        let wait = caught_up(access, self, connected, progress);
        let outcome = while_listed(access, &self.member, wait).await?;
        // A learner that needs no snapshot also catches up if only its own connections work.
        let rejected = started.and_then(|since| rejected_peer(context.node(on).ok()?, since));
        rejected.map_or(Ok(outcome), Err)
    }
}

/// Polling interval.
const INTERVAL: Duration = Duration::from_millis(250);

/// Pause before the poll that confirms the first good one: the leader has sent a heartbeat by then.
const HEARTBEAT: Duration = Duration::from_millis(100);

/// Consecutive polls that must find the learner close behind; a single one may be luck.
const STEADY_POLLS: u32 = 2;

/// Waits until the learner is close behind the leader, in ratio and in entries.
async fn caught_up(
    access: &ClusterAccess,
    wait: &WaitCaughtUp,
    connected: Instant,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let (member, settle) = (&wait.member, Duration::from_secs(wait.settle_seconds));
    let deadline = Duration::from_secs(wait.deadline_seconds);
    let limit = LagLimit {
        max_entries: wait.max_lag,
    };
    let mut steady = 0;
    let mut best = 0;
    let mut last_progress = Instant::now();
    loop {
        let found = measure(access, member).await;
        let mut last = String::new();
        match &found {
            Ok(lag) => {
                steady = if lag.within(limit) { steady + 1 } else { 0 };
                if lag.applied_index > best {
                    (best, last_progress) = (lag.applied_index, Instant::now());
                }
                progress(lag_progress(*lag));
            }
            Err(why) => {
                steady = 0;
                last.clone_from(why);
            }
        }
        if steady >= STEADY_POLLS && connected.elapsed() >= settle {
            return Ok(Outcome::Plain);
        }
        if steady == 0 && last_progress.elapsed() >= deadline {
            let what = format!("progress of {}", member.name);
            if let Ok(lag) = found {
                last = format!("applied {} of {}", lag.applied_index, lag.leader_index);
            }
            return Err(StepError::Timeout {
                what,
                seconds: wait.deadline_seconds,
                last,
            });
        }
        sleep(if steady == 1 { HEARTBEAT } else { INTERVAL }).await;
    }
}

fn lag_progress(lag: Lag) -> Progress {
    let message = format!("index {} of {}", lag.applied_index, lag.leader_index);
    Progress {
        done: lag.applied_index,
        total: lag.leader_index,
        message,
    }
}

/// Reads the leader's and the learner's index at about the same time.
async fn measure(access: &ClusterAccess, member: &JoinTarget) -> Result<Lag, String> {
    let view = observe(access).await.map_err(|error| error.to_string())?;
    let leader = view.leader().ok_or("the cluster has no leader")?;
    let leader_index = leader.status.as_ref().map_err(Clone::clone)?.raft_index;
    let learner = view
        .members
        .iter()
        .find(|m| m.info.peer_urls.contains(&member.peer_url));
    let learner = learner.ok_or_else(|| format!("{} is no longer a member", member.name))?;
    let applied_index = learner.status.as_ref().map_err(Clone::clone)?.applied_index;
    Ok(Lag {
        leader_index,
        applied_index,
    })
}
