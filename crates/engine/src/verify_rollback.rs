//! A rollback ends when the members that it restarted serve again, or says which don't.
//!
//! This comes after the last undone step, because one member alone has no quorum, and a member
//! that stays down must not keep the rest from being rolled back.

use std::fmt;
use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_model::etcd::{ClusterError, Rejection};
use etcdha_model::{ClientUrl, ClusterId, MemberId};
use etcdha_steps::{Action, Outcome, Receipt, WaitPublished, WaitRestored};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::engine::Events;

const INTERVAL: Duration = Duration::from_millis(300);

/// A read sent while there is no leader is never answered, not even once there is one.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Longest wait for a member that was down before the restore. It may be broken, or only have been
/// stopped by an earlier run.
const GRACE_SECONDS: u64 = 30;

/// A member that does not serve after a rollback.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotServing {
    pub node: String,
    /// What was last seen.
    pub why: String,
    /// False if it did not serve before the change either.
    pub served_before: bool,
}

impl fmt::Display for NotServing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let before = if self.served_before {
            ""
        } else {
            " (nor did it before)"
        };
        write!(f, "{} does not serve{before}: {}", self.node, self.why)
    }
}

/// A member that should serve.
#[derive(Debug)]
struct Expected {
    node: String,
    url: ClientUrl,
    /// The restored cluster, which it must have left.
    left_cluster: Option<ClusterId>,
    /// The client URL that it must no longer publish. This distinguishes the new process from the
    /// old.
    left_url: Option<ClientUrl>,
    served_before: bool,
    /// How long it is waited for; 0 only checks it.
    seconds: u64,
}

/// Waits for the members that the undone steps (numbered from 1) have restarted.
pub(super) async fn wait(
    access: Option<&ClusterAccess>,
    receipt: &Receipt,
    undone: &[usize],
    events: &dyn Events,
) -> Vec<NotServing> {
    let expected = expected(receipt, undone);
    let not_serving = |member: &Expected, why| NotServing {
        node: member.node.clone(),
        why,
        served_before: member.served_before,
    };
    let Some(mut access) = access.cloned() else {
        let unknown = |member| not_serving(member, "no certificates to ask it with".into());
        return expected.iter().map(unknown).collect();
    };
    access.timeout = access.timeout.min(CALL_TIMEOUT);
    if let Some(seconds @ 1..) = expected.iter().map(|member| member.seconds).max() {
        events.awaiting_members(seconds);
    }
    let begin = Instant::now();
    loop {
        let results = join_all(expected.iter().map(|member| member.check(&access))).await;
        let results = expected.iter().zip(results);
        let down: Vec<_> = results
            .filter_map(|(member, result)| Some((member, result.err()?)))
            .collect();
        let waited = begin.elapsed().as_secs();
        if down.iter().all(|(member, _)| waited >= member.seconds) {
            let down = down.into_iter();
            return down.map(|(member, why)| not_serving(member, why)).collect();
        }
        sleep(INTERVAL).await;
    }
}

fn expected(receipt: &Receipt, undone: &[usize]) -> Vec<Expected> {
    let mut expected = Vec::new();
    for step in &receipt.plan.steps {
        match &step.action {
            Action::WaitRestored(wait) => expected.extend(after_restore(receipt, undone, wait)),
            Action::WaitPublished(wait) => expected.extend(after_restart(receipt, undone, wait)),
            Action::WaitRestarted(wait) if was_restarted(receipt, undone, wait.id) => {
                expected.extend(wait.client_urls.first().map(|url| Expected {
                    node: step.on.to_string(),
                    url: url.clone(),
                    left_cluster: None,
                    left_url: None,
                    served_before: wait.old_process.is_some(),
                    seconds: wait.deadline_seconds,
                }));
            }
            _ => {}
        }
    }
    expected
}

fn after_restore(receipt: &Receipt, undone: &[usize], wait: &WaitRestored) -> Vec<Expected> {
    let (mut restarted, mut stopped, mut is_touched) = (Vec::new(), Vec::new(), false);
    for (number, (step, record)) in (1..).zip(receipt.plan.steps.iter().zip(&receipt.steps)) {
        let restarts = match &step.action {
            Action::StopPod(pod) if pod.old_data.is_some() => true,
            Action::SetService(set) if !set.runs => record.outcome != Outcome::Unchanged,
            Action::StopService(_) => false,
            _ => continue,
        };
        let is_undone = undone.contains(&number);
        is_touched |= is_undone;
        if is_undone && restarts {
            restarted.push(step.on.name());
        } else if is_undone || record.state.has_begun() {
            stopped.push(step.on.name());
        }
    }
    let members = &wait.cluster.members;
    let can_have_quorum = stopped.len() * 2 < members.len();
    let members = members.iter().filter(|_| is_touched).map(|member| {
        let served = wait.served_before.as_ref();
        let served_before = served.is_none_or(|served| served.contains(&member.on));
        let seconds = if !can_have_quorum || !restarted.contains(&member.on.as_str()) {
            0
        } else if served_before {
            wait.cluster.deadline_seconds
        } else {
            wait.cluster.deadline_seconds.min(GRACE_SECONDS)
        };
        Expected {
            node: member.on.to_string(),
            url: member.client_url.clone(),
            left_cluster: Some(wait.cluster.cluster_id),
            left_url: None,
            served_before,
            seconds,
        }
    });
    members.collect()
}

fn was_restarted(receipt: &Receipt, undone: &[usize], id: MemberId) -> bool {
    let mut steps = (1..).zip(receipt.plan.steps.iter().zip(&receipt.steps));
    steps.any(|(number, (step, record))| {
        let Action::RestartMember(restart) = &step.action else {
            return false;
        };
        let file = &restart.file;
        let changes_file = !file.expect.is_recorded_as(&file.contents);
        // A step that failed did not get as far as the restart.
        let was_done = record.error.is_none() || record.outcome != Outcome::Plain;
        restart.id == id && undone.contains(&number) && changes_file && was_done
    })
}

fn after_restart(receipt: &Receipt, undone: &[usize], wait: &WaitPublished) -> Option<Expected> {
    if !was_restarted(receipt, undone, wait.id) {
        return None;
    }
    let mut actions = receipt.plan.steps.iter().map(|step| &step.action);
    let old_host = actions.find_map(|action| match action {
        Action::UpdateMember(update) if update.id == wait.id => Some(update.before.0.host.clone()),
        _ => None,
    });
    let old_host = old_host.filter(|host| *host != wait.client_url.0.host);
    let mut url = wait.client_url.clone();
    let left_url = old_host.map(|host| {
        url.0.host = host;
        wait.client_url.clone()
    });
    Some(Expected {
        node: wait.name.clone(),
        url: wait.gone.clone().unwrap_or(url),
        left_cluster: None,
        left_url,
        served_before: true,
        seconds: wait.deadline_seconds,
    })
}

impl Expected {
    async fn check(&self, access: &ClusterAccess) -> Result<(), String> {
        let text = |error: ClusterError| error.to_string();
        let connection = Connection::open(&self.url, access).await.map_err(text)?;
        let status = connection.status().await.map_err(text)?;
        if Some(status.cluster_id) == self.left_cluster {
            return Err("it still runs on the restored data".into());
        }
        // etcd denies a read only after it has reached a quorum, so such a member serves.
        if let Err(error) = connection.linearizable_read().await
            && !error.rejection().is_some_and(Rejection::is_about_user)
        {
            return Err(text(error));
        }
        if let Some(url) = &self.left_url {
            let (_, members) = connection.member_list().await.map_err(text)?;
            if members
                .iter()
                .any(|member| member.client_urls.contains(url))
            {
                return Err(format!("it still publishes {url}"));
            }
        }
        Ok(())
    }
}
