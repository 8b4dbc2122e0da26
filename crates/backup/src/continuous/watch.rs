//! Keeps a watch on some member, and hands its revisions to the timeline.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::{Duration, Instant};

use etcdha_clients::etcd::{Connection, Watch, Watched};
use etcdha_formats::snapshot::segments::Changes;
use etcdha_host::dial::Reading;
use etcdha_model::etcd::ClusterError;
use etcdha_model::{ClientUrl, Revision};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use jiff::Timestamp;
use tokio::time::sleep;

use super::described;
use super::follower::{Follower, POLL};
use super::state::{Expected, FULL_SEGMENT_BYTES, MAX_REVISION_BYTES, Task, WatchEnd};

/// The pause between two attempts to connect.
const PAUSE: Duration = Duration::from_millis(500);

/// How often the member is asked for its revision. A host that loses power closes no connection.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// How long a watch may deliver nothing although the member has more.
const STALL: Duration = Duration::from_secs(30);

/// How long a watch is left unread while the queue is full. The member keeps its events in memory.
const FULL_TIMEOUT: Duration = Duration::from_secs(10);

/// How many leases are asked for at a time.
const CONCURRENCY: usize = 16;

impl From<ClusterError> for WatchEnd {
    fn from(error: ClusterError) -> Self {
        if error.is_stale_token() {
            Self::Expired(error.to_string())
        } else {
            Self::Lost(error.to_string())
        }
    }
}

impl Follower<'_> {
    pub(super) async fn keep_watching(&self) {
        // The members that the cluster has listed, beside the endpoints that were given.
        let mut members = Vec::new();
        let mut attempt = 0;
        loop {
            let mut endpoints = self.job.borrow().access.endpoints.clone();
            let mut others: Vec<ClientUrl> = members.clone();
            others.retain(|url| !endpoints.contains(url));
            endpoints.extend(others);
            let contact = self.state.borrow().contact;
            let Err(end) = match endpoints.get(attempt % endpoints.len().max(1)) {
                Some(endpoint) => self.watch(endpoint, &mut members).await,
                None => Err(WatchEnd::Lost("no endpoint is known".to_owned())),
            };
            self.endpoint.replace(None);
            // These may be the last writes of a cluster that is dying.
            if let Err(why) = self.close_segment() {
                self.failed(Task::Watch, why);
            }
            match end {
                // It is no failure if a token ends after it has worked.
                WatchEnd::Expired(_) if self.state.borrow().contact > contact => {}
                WatchEnd::Lost(why) | WatchEnd::Expired(why) => {
                    self.failed(Task::Watch, why);
                    attempt += 1;
                }
                WatchEnd::Broken(why) => {
                    self.state.borrow_mut().end_timeline();
                    let why = format!("{why}, so a new timeline begins");
                    self.events.warn(&format!("{}: {why}", self.location));
                }
                WatchEnd::Full => {}
            }
            sleep(PAUSE).await;
            while self.state.borrow().waiting_bytes() > self.max_waiting_bytes / 2 {
                sleep(POLL).await;
            }
        }
    }

    /// Watches one member for as long as that works.
    async fn watch(
        &self,
        endpoint: &ClientUrl,
        members: &mut Vec<ClientUrl>,
    ) -> Result<Infallible, WatchEnd> {
        let access = self.job.borrow().access.clone();
        let watched = Connection::open_with(endpoint, &access, Reading::InBatches).await?;
        // Events that are not read yet would hold up the answers on the first connection.
        let calls = Connection::open(endpoint, &access).await?;
        let (cluster, listed) = calls.member_list().await?;
        let cluster = cluster.to_string();
        if !access.endpoints.contains(endpoint) && *self.last_cluster.borrow() != cluster {
            let why = format!("{endpoint} now answers for another cluster");
            return Err(WatchEnd::Lost(why));
        }
        let voters = listed.into_iter().filter(|member| !member.is_learner);
        *members = voters.flat_map(|member| member.client_urls).collect();
        self.last_cluster.replace(cluster.clone());
        let asked = Timestamp::now();
        let current = calls.linearizable_read().await?.0;
        let from = self.state.borrow_mut().connect(&cluster, current, asked)?;
        let watch = watched.watch_all(Revision(from), MAX_REVISION_BYTES);
        let watch = watch.await?;
        self.endpoint.replace(Some(endpoint.clone()));
        tokio::select! {
            end = self.receive(watch, &calls) => end,
            end = self.probe(&calls) => end,
            never = self.record_hashes(&calls) => match never {},
        }
    }

    async fn receive(
        &self,
        mut watch: Watch<'_>,
        calls: &Connection,
    ) -> Result<Infallible, WatchEnd> {
        loop {
            let events = match watch.receive().await? {
                Watched::Events(events) => events,
                Watched::TooLarge(revision) => {
                    self.state.borrow_mut().skip(revision)?;
                    continue;
                }
                Watched::Compacted(revision) => {
                    let why = format!("the cluster has compacted up to revision {revision}");
                    return Err(WatchEnd::Broken(why));
                }
            };
            let arrived = Timestamp::now();
            let all = Changes::of_events(events).map_err(|it| WatchEnd::Lost(described(it)))?;
            let ttls = self.ttls(&all, calls).await?;
            for changes in all {
                self.state.borrow_mut().receive(&changes, &ttls, arrived)?;
                if self.of_tail(|tail| tail.segment.bytes() >= FULL_SEGMENT_BYTES) {
                    self.close_segment().map_err(WatchEnd::Lost)?;
                    self.wait_for_space().await?;
                }
            }
            // The other parts run in this task too.
            tokio::task::yield_now().await;
        }
    }

    /// Lets the uploads catch up. If they fail or take long, the watch ends.
    async fn wait_for_space(&self) -> Result<(), WatchEnd> {
        let since = Instant::now();
        while self.state.borrow().waiting_bytes() > self.max_waiting_bytes {
            let has_failed = self.state.borrow().errors.contains_key(&Task::Upload);
            if has_failed || since.elapsed() > FULL_TIMEOUT {
                return Err(WatchEnd::Full);
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Finds the TTLs of the leases that these revisions name. Each segment asks for a lease once.
    async fn ttls(
        &self,
        all: &[Changes],
        calls: &Connection,
    ) -> Result<BTreeMap<i64, i64>, ClusterError> {
        let leases: BTreeSet<i64> = all.iter().flat_map(|it| &it.leases).copied().collect();
        let asking = leases.into_iter().map(|id| async move {
            let ttl = match self.of_tail(|tail| tail.segment.lease(id)) {
                Some(ttl) => ttl,
                None => calls.granted_ttl(id).await?,
            };
            Ok::<_, ClusterError>((id, ttl))
        });
        let asking = stream::iter(asking).buffer_unordered(CONCURRENCY);
        asking.try_collect().await
    }

    /// Confirms again and again that the member has a quorum, and that the watch has all it has.
    async fn probe(&self, calls: &Connection) -> Result<Infallible, WatchEnd> {
        loop {
            let asked = Timestamp::now();
            let current = calls.linearizable_read().await?.0;
            let (mut reached, mut since) = (None, Instant::now());
            loop {
                let now = self.confirmed_revision();
                if now >= Some(current) {
                    break;
                }
                if now != reached {
                    (reached, since) = (now, Instant::now());
                } else if since.elapsed() > STALL {
                    let why = format!("the watch has delivered nothing for {STALL:?}");
                    return Err(match reached {
                        Some(_) => WatchEnd::Lost(why),
                        // A compaction has removed the rows that it would have to deliver again.
                        None => WatchEnd::Broken(why),
                    });
                }
                sleep(POLL).await;
            }
            self.state.borrow_mut().contact = asked;
            self.succeeded(Task::Watch);
            sleep(PROBE_INTERVAL).await;
        }
    }

    /// The last revision, once the member is known to have the timeline's history.
    pub(super) fn confirmed_revision(&self) -> Option<i64> {
        self.of_tail(|tail| {
            let is_confirmed = !matches!(tail.expected, Expected::Overlap(_));
            is_confirmed.then(|| tail.segment.revision())
        })
    }
}
