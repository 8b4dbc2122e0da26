//! The state of a whole cluster, asked of every endpoint and every member at once.
//!
//! Invariant: whatever is cut off, the look takes no longer than one call may, and it is known of every
//! endpoint that answers which cluster it belongs to.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::model::{ClientUrl, ClusterId, MemberId};

use super::access::ClusterAccess;
use super::connection::Connection;
use super::error::ClusterError;
use super::member_list::MemberInfo;
use super::view::{Alarm, ClusterView, MemberView, OtherCluster};

/// Shortest time for the alarms, which are asked for last and of a member that has just answered.
const ALARM_PATIENCE: Duration = Duration::from_secs(1);

/// Longest time of an election: a few of etcd's time-outs, which are a second unless told otherwise.
const ELECTION: Duration = Duration::from_secs(6);

/// Pause between two looks meanwhile.
const LOOK_AGAIN: Duration = Duration::from_millis(300);

/// Asks every member of the cluster behind `access`.
///
/// # Errors
/// [`ClusterError::NoneAnswers`] where no endpoint gives a member list at all;
/// [`ClusterError::SeveralClusters`] where endpoints belong to different ones: whoever is about to change
/// something must not take the first that answers.
pub async fn observe(access: &ClusterAccess) -> Result<ClusterView, ClusterError> {
    let view = look(access, Ways::Published).await?;
    match view.others.is_empty() {
        true => Ok(view),
        false => Err(ClusterError::SeveralClusters {
            found: view.clusters(access),
        }),
    }
}

/// As [`observe`], for those who come right after a member has died: while the others elect a leader, nobody has a quorum.
///
/// # Errors
/// As [`observe`].
pub async fn observe_settled(access: &ClusterAccess) -> Result<ClusterView, ClusterError> {
    let begin = Instant::now();
    loop {
        let view = observe(access).await?;
        // An alarm makes every member look ill, and no election ends it.
        let is_settled = view.standing().spare().is_some() || !view.alarms.is_empty();
        if is_settled || begin.elapsed() >= ELECTION {
            return Ok(view);
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// The same for those who only look: endpoints of other clusters are among what was found, and a member may answer at an
/// endpoint that it does not publish, such as the end of a tunnel.
///
/// # Errors
/// [`ClusterError::NoneAnswers`].
pub async fn look_around(access: &ClusterAccess) -> Result<ClusterView, ClusterError> {
    look(access, Ways::Any).await
}

/// Where members are asked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ways {
    /// At the URLs that they publish, as other members and clients do.
    Published,
    /// There, and at the endpoints that were named.
    Any,
}

async fn look(access: &ClusterAccess, ways: Ways) -> Result<ClusterView, ClusterError> {
    let mut looking = Looking::new(access, ways);
    for endpoint in &access.endpoints {
        looking.greet(endpoint);
    }
    while let Some(heard) = looking.tasks.join_next().await {
        if let Ok(heard) = heard {
            looking.hear(heard);
        }
    }
    looking.finish().await
}

/// What a task has found out.
enum Heard {
    /// An endpoint says whose it is, and maybe whom it lists.
    Endpoint {
        url: ClientUrl,
        cluster: Option<ClusterId>,
        /// The member that answers there, where it was asked for that.
        member: Option<MemberId>,
        listed: Option<Vec<MemberInfo>>,
        /// True where this came through consensus.
        agreed: bool,
        /// Why there is no list.
        why: String,
    },
    /// A listed member has answered or not.
    Member(ClusterId, Box<MemberView>),
}

/// A member list, and how good it is.
struct Listed {
    members: Vec<MemberInfo>,
    agreed: bool,
}

impl Listed {
    fn has_several_voters(&self) -> bool {
        self.members
            .iter()
            .filter(|member| !member.is_learner)
            .count()
            > 1
    }

    /// On an empty disk, kubeadm's first member founds its cluster again, with the same ids. So that one member agrees with itself
    /// counts for less than what another remembers.
    fn rank(&self) -> (bool, bool, bool) {
        let is_shared = self.agreed && self.members.len() > 1;
        (
            is_shared,
            !is_shared && self.has_several_voters(),
            self.agreed,
        )
    }
}

struct Looking<'a> {
    access: &'a ClusterAccess,
    ways: Ways,
    dials: Dials,
    tasks: JoinSet<Heard>,
    belongs: HashMap<ClientUrl, ClusterId>,
    lists: BTreeMap<ClusterId, Listed>,
    /// Members that have a quorum all by themselves.
    alone: BTreeMap<ClusterId, MemberId>,
    asked: BTreeSet<(ClusterId, MemberId, String)>,
    answers: Vec<(ClusterId, MemberView)>,
    tried: BTreeMap<usize, String>,
}

impl<'a> Looking<'a> {
    fn new(access: &'a ClusterAccess, ways: Ways) -> Self {
        Self {
            access,
            ways,
            dials: Dials::new(access),
            tasks: JoinSet::new(),
            belongs: HashMap::new(),
            lists: BTreeMap::new(),
            alone: BTreeMap::new(),
            asked: BTreeSet::new(),
            answers: Vec::new(),
            tried: BTreeMap::new(),
        }
    }

    /// Asks an endpoint twice at once: what it knows by itself, which is there soon, and what is agreed on,
    /// which without a quorum never comes.
    fn greet(&mut self, url: &ClientUrl) {
        let (dials, own) = (self.dials.clone(), url.clone());
        self.tasks.spawn(async move { own_view(&dials, own).await });
        let (dials, url) = (self.dials.clone(), url.clone());
        self.tasks
            .spawn(async move { agreed_view(&dials, url).await });
    }

    fn hear(&mut self, heard: Heard) {
        match heard {
            Heard::Member(cluster, member) => self.answers.push((cluster, *member)),
            Heard::Endpoint {
                url,
                cluster,
                member,
                listed,
                agreed,
                why,
            } => {
                if !why.is_empty() {
                    let places = self.access.endpoints.iter();
                    let place = places.take_while(|other| **other != url).count();
                    self.tried.insert(place, why);
                }
                let Some(cluster) = cluster else { return };
                self.belongs.insert(url.clone(), cluster);
                let Some(members) = listed else { return };
                self.ask(cluster, &members);
                let answering = members.iter().find(|info| Some(info.id) == member);
                if let Some(info) = answering.filter(|info| !info.client_urls.contains(&url)) {
                    self.ask_at(url, cluster, info.clone());
                }
                if let ([only], true) = (members.as_slice(), agreed) {
                    self.alone.insert(cluster, only.id);
                }
                let listed = Listed { members, agreed };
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

    /// Asks the members of a list that were not asked yet.
    fn ask(&mut self, cluster: ClusterId, members: &[MemberInfo]) {
        for info in members {
            let urls: Vec<_> = info.client_urls.iter().map(ToString::to_string).collect();
            if self.asked.insert((cluster, info.id, urls.join(","))) {
                let (dials, info) = (self.dials.clone(), info.clone());
                let asking = async move {
                    let opened = open_member(&info, &dials).await;
                    let member = ask(info, cluster, opened).await;
                    Heard::Member(cluster, Box::new(member))
                };
                self.tasks.spawn(asking);
            }
        }
    }

    /// Asks a member at an endpoint that it does not publish.
    fn ask_at(&mut self, url: ClientUrl, cluster: ClusterId, info: MemberInfo) {
        if self.ways == Ways::Published {
            return;
        }
        let dials = self.dials.clone();
        self.tasks.spawn(async move {
            let opened = dials.open(&url).await;
            let member = MemberView {
                seen_at: Some(url),
                ..ask(info, cluster, opened).await
            };
            Heard::Member(cluster, Box::new(member))
        });
    }

    /// The cluster of the first endpoint that answered, in the order in which they were named.
    async fn finish(mut self) -> Result<ClusterView, ClusterError> {
        let mut answering = self.access.endpoints.iter();
        let cluster = answering.find_map(|url| {
            let cluster = self.belongs.get(url)?;
            self.lists.contains_key(cluster).then_some(*cluster)
        });
        let listed = cluster.and_then(|cluster| Some((cluster, self.lists.remove(&cluster)?)));
        let Some((cluster_id, listed)) = listed else {
            let tried = self.tried.into_values().collect();
            return Err(ClusterError::NoneAnswers { tried });
        };
        let stray = self
            .alone
            .remove(&cluster_id)
            .filter(|_| listed.has_several_voters());
        let mut members: Vec<_> = listed
            .members
            .into_iter()
            .map(|info| match stray == Some(info.id) {
                true => silent(info, "it has founded a cluster of its own".to_owned()),
                false => self.answer_of(cluster_id, info),
            })
            .collect();
        members.sort_by_key(|member| (!member.info.has_started(), member.info.name.clone()));
        let has_quorum = listed.agreed;
        let alarms = match has_quorum {
            true => self.alarms(cluster_id).await,
            // They are agreed on, too.
            false => Vec::new(),
        };
        Ok(ClusterView {
            cluster_id,
            members,
            alarms,
            has_quorum,
            others: self.others(cluster_id),
        })
    }

    fn answer_of(&mut self, cluster: ClusterId, info: MemberInfo) -> MemberView {
        let asked = self.answers.iter().enumerate().filter(|(_, (of, member))| {
            *of == cluster
                && member.info.id == info.id
                && member.info.client_urls == info.client_urls
        });
        // Best where it can be reached at its own URLs.
        let best = asked.max_by_key(|(_, (_, it))| (it.status.is_ok(), it.seen_at.is_none()));
        let answer = best.map(|(place, _)| place);
        let answer = answer.map(|place| self.answers.swap_remove(place).1);
        match answer {
            Some(answer) => MemberView { info, ..answer },
            None => silent(info, "it was not asked".to_owned()),
        }
    }

    fn others(&self, cluster: ClusterId) -> Vec<OtherCluster> {
        let mut others: Vec<OtherCluster> = Vec::new();
        for url in &self.access.endpoints {
            let Some(id) = self.belongs.get(url).filter(|id| **id != cluster) else {
                continue;
            };
            match others.iter_mut().find(|other| other.cluster_id == *id) {
                Some(other) => other.endpoints.push(url.clone()),
                None => others.push(OtherCluster {
                    cluster_id: *id,
                    endpoints: vec![url.clone()],
                }),
            }
        }
        others
    }

    async fn alarms(&self, cluster: ClusterId) -> Vec<Alarm> {
        let mut endpoints = self.access.endpoints.iter();
        let endpoint = endpoints.find(|url| self.belongs.get(url) == Some(&cluster));
        let Some(endpoint) = endpoint else {
            return Vec::new();
        };
        let Ok(connection) = self.dials.open(endpoint).await else {
            return Vec::new();
        };
        let left = self.dials.left().max(ALARM_PATIENCE);
        let alarms = connection.within(left).alarms().await.unwrap_or_default();
        alarms
            .into_iter()
            .map(|(member, kind)| Alarm { member, kind })
            .collect()
    }
}

/// A connection that is being made, or was; or why there is none.
type Dial = Arc<OnceCell<Result<Connection, String>>>;

/// Connections of one look, each made once, however many ask for it. All end at the same moment.
#[derive(Clone)]
struct Dials {
    access: Arc<ClusterAccess>,
    end: Instant,
    made: Arc<Mutex<HashMap<ClientUrl, Dial>>>,
}

impl Dials {
    fn new(access: &ClusterAccess) -> Self {
        Self {
            access: Arc::new(access.clone()),
            end: Instant::now() + access.timeout,
            made: Arc::default(),
        }
    }

    fn left(&self) -> Duration {
        self.end.saturating_duration_since(Instant::now())
    }

    async fn open(&self, url: &ClientUrl) -> Result<Connection, String> {
        let cell = {
            let mut made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
            made.entry(url.clone()).or_default().clone()
        };
        let opening = || async {
            let opening = Connection::open(url, &self.access);
            match tokio::time::timeout_at(self.end, opening).await {
                Ok(opened) => opened.map_err(|error| error.to_string()),
                Err(_) => Err(ClusterError::Connect {
                    endpoint: url.clone(),
                    cause: format!("no answer within {:?}", self.access.timeout),
                }
                .to_string()),
            }
        };
        let connection = cell.get_or_init(opening).await.clone()?;
        Ok(connection.within(self.left()))
    }
}

async fn own_view(dials: &Dials, url: ClientUrl) -> Heard {
    let connection = match dials.open(&url).await {
        Ok(connection) => connection,
        Err(why) => return unheard(url, why),
    };
    let (status, list) = tokio::join!(connection.status(), connection.member_list_own_view());
    let cluster = match (&list, &status) {
        (Ok((cluster, _)), _) => Some(*cluster),
        (_, Ok(status)) => Some(status.cluster_id),
        _ => None,
    };
    Heard::Endpoint {
        url,
        cluster,
        member: status.ok().map(|status| status.member_id),
        why: match &list {
            Ok(_) => String::new(),
            Err(error) => error.to_string(),
        },
        listed: list.ok().map(|(_, members)| members),
        agreed: false,
    }
}

/// The list through consensus.
async fn agreed_view(dials: &Dials, url: ClientUrl) -> Heard {
    let connection = match dials.open(&url).await {
        Ok(connection) => connection,
        Err(why) => return unheard(url, why),
    };
    match connection.member_list().await {
        Ok((cluster, members)) => Heard::Endpoint {
            url,
            cluster: Some(cluster),
            member: None,
            listed: Some(members),
            agreed: true,
            why: String::new(),
        },
        Err(error) => unheard(url, error.to_string()),
    }
}

fn unheard(url: ClientUrl, why: String) -> Heard {
    Heard::Endpoint {
        url,
        cluster: None,
        member: None,
        listed: None,
        agreed: false,
        why,
    }
}

fn silent(info: MemberInfo, why: String) -> MemberView {
    MemberView {
        info,
        status: Err(why.clone()),
        read: Err(why),
        seen_at: None,
    }
}

async fn ask(
    info: MemberInfo,
    cluster: ClusterId,
    opened: Result<Connection, String>,
) -> MemberView {
    let connection = match opened {
        Ok(connection) => connection,
        Err(why) => return silent(info, why),
    };
    let reading = async {
        if info.is_learner {
            return Err("a learner serves no linearizable reads".to_owned());
        }
        let start = Instant::now();
        let read = connection.linearizable_read().await;
        read.map(|_| start.elapsed())
            .map_err(|error| error.to_string())
    };
    let (status, read) = tokio::join!(connection.status(), reading);
    match status {
        Ok(status) if status.cluster_id != cluster => {
            let why = format!(
                "{} answers for another cluster: {}",
                connection.endpoint, status.cluster_id
            );
            silent(info, why)
        }
        status => MemberView {
            info,
            status: status.map_err(|error| error.to_string()),
            read,
            seen_at: None,
        },
    }
}

/// Connects to the first of a member's client URLs that answers.
async fn open_member(info: &MemberInfo, dials: &Dials) -> Result<Connection, String> {
    let mut opening = JoinSet::new();
    for (place, url) in info.client_urls.iter().enumerate() {
        let (dials, url) = (dials.clone(), url.clone());
        opening.spawn(async move { (place, dials.open(&url).await) });
    }
    let mut failed = BTreeMap::new();
    while let Some(Ok((place, opened))) = opening.join_next().await {
        match opened {
            Ok(connection) => return Ok(connection),
            Err(why) => drop(failed.insert(place, why)),
        }
    }
    let last = failed.pop_last().map(|(_, why)| why);
    Err(last.unwrap_or_else(|| "it has not started: it has published no client URL".to_owned()))
}
