//! Runs the step [`PrepareDataDir`].

use std::path::Path;
use std::time::Duration;

use etcdha_clients::etcd::Membership;
use etcdha_host::{Hosts, files, stat, tcp};
use etcdha_model::Host;
use etcdha_model::etcd::MemberInfo;
use etcdha_model::host::{DataDirState, TcpProbeResult};
use etcdha_steps::{JoinTarget, Outcome, PrepareDataDir};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for PrepareDataDir {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        if let Some(log) = &self.wal_dir {
            ensure_no_foreign_log(context, on, log, &self.member).await?;
        }
        prepare(context, on, &self.path, &self.member).await
    }

    async fn undo(&self, context: &Context, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        clear(context, on, &self.path, &self.member, outcome).await?;
        // `clear` has made sure that the learner is removed and has stopped.
        if let Some(log) = self.wal_dir.as_ref().filter(|_| *outcome != Outcome::Plain) {
            let log = context.node(on)?.path(log);
            for name in files::list(&log)? {
                if name.ends_with(".wal") || name.ends_with(".tmp") {
                    files::remove(log.join(name))?;
                }
            }
        }
        Ok(())
    }
}

/// How long a member that lost its manifest may take to stop: the kubelet's grace period of 30 s
/// and some slack.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);

/// How often to check whether it has stopped.
const STOP_INTERVAL: Duration = Duration::from_millis(300);

async fn prepare(
    context: &Context,
    on: &str,
    path: &Path,
    member: &JoinTarget,
) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    let found = node.data_dir(path)?;
    if found != DataDirState::Empty && !belongs_to(context, member, &found).await? {
        return Err(StepError::PreconditionFailed {
            what: path.display().to_string(),
            expected: "an empty data directory".into(),
            found: format!("{found:?}"),
        });
    }
    let local = node.path(path);
    if stat::is_dir(&local)? {
        return Ok(Outcome::Unchanged);
    }
    files::ensure_dir(&local, 0o700)?;
    Ok(Outcome::CreatedFiles {
        paths: vec![path.to_owned()],
        notes: Vec::new(),
    })
}

/// etcd would start as the member whose log it finds, whatever its data directory holds.
async fn ensure_no_foreign_log(
    context: &Context,
    on: &str,
    log: &Path,
    member: &JoinTarget,
) -> Result<(), StepError> {
    let Some((member_id, cluster_id)) = context.node(on)?.log_identity(log)? else {
        return Ok(());
    };
    if belongs_to(
        context,
        member,
        &DataDirState::Member {
            member_id,
            cluster_id,
        },
    )
    .await?
    {
        return Ok(());
    }
    Err(StepError::PreconditionFailed {
        what: log.display().to_string(),
        expected: "no log".into(),
        found: format!("the log of member {member_id} of cluster {cluster_id}"),
    })
}

/// True if the data belongs to the learner with this peer URL, or is what that learner created
/// before its first log entry.
async fn belongs_to(
    context: &Context,
    member: &JoinTarget,
    found: &DataDirState,
) -> Result<bool, StepError> {
    let members = Membership::new(context.access()?).list().await?;
    let listed = members
        .iter()
        .find(|listed| listed.peer_urls.contains(&member.peer_url));
    Ok(match (listed, found) {
        (Some(listed), DataDirState::Member { member_id, .. }) => listed.id == *member_id,
        (Some(_), found) => found.is_member_without_log(),
        (None, _) => false,
    })
}

/// Removes the data of a learner that was removed from the cluster. Such data must never be
/// started again, and it is a copy of what the other members hold.
async fn clear(
    context: &Context,
    on: &str,
    path: &Path,
    member: &JoinTarget,
    outcome: &Outcome,
) -> Result<(), StepError> {
    // The step did not succeed, so the learner was never added and this data is not ours.
    if *outcome == Outcome::Plain {
        return Ok(());
    }
    let node = context.node(on)?;
    let membership = Membership::new(context.access()?);
    let (cluster, members) = membership.identified_list().await?;
    let data = node.data_dir(path)?;
    // If another cluster answered, its member list would say nothing about this data.
    if let DataDirState::Member { cluster_id, .. } = data
        && cluster_id != cluster
    {
        return Err(StepError::PreconditionFailed {
            what: format!("{} on {on}", path.display()),
            expected: format!("data of a learner of cluster {cluster}, which answers"),
            found: format!("data of cluster {cluster_id}"),
        });
    }
    let is_listed = |listed: &MemberInfo| {
        let its_id =
            matches!(data, DataDirState::Member { member_id, .. } if listed.id == member_id);
        its_id || listed.peer_urls.contains(&member.peer_url)
    };
    if let Some(current) = members.iter().find(|listed| is_listed(listed)) {
        return Err(StepError::PreconditionFailed {
            what: format!("{} on {on}", path.display()),
            expected: "data of a removed learner".into(),
            found: format!("the data of current member {}", current.id),
        });
    }
    wait_until_stopped(
        &context.hosts,
        &member.peer_url.0.host,
        member.peer_url.0.port,
    )
    .await;
    let local = node.path(path);
    files::remove_tree(local.join("member"))?;
    if matches!(outcome, Outcome::CreatedFiles { .. }) {
        files::remove_empty_dir(&local)?;
    }
    Ok(())
}

/// Waits until the port is closed, or gives up. The data is removed either way, since the member
/// can't rejoin.
async fn wait_until_stopped(hosts: &Hosts, host: &Host, port: u16) {
    let Host::Ip(ip) = *host else { return };
    let is_closed =
        async || tcp::probe(hosts, ip, port, Duration::from_secs(1)).await != TcpProbeResult::Open;
    Poll::new(STOP_TIMEOUT, STOP_INTERVAL)
        .holds(is_closed)
        .await;
}
