//! Runs the step [`WaitRestored`].

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_model::RefusalId;
use etcdha_model::etcd::{Failure, Rejection};
use etcdha_steps::{Outcome, RestoredCluster, RestoredMember, WaitRestored};
use tokio::time::{Instant, sleep};

use super::Operation;
use super::static_pod::{ETCD, explain};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for WaitRestored {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        // The first member that does not answer may only be waiting for the others.
        let hosts = self.cluster.members.iter().map(|member| member.on.as_str());
        let served = serving(context, &self.cluster, progress).await;
        served.map_err(|error| explain(context, hosts, ETCD, error))
    }
}

/// Polling interval.
const INTERVAL: Duration = Duration::from_millis(300);

/// Timeout of one call while members start: a read is not answered without a leader, and may never
/// be if it was sent before the election.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Waits until every member serves linearizable reads and lists exactly the expected voters.
async fn serving(
    context: &Context,
    cluster: &RestoredCluster,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let mut access = context.access()?.clone();
    access.timeout = access.timeout.min(CALL_TIMEOUT);
    let begin = Instant::now();
    loop {
        let Some((member, failure)) = first_not_serving(&access, cluster).await else {
            return Ok(Outcome::Plain);
        };
        let last = failure.message;
        // Waiting does not change a password, and meanwhile clients write to data that the
        // rollback will set aside.
        if failure.rejection.is_some_and(Rejection::is_about_user) {
            return Err(StepError::Refused {
                id: RefusalId::UserNeeded,
                what: format!("{} runs on the restored data, but: {last}", member.on),
                fix: "set ETCDHA_USER=NAME:PASSWORD as it was when the snapshot was taken, for a \
                      user with the role root; if the running members have another password, stop \
                      them first"
                    .to_owned(),
            });
        }
        if begin.elapsed().as_secs() >= cluster.deadline_seconds {
            return Err(StepError::NotStarted {
                member: member.on.clone(),
                seconds: cluster.deadline_seconds,
                last,
            });
        }
        progress(Progress::note(format!("{}: {last}", member.on)));
        sleep(INTERVAL).await;
    }
}

async fn first_not_serving<'a>(
    access: &ClusterAccess,
    cluster: &'a RestoredCluster,
) -> Option<(&'a RestoredMember, Failure)> {
    for member in &cluster.members {
        if let Err(why) = serves(access, cluster, member).await {
            return Some((member, why));
        }
    }
    None
}

async fn serves(
    access: &ClusterAccess,
    cluster: &RestoredCluster,
    member: &RestoredMember,
) -> Result<(), Failure> {
    let connection = Connection::open(&member.client_url, access).await?;
    let status = connection.status().await?;
    if (status.cluster_id, status.member_id) != (cluster.cluster_id, member.id) {
        return Err(Failure::other(format!(
            "member {} of cluster {} answers, expected {} of {}",
            status.member_id, status.cluster_id, member.id, cluster.cluster_id
        )));
    }
    connection.linearizable_read().await?;
    let (_, listed) = connection.member_list().await?;
    let mut found: Vec<_> = listed
        .iter()
        .filter(|m| !m.is_learner)
        .map(|m| m.id)
        .collect();
    let mut expected: Vec<_> = cluster.members.iter().map(|member| member.id).collect();
    found.sort();
    expected.sort();
    if found == expected {
        Ok(())
    } else {
        let voters = etcdha_model::counted(found.len(), "voter");
        Err(Failure::other(format!("it lists {voters}")))
    }
}
