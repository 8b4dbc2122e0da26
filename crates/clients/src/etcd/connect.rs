//! Connects to all endpoints concurrently and checks that they belong to one cluster.
//!
//! Invariant: an unreachable endpoint costs [`GRACE`], not a call's full timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use etcdha_model::etcd::{ClusterError, Failure, MemberInfo};
use etcdha_model::{ClientUrl, ClusterId};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::access::ClusterAccess;
use super::connection::Connection;

/// How long to wait for the other endpoints once one has answered. Members are milliseconds apart,
/// or etcd would not work.
const GRACE: Duration = Duration::from_millis(500);

/// Connects to the reachable endpoints, and returns the connections in endpoint order.
///
/// # Errors
/// [`ClusterError::NoEndpointAnswers`].
pub async fn connect_all(access: &ClusterAccess) -> Result<Vec<Connection>, ClusterError> {
    let asking = |endpoint: ClientUrl, access: ClusterAccess| async move {
        Connection::open(&endpoint, &access).await
    };
    let opened = query_all(access, asking, |_| true);
    let (opened, tried) = opened.await;
    if opened.is_empty() {
        Err(ClusterError::NoEndpointAnswers { tried })
    } else {
        Ok(opened.into_values().collect())
    }
}

/// Reads the linearizable member list, and checks that no endpoint belongs to another cluster.
///
/// # Errors
/// [`ClusterError::NoEndpointAnswers`], [`ClusterError::SeveralClusters`].
pub(super) async fn checked_member_list(
    access: &ClusterAccess,
) -> Result<(ClusterId, Vec<MemberInfo>), ClusterError> {
    let asking = |endpoint: ClientUrl, access: ClusterAccess| async move {
        let connection = Connection::open(&endpoint, &access).await?;
        // A learner returns no list, but its status names its cluster.
        let (status, list) = tokio::join!(connection.status(), connection.member_list());
        match (list, status) {
            (Ok((cluster, members)), _) => Ok((endpoint, cluster, Ok(members))),
            (Err(error), Ok(status)) => {
                Ok((endpoint, status.cluster_id, Err(Failure::from(error))))
            }
            (Err(error), Err(_)) => Err(error),
        }
    };
    let (answers, mut tried) = query_all(access, asking, |(_, _, list)| list.is_ok()).await;
    let mut clusters: BTreeMap<ClusterId, Vec<ClientUrl>> = BTreeMap::new();
    let mut first = None;
    for (endpoint, cluster, list) in answers.into_values() {
        clusters.entry(cluster).or_default().push(endpoint);
        match list {
            Ok(members) => drop(first.get_or_insert((cluster, members))),
            Err(why) => tried.push(why),
        }
    }
    if clusters.len() > 1 {
        let found = clusters.into_iter().collect();
        return Err(ClusterError::SeveralClusters { found });
    }
    first.ok_or(ClusterError::NoEndpointAnswers { tried })
}

/// Queries every endpoint, until [`GRACE`] after the first answer that `is_enough`. Returns the
/// answers by endpoint index, and the errors of the others.
async fn query_all<T, F>(
    access: &ClusterAccess,
    ask: impl Fn(ClientUrl, ClusterAccess) -> F,
    is_enough: impl Fn(&T) -> bool,
) -> (BTreeMap<usize, T>, Vec<Failure>)
where
    T: Send + 'static,
    F: Future<Output = Result<T, ClusterError>> + Send + 'static,
{
    let mut asking = JoinSet::new();
    for (index, endpoint) in access.endpoints.iter().enumerate() {
        let answer = ask(endpoint.clone(), access.clone());
        asking.spawn(async move { (index, answer.await) });
    }
    let (mut answers, mut tried) = (BTreeMap::new(), BTreeMap::new());
    // Each call has its own timeout, so no deadline is needed before the first answer.
    let mut end = None;
    loop {
        let next = match end {
            None => asking.join_next().await,
            Some(end) => timeout_at(end, asking.join_next()).await.unwrap_or(None),
        };
        match next {
            None => break,
            Some(Ok((index, Ok(answer)))) => {
                if is_enough(&answer) {
                    end.get_or_insert_with(|| Instant::now() + GRACE);
                }
                answers.insert(index, answer);
            }
            Some(Ok((index, Err(error)))) => drop(tried.insert(index, Failure::from(error))),
            Some(Err(_)) => {}
        }
    }
    (answers, tried.into_values().collect())
}
