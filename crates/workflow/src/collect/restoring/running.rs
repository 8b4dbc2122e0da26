//! Asks the members of the cluster file whether they run, and whether they have a quorum.
//!
//! Invariant: a member that answers with an error runs. Only silence counts as a member that is down.

use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_formats::snapshot::history::KubeSystem;
use etcdha_host::tcp::probe;
use etcdha_inventory::restoring::{ObservedMember, RunningMember, UnreadableMember};
use etcdha_model::etcd::{ClusterError, Rejection};
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{ClientUrl, Host, NodeName};
use etcdha_planner::commands::restore::cluster::urls::url_to_ask;
use futures_util::future::join_all;

use super::ClusterRestoreRequest;
use crate::collect::read_kube_system;

/// How often a member that names a leader is asked for a linearizable read.
const READ_ATTEMPTS: usize = 2;

/// Queries every member of the cluster file, including those declared lost. Returns the members
/// that tell their state, and those that answer with an error. `kube_system` is the snapshot's.
pub(super) async fn find(
    request: &ClusterRestoreRequest,
    members: &[ObservedMember],
    kube_system: Option<&KubeSystem>,
    access: &ClusterAccess,
) -> (Vec<RunningMember>, Vec<UnreadableMember>) {
    let queries = request.spec.etcd_members().map(async |member| {
        let url = url_to_ask(&request.spec, members, member);
        let answer = Box::pin(query(&member.name, &url, kube_system, access)).await;
        (member.name.clone(), answer)
    });
    let mut running = Vec::new();
    let mut unreadable = Vec::new();
    for (name, answer) in join_all(queries).await {
        match answer {
            Ok(member) => running.extend(member),
            Err(error) if error.rejection().is_some() || error.server_message().is_some() => {
                unreadable.push(UnreadableMember {
                    name,
                    rejection: error.rejection(),
                    error: error.to_string(),
                });
            }
            Err(_) => {}
        }
    }
    (running, unreadable)
}

/// Returns `None` if the member's port is closed.
async fn query(
    name: &NodeName,
    url: &ClientUrl,
    saved: Option<&KubeSystem>,
    access: &ClusterAccess,
) -> Result<Option<RunningMember>, ClusterError> {
    if let Host::Ip(ip) = url.0.host
        && probe(&access.hosts, ip, url.0.port, access.timeout).await != TcpProbeResult::Open
    {
        return Ok(None);
    }
    let connection = Connection::open(url, access).await?;
    let status = connection.status().await?;
    let has_quorum = !status.is_learner && has_quorum(&connection).await?;
    let kube_system = match saved.filter(|_| has_quorum) {
        // Without it, the revisions and the members are compared.
        Some(saved) => read_kube_system(&connection, &saved.key)
            .await
            .ok()
            .flatten(),
        None => None,
    };
    Ok(Some(RunningMember {
        name: name.clone(),
        cluster_id: status.cluster_id,
        revision: status.revision,
        release: status.version.parse().ok(),
        has_quorum,
        is_leader: status.leader == Some(status.member_id),
        kube_system,
    }))
}

/// A read also fails on a member that is slow or overloaded. Such a member keeps its leader, while
/// one without a quorum loses it within two election timeouts.
async fn has_quorum(connection: &Connection) -> Result<bool, ClusterError> {
    for _ in 0..READ_ATTEMPTS {
        match connection.linearizable_read().await {
            Ok(_) => return Ok(true),
            Err(error) if error.rejection().is_some_and(Rejection::is_about_user) => {
                return Err(error);
            }
            Err(_) => {}
        }
        let status = connection.status().await;
        if !status.is_ok_and(|status| status.leader.is_some()) {
            return Ok(false);
        }
    }
    Ok(true)
}
