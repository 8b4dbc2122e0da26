//! Starts a learner a second time if it has missed its own registration.
//!
//! A member serves once it has applied the entry that publishes its name. If that entry is inside the
//! snapshot which the leader sends, the learner never sees it, and proposes it again only after 7 s.
//! A new process does so at once. The kubelet starts a container again without a back-off only the
//! first time, so this is done at most once.

use std::path::Path;
use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Connection, Membership};
use etcdha_formats::datadir::snap_index;
use etcdha_host::files;
use etcdha_host::node::Node;
use etcdha_host::processes::{self, Stop};
use etcdha_model::EtcdVersion;
use etcdha_model::etcd::{ClusterError, MemberStatus};
use tokio::time::{Instant, sleep};

use super::static_pod::running_etcd;
use crate::error::StepError;

/// Later than this after it has begun to listen, the learner's own retry comes as soon as a restart would end.
const WORTHWHILE: Duration = Duration::from_millis(3500);

/// Time for a learner that has not missed its registration to begin serving.
const GRACE: Duration = Duration::from_millis(300);

/// A snapshot that is further behind is one that the learner has made itself, while it replays the log.
const MAX_LAG: u64 = 2000;

const INTERVAL: Duration = Duration::from_millis(100);

/// Ends the learner's process once it has the leader's snapshot. The caller stops waiting for this
/// as soon as the learner serves.
pub(super) async fn after_snapshot(
    access: &ClusterAccess,
    node: &Node,
    data_dir: &Path,
    listening: Instant,
) -> Result<(), StepError> {
    let index = loop {
        if !processes::can_stop(&node.host) || listening.elapsed() > WORTHWHILE {
            return Ok(());
        }
        match installed_snapshot(&files::list(node.path(data_dir.join("member/snap")))?) {
            Some(index) => break index,
            None => sleep(INTERVAL).await,
        }
    };
    let (voter, ()) = tokio::join!(status_of_voter(access), sleep(GRACE));
    let voter = voter?;
    let release = voter.version.parse::<EtcdVersion>();
    if release.is_ok_and(|it| it.survives_kill()) && voter.raft_index < index + MAX_LAG {
        for process in running_etcd(node)? {
            tracing::info!(
                "{}: starting the learner again, now that it has its data",
                node.name
            );
            processes::stop(&node.host, &process, Stop::Terminate)?;
        }
    }
    Ok(())
}

/// Asks only the voters, because the learner would not answer.
async fn status_of_voter(access: &ClusterAccess) -> Result<MemberStatus, ClusterError> {
    let members = Membership::new(access).list().await?;
    let voters = members.into_iter().filter(|it| !it.is_learner);
    let urls = Vec::from_iter(voters.flat_map(|it| it.client_urls));
    Connection::to_any(&urls, access).await?.status().await
}

/// Returns the index of the newest raft snapshot, unless a database that was received has yet to be
/// moved into its place.
fn installed_snapshot(names: &[String]) -> Option<u64> {
    let is_pending = |name: &String| name.ends_with(".snap.db") || name.starts_with("tmp");
    let indices = names.iter().filter_map(|name| snap_index(name));
    indices.max().filter(|_| !names.iter().any(is_pending))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_counts_once_its_database_is_in_place() {
        let index =
            |names: &str| installed_snapshot(&Vec::from_iter(names.split(' ').map(Into::into)));
        let snap = "0000000000000002-00000000000000ff.snap";
        assert_eq!(index("db"), None);
        assert_eq!(index(&format!("{snap} 00000000000000ff.snap.db db")), None);
        assert_eq!(index(&format!("{snap} db")), Some(255));
    }
}
