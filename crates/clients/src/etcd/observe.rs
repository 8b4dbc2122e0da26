//! Observes a whole cluster by querying every endpoint and every member concurrently.
//!
//! Invariant: however many are unreachable, an observation takes no longer than one call's timeout,
//! and it identifies the cluster of every endpoint that answers.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use etcdha_model::etcd::{
    Alarm, ClusterError, ClusterView, Failure, MemberInfo, MemberView, OtherCluster,
};
use etcdha_model::{ClientUrl, ClusterId, MemberId, Revision};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::access::ClusterAccess;
use super::queries::{
    ConnectionCache, TaskResult, linearizable_view, local_view, query_advertised, query_member,
    unreachable_member,
};
use etcdha_model::etcd::{compare_member_lists, most_credible, real_cluster};

/// The minimum timeout for listing alarms, which comes last and uses a member that just answered.
const ALARM_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest that an election takes: a few of etcd's election timeouts, one second by default.
const ELECTION: Duration = Duration::from_secs(6);

/// The interval between observations while waiting for an election.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Queries every member of the cluster behind `access`.
///
/// # Errors
/// [`ClusterError::NoEndpointAnswers`] if no endpoint returns a member list;
/// [`ClusterError::SeveralClusters`] if the endpoints belong to different clusters, because a
/// change must not go to whichever answers first.
pub async fn observe(access: &ClusterAccess) -> Result<ClusterView, ClusterError> {
    of_one_cluster(
        observe_with(access, Endpoints::Advertised, None).await?,
        access,
    )
}

fn of_one_cluster(view: ClusterView, access: &ClusterAccess) -> Result<ClusterView, ClusterError> {
    if view.foreign().next().is_some() {
        return Err(view.several_clusters(&access.endpoints));
    }
    Ok(view)
}

/// Like [`observe`], but waits for an election: just after a member dies, nobody has a quorum.
///
/// # Errors
/// As [`observe`].
pub async fn observe_settled(access: &ClusterAccess) -> Result<ClusterView, ClusterError> {
    of_one_cluster(observe_all_settled(access, None).await?, access)
}

/// Like [`observe_settled`], but includes endpoints of other clusters in the result. `restored` is
/// the cluster that the latest restore created, which is preferred to any other.
///
/// # Errors
/// [`ClusterError::NoEndpointAnswers`].
pub async fn observe_all_settled(
    access: &ClusterAccess,
    restored: Option<ClusterId>,
) -> Result<ClusterView, ClusterError> {
    let begin = Instant::now();
    loop {
        let view = observe_confirmed(access, Endpoints::Advertised, restored).await?;
        // An alarm makes every member look unhealthy, and no election will clear it.
        // An election may also end between the request for the list and those to the members.
        let has_majority = view.quorum_status().fault_tolerance().is_some()
            || view.members.iter().any(MemberView::is_leftover);
        let is_settled = (view.has_quorum && has_majority) || !view.alarms.is_empty();
        if is_settled || begin.elapsed() >= ELECTION {
            return Ok(view);
        }
        pause(access).await;
    }
}

/// Observes for read-only commands: endpoints of other clusters are included in the result, and a
/// member may answer at an endpoint that it does not advertise, such as a tunnel.
///
/// # Errors
/// [`ClusterError::NoEndpointAnswers`].
pub async fn observe_all(
    access: &ClusterAccess,
    restored: Option<ClusterId>,
) -> Result<ClusterView, ClusterError> {
    observe_confirmed(access, Endpoints::Any, restored).await
}

/// Observes a second time if the members disagree, because a change of members may have fallen
/// between their answers.
async fn observe_confirmed(
    access: &ClusterAccess,
    endpoint_choice: Endpoints,
    restored: Option<ClusterId>,
) -> Result<ClusterView, ClusterError> {
    let view = Box::pin(observe_with(access, endpoint_choice, restored)).await?;
    if !view.members.iter().any(MemberView::disagrees) {
        return Ok(view);
    }
    pause(access).await;
    Box::pin(observe_with(access, endpoint_choice, restored)).await
}

/// Waits while the cluster changes. Its hosts may change with it.
async fn pause(access: &ClusterAccess) {
    tokio::time::sleep(POLL_INTERVAL).await;
    access.hosts.forget_answers();
}

/// The endpoints at which members are queried.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Endpoints {
    /// Their advertised URLs, which other members and clients use.
    Advertised,
    /// Those, and the endpoints that the user named.
    Any,
}

async fn observe_with(
    access: &ClusterAccess,
    endpoint_choice: Endpoints,
    restored: Option<ClusterId>,
) -> Result<ClusterView, ClusterError> {
    let mut observer = Observer::new(access, endpoint_choice);
    for endpoint in &access.endpoints {
        observer.query_endpoint(endpoint);
    }
    while let Some(result) = observer.tasks.join_next().await {
        if let Ok(result) = result {
            observer.record(result);
        }
    }
    observer.finish(restored).await
}

/// A member list, and whether it is linearizable.
struct MemberList {
    members: Vec<MemberInfo>,
    is_linearizable: bool,
}

impl MemberList {
    fn has_several_voters(&self) -> bool {
        self.members
            .iter()
            .filter(|member| !member.is_learner)
            .count()
            > 1
    }

    /// On an empty disk, kubeadm's first member bootstraps its cluster again, with the same ids. So
    /// a single member's linearizable list ranks below another member's local list of several.
    fn rank(&self) -> (bool, bool, bool) {
        let is_shared = self.is_linearizable && self.members.len() > 1;
        (
            is_shared,
            !is_shared && self.has_several_voters(),
            self.is_linearizable,
        )
    }
}

struct Observer<'a> {
    access: &'a ClusterAccess,
    endpoint_choice: Endpoints,
    connections: ConnectionCache,
    tasks: JoinSet<TaskResult>,
    cluster_of: HashMap<ClientUrl, ClusterId>,
    lists: BTreeMap<ClusterId, MemberList>,
    /// Endpoints whose member is a one-member cluster with its own quorum.
    alone: HashMap<ClientUrl, MemberInfo>,
    revisions: HashMap<ClientUrl, Revision>,
    queried: BTreeSet<(ClusterId, MemberId, bool, String)>,
    answers: Vec<(ClusterId, MemberView)>,
    errors: BTreeMap<usize, Failure>,
}

impl<'a> Observer<'a> {
    fn new(access: &'a ClusterAccess, endpoint_choice: Endpoints) -> Self {
        Self {
            access,
            endpoint_choice,
            connections: ConnectionCache::new(access),
            tasks: JoinSet::new(),
            cluster_of: HashMap::new(),
            lists: BTreeMap::new(),
            alone: HashMap::new(),
            revisions: HashMap::new(),
            queried: BTreeSet::new(),
            answers: Vec::new(),
            errors: BTreeMap::new(),
        }
    }

    /// Queries an endpoint twice concurrently: for its local view, which comes quickly, and for the
    /// linearizable one, which never comes without a quorum.
    fn query_endpoint(&mut self, url: &ClientUrl) {
        let (connections, own) = (self.connections.clone(), url.clone());
        self.tasks
            .spawn(async move { local_view(&connections, own).await });
        let (connections, url) = (self.connections.clone(), url.clone());
        self.tasks
            .spawn(async move { linearizable_view(&connections, url).await });
    }

    fn record(&mut self, result: TaskResult) {
        match result {
            TaskResult::Member(cluster, member) => {
                self.query_members(
                    cluster,
                    member.evidence.own_list.as_deref().unwrap_or_default(),
                );
                self.answers.push((cluster, *member));
            }
            TaskResult::Endpoint {
                url,
                cluster,
                member,
                listed,
                is_linearizable,
                why,
            } => {
                if let Some(why) = why {
                    let named_endpoints = self.access.endpoints.iter();
                    let index = named_endpoints.take_while(|other| **other != url).count();
                    self.errors.insert(index, why);
                }
                let Some(cluster) = cluster else { return };
                self.cluster_of.insert(url.clone(), cluster);
                self.revisions
                    .extend(member.map(|(_, revision)| (url.clone(), revision)));
                let member = member.map(|(id, _)| id);
                let Some(members) = listed else { return };
                self.query_members(cluster, &members);
                let answering = members.iter().find(|info| Some(info.id) == member);
                if let Some(info) = answering.filter(|info| !info.client_urls.contains(&url)) {
                    self.query_member_at(url.clone(), cluster, info.clone());
                }
                if let ([only], true) = (members.as_slice(), is_linearizable) {
                    self.alone.insert(url, only.clone());
                }
                let listed = MemberList {
                    members,
                    is_linearizable,
                };
                if self
                    .lists
                    .get(&cluster)
                    .is_none_or(|known| known.rank() <= listed.rank())
                {
                    self.lists.insert(cluster, listed);
                }
            }
        }
    }

    /// Queries the listed members that have not been queried yet.
    fn query_members(&mut self, cluster: ClusterId, members: &[MemberInfo]) {
        for info in members {
            let urls: Vec<_> = info.client_urls.iter().map(ToString::to_string).collect();
            if self
                .queried
                .insert((cluster, info.id, info.is_learner, urls.join(",")))
            {
                let (connections, info) = (self.connections.clone(), info.clone());
                let asking = async move {
                    let member = query_advertised(info, cluster, &connections).await;
                    TaskResult::Member(cluster, Box::new(member))
                };
                self.tasks.spawn(asking);
            }
        }
    }

    /// Queries a member at an endpoint that it does not advertise.
    fn query_member_at(&mut self, url: ClientUrl, cluster: ClusterId, info: MemberInfo) {
        if self.endpoint_choice == Endpoints::Advertised {
            return;
        }
        let connections = self.connections.clone();
        self.tasks.spawn(async move {
            let opened = connections.open(&url).await;
            let member = MemberView {
                seen_at: Some(url),
                ..query_member(info, cluster, opened).await
            };
            TaskResult::Member(cluster, Box::new(member))
        });
    }

    /// Builds the view of the real cluster among those that answered.
    async fn finish(mut self, restored: Option<ClusterId>) -> Result<ClusterView, ClusterError> {
        let mut others = self.clusters();
        let cluster = real_cluster(&others, restored);
        let listed = cluster.and_then(|cluster| Some((cluster, self.lists.remove(&cluster)?)));
        let Some((cluster_id, mut listed)) = listed else {
            let errors = self.errors.into_values().collect();
            return Err(ClusterError::NoEndpointAnswers { tried: errors });
        };
        others.retain(|other| other.cluster_id != cluster_id);
        let is_single = listed.members.len() == 1;
        // Among clusters of one member with the same id, the first is chosen, not the last to answer.
        let endpoints = self.access.endpoints.iter();
        let mut own =
            endpoints.filter(|url| is_single && self.cluster_of.get(url) == Some(&cluster_id));
        if let Some(first) = own.find_map(|url| self.alone.get(url)) {
            listed.members = vec![first.clone()];
        }
        let same_id_clusters = self.same_id_clusters(cluster_id, &listed);
        let has_own_cluster = |info: &MemberInfo| {
            let mut lone_members = same_id_clusters
                .iter()
                .flat_map(|same_id_cluster| &same_id_cluster.members);
            !is_single && lone_members.any(|it| it.id == info.id || it.peer_urls == info.peer_urls)
        };
        let answers = self
            .answers
            .iter()
            .filter(|(cluster, member)| *cluster == cluster_id && !has_own_cluster(&member.info));
        let answers: Vec<_> = answers.map(|(_, member)| member).collect();
        let has_twins = is_single && !same_id_clusters.is_empty();
        let credible = most_credible(&answers).filter(|_| listed.is_linearizable && !has_twins);
        let mut members = Vec::new();
        for info in credible.map_or(listed.members, <[_]>::to_vec) {
            members.push(if has_own_cluster(&info) {
                unreachable_member(
                    info,
                    Failure::other("it has bootstrapped a cluster of its own"),
                )
            } else {
                self.answer_of(cluster_id, info)
            });
        }
        compare_member_lists(&mut members);
        others.extend(same_id_clusters);
        members.sort_by_key(|member| (!member.info.has_started(), member.info.name.clone()));
        let has_quorum = listed.is_linearizable;
        let mut ignores_writes = false;
        let alarms = if has_quorum {
            let left = self.connections.left().max(ALARM_TIMEOUT);
            let mut listed = self.alarms(cluster_id, &others, left).await;
            // Unlike a read, this request goes through the log, as a write does. An election may
            // lose it once.
            let is_late = |it: &_| matches!(it, Some(Err(ClusterError::Timeout { .. })));
            if is_late(&listed) && members.iter().all(MemberView::is_healthy) {
                listed = self.alarms(cluster_id, &others, self.access.timeout).await;
                ignores_writes = is_late(&listed);
            }
            (listed.and_then(Result::ok)).unwrap_or_else(|| Alarm::reported_by(&members))
        } else {
            // Listing alarms needs a quorum too.
            Vec::new()
        };
        Ok(ClusterView {
            cluster_id,
            members,
            alarms,
            has_quorum,
            ignores_writes,
            others,
        })
    }

    fn answer_of(&mut self, cluster: ClusterId, info: MemberInfo) -> MemberView {
        let queried = self.answers.iter().enumerate().filter(|(_, (of, member))| {
            *of == cluster
                && member.info.id == info.id
                && member.info.is_learner == info.is_learner
                && member.info.client_urls == info.client_urls
        });
        // Prefer a successful answer, and then one at the member's own URLs.
        let best = queried.max_by_key(|(_, (_, it))| (it.status.is_ok(), it.seen_at.is_none()));
        let answer = best.map(|(index, _)| index);
        let answer = answer.map(|index| self.answers.swap_remove(index).1);
        match answer {
            Some(answer) => MemberView { info, ..answer },
            None => unreachable_member(info, Failure::other("it was not asked")),
        }
    }

    /// Every cluster that answers, by ID, in the order of the endpoints.
    fn clusters(&self) -> Vec<OtherCluster> {
        let mut clusters: Vec<OtherCluster> = Vec::new();
        for url in &self.access.endpoints {
            let Some(id) = self.cluster_of.get(url) else {
                continue;
            };
            let revision = self.revisions.get(url).copied();
            if let Some(known) = clusters.iter_mut().find(|it| it.cluster_id == *id) {
                known.endpoints.push(url.clone());
                known.revision = known.revision.max(revision);
                continue;
            }
            let listed = self.lists.get(id);
            clusters.push(OtherCluster {
                cluster_id: *id,
                endpoints: vec![url.clone()],
                members: listed.map(|it| it.members.clone()).unwrap_or_default(),
                revision,
            });
        }
        clusters
    }

    /// One-member clusters that have the same ID as this one.
    fn same_id_clusters(&self, cluster_id: ClusterId, listed: &MemberList) -> Vec<OtherCluster> {
        let endpoints = self.access.endpoints.iter();
        let same_id_clusters = endpoints.filter_map(|url| {
            let only = self.alone.get(url)?;
            // A member publishes its own client URLs, so two endpoints of one member show the same.
            let is_twin =
                matches!(&listed.members[..], [own] if own.client_urls != only.client_urls);
            let is_apart = listed.has_several_voters() || is_twin;
            (is_apart && self.cluster_of.get(url) == Some(&cluster_id)).then(|| OtherCluster {
                cluster_id,
                endpoints: vec![url.clone()],
                members: vec![only.clone()],
                revision: self.revisions.get(url).copied(),
            })
        });
        same_id_clusters.collect()
    }

    /// Returns `None` if no member can be asked.
    async fn alarms(
        &self,
        cluster: ClusterId,
        others: &[OtherCluster],
        timeout: Duration,
    ) -> Option<Result<Vec<Alarm>, ClusterError>> {
        let mut endpoints = self.access.endpoints.iter();
        let endpoint = endpoints.find(|url| {
            self.cluster_of.get(url) == Some(&cluster)
                && !others.iter().any(|it| it.endpoints.contains(url))
        });
        let connection = self.connections.open(endpoint?).await.ok()?;
        let listed = connection.with_timeout(timeout).alarms().await;
        let alarm = |(member, kind)| Alarm { member, kind };
        Some(listed.map(|alarms| alarms.into_iter().map(alarm).collect()))
    }
}
