//! The questions that an observation asks of one endpoint or one member.
//!
//! Invariant: all questions of an observation share their connections and one deadline.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use etcdha_model::etcd::{ClusterError, ErrorClass, Evidence, Failure, MemberInfo, MemberView};
use etcdha_model::{ClientUrl, ClusterId, MemberId, Revision};
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::access::ClusterAccess;
use super::connection::Connection;

/// The result of one task.
pub(super) enum TaskResult {
    /// An endpoint's cluster, and possibly its member list.
    Endpoint {
        url: ClientUrl,
        cluster: Option<ClusterId>,
        /// The member that answers there and its revision, if its status was requested.
        member: Option<(MemberId, Revision)>,
        listed: Option<Vec<MemberInfo>>,
        /// True if the list is linearizable.
        is_linearizable: bool,
        /// Why there is no list.
        why: Option<Failure>,
    },
    /// A listed member has answered or not.
    Member(ClusterId, Box<MemberView>),
}

/// A pending or established connection, or the reason why connecting failed.
type ConnectionSlot = Arc<OnceCell<Result<Connection, Failure>>>;

/// The connections of one observation: one per URL, all with the same deadline.
#[derive(Clone)]
pub(super) struct ConnectionCache {
    access: Arc<ClusterAccess>,
    end: Instant,
    made: Arc<Mutex<HashMap<ClientUrl, ConnectionSlot>>>,
}

impl ConnectionCache {
    pub(super) fn new(access: &ClusterAccess) -> Self {
        Self {
            access: Arc::new(access.clone()),
            end: Instant::now() + access.timeout,
            made: Arc::default(),
        }
    }

    pub(super) fn left(&self) -> Duration {
        self.end.saturating_duration_since(Instant::now())
    }

    pub(super) async fn open(&self, url: &ClientUrl) -> Result<Connection, Failure> {
        let cell = {
            let mut made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
            made.entry(url.clone()).or_default().clone()
        };
        let opening = || async {
            let opening = Connection::open(url, &self.access);
            match tokio::time::timeout_at(self.end, opening).await {
                Ok(opened) => opened.map_err(Failure::from),
                Err(_) => Err(ClusterError::Connect {
                    endpoint: url.clone(),
                    cause: format!("no answer within {:?}", self.access.timeout),
                    rejection: None,
                }
                .into()),
            }
        };
        let connection = cell.get_or_init(opening).await.clone()?;
        Ok(connection.with_timeout(self.left()))
    }
}

pub(super) async fn local_view(connections: &ConnectionCache, url: ClientUrl) -> TaskResult {
    let connection = match connections.open(&url).await {
        Ok(connection) => connection,
        Err(why) => return endpoint_failed(url, why),
    };
    let (status, list) = tokio::join!(connection.status(), connection.member_list_local());
    let cluster = match (&list, &status) {
        (Ok((cluster, _)), _) => Some(*cluster),
        (_, Ok(status)) => Some(status.cluster_id),
        _ => None,
    };
    let (listed, why) = match list {
        Ok((_, members)) => (Some(members), None),
        Err(error) => (None, Some(error.into())),
    };
    TaskResult::Endpoint {
        url,
        cluster,
        member: status
            .ok()
            .map(|status| (status.member_id, status.revision)),
        why,
        listed,
        is_linearizable: false,
    }
}

/// Requests the linearizable member list.
pub(super) async fn linearizable_view(connections: &ConnectionCache, url: ClientUrl) -> TaskResult {
    let connection = match connections.open(&url).await {
        Ok(connection) => connection,
        Err(why) => return endpoint_failed(url, why),
    };
    match connection.member_list().await {
        Ok((cluster, members)) => TaskResult::Endpoint {
            url,
            cluster: Some(cluster),
            member: None,
            listed: Some(members),
            is_linearizable: true,
            why: None,
        },
        Err(error) => endpoint_failed(url, error.into()),
    }
}

fn endpoint_failed(url: ClientUrl, why: Failure) -> TaskResult {
    TaskResult::Endpoint {
        url,
        cluster: None,
        member: None,
        listed: None,
        is_linearizable: false,
        why: Some(why),
    }
}

pub(super) fn unreachable_member(info: MemberInfo, why: Failure) -> MemberView {
    MemberView {
        info,
        status: Err(why.message.clone()),
        read: Err(why.message),
        seen_at: None,
        evidence: Evidence {
            error_class: ErrorClass::of(why.rejection),
            ..Evidence::default()
        },
    }
}

pub(super) async fn query_member(
    info: MemberInfo,
    cluster: ClusterId,
    opened: Result<Connection, Failure>,
) -> MemberView {
    let connection = match opened {
        Ok(connection) => connection,
        Err(why) => return unreachable_member(info, why),
    };
    let reading = async {
        if info.is_learner {
            return (
                Err(Failure::other("a learner serves no linearizable reads")),
                None,
            );
        }
        let start = Instant::now();
        let read = connection
            .linearizable_read()
            .await
            .map(|_| start.elapsed());
        // After such a read the member has applied every change of members.
        let own_list = match &read {
            Err(error) if !error.is_denial() => None,
            _ => connection.member_list_local().await.ok(),
        };
        (
            read.map_err(Failure::from),
            own_list.map(|(_, members)| members),
        )
    };
    let (status, (read, own_list)) = tokio::join!(connection.status(), reading);
    let url = &connection.endpoint;
    let status = status.map_err(Failure::from);
    let failure = status.as_ref().err().or(read.as_ref().err());
    let error_class = failure.map_or(ErrorClass::Unclassified, |it| ErrorClass::of(it.rejection));
    match status {
        Ok(status) if status.cluster_id != cluster => {
            let why = format!("{url} answers for another cluster: {}", status.cluster_id);
            unreachable_member(info, Failure::other(why))
        }
        Ok(status) if status.member_id != info.id => {
            let why = format!("another member answers at {url}: {}", status.member_id);
            let mut member = unreachable_member(info, Failure::other(why));
            member.evidence.answered_by = Some(status.member_id);
            member
        }
        status => MemberView {
            evidence: Evidence {
                // Without a status it is unknown whose list that is.
                own_list: own_list.filter(|_| status.is_ok()),
                error_class,
                ..Evidence::default()
            },
            info,
            status: status.map_err(|failure| failure.message),
            read: read.map_err(|failure| failure.message),
            seen_at: None,
        },
    }
}

/// Queries a member at its client URLs. One of them may be a load balancer's or the loopback address,
/// where another member answers.
pub(super) async fn query_advertised(
    info: MemberInfo,
    cluster: ClusterId,
    connections: &ConnectionCache,
) -> MemberView {
    let opened = open_member(&info, connections).await;
    let first = query_member(info.clone(), cluster, opened).await;
    if first.evidence.answered_by.is_none() || info.client_urls.len() == 1 {
        return first;
    }
    let mut asking = JoinSet::new();
    for url in &info.client_urls {
        let (connections, url, info) = (connections.clone(), url.clone(), info.clone());
        asking
            .spawn(async move { query_member(info, cluster, connections.open(&url).await).await });
    }
    while let Some(Ok(member)) = asking.join_next().await {
        if member.status.is_ok() {
            return member;
        }
    }
    first
}

/// Connects to the first of a member's client URLs that answers.
async fn open_member(
    info: &MemberInfo,
    connections: &ConnectionCache,
) -> Result<Connection, Failure> {
    let mut opening = JoinSet::new();
    for (index, url) in info.client_urls.iter().enumerate() {
        let (connections, url) = (connections.clone(), url.clone());
        opening.spawn(async move { (index, connections.open(&url).await) });
    }
    let mut failed = BTreeMap::new();
    while let Some(Ok((index, opened))) = opening.join_next().await {
        match opened {
            Ok(connection) => return Ok(connection),
            Err(why) => drop(failed.insert(index, why)),
        }
    }
    let last = failed.pop_last().map(|(_, why)| why);
    Err(last
        .unwrap_or_else(|| Failure::other("it has not started: it has published no client URL")))
}
