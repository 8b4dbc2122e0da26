//! What is left: every disk that can be reached, and how far its log goes. Changes nothing.

use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::{self, ClusterAccess, Connection};
use crate::datadir::bolt::ReadAt;
use crate::datadir::wal::{LogEnd, log_end};
use crate::model::{ClusterId, ClusterSpec, FORGOTTEN_PROMOTIONS, MemberId, MemberSpec, NodeName};
use crate::node::{HostFile, LocalNode};
use crate::ops::cluster_restore::members_in;
use crate::ops::host_identity;
use crate::ops::member_files::MemberFiles;
use crate::ops::node_files::{local_node, starter};
use crate::sys::files::{self, FileError};
use crate::sys::look;

/// For so long a log is watched: Kubernetes renews its leases more often.
const GROWTH: Duration = Duration::from_secs(10);

/// A member's data on its host.
#[derive(Clone, Debug)]
pub struct Survivor {
    /// Its node.
    pub node: NodeName,
    /// Its id.
    pub id: MemberId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// The last entry of its log.
    pub end: LogEnd,
    /// Bytes of its database.
    pub db_size: u64,
    /// Ids of the members in its database of whom a majority has every acknowledged write.
    pub voters: Vec<u64>,
    /// True where members talk to each other without TLS.
    pub has_plain_peers: bool,
    /// True where an etcd uses the data now.
    pub runs: bool,
    /// What starts it, and where its data is.
    pub files: MemberFiles,
}

impl Survivor {
    /// True where its database knows no other voter.
    pub(super) fn is_alone(&self) -> bool {
        self.voters == [self.id.0]
    }

    /// How far its log goes, for a plan's list of what was checked. Later runs look for these words in the receipt.
    pub fn reach(&self) -> String {
        let LogEnd { term, index } = self.end;
        format!("log of {} to term {term}, index {index}", self.node)
    }
}

/// What was found.
#[derive(Clone, Debug, Default)]
pub struct Looked {
    /// The disks that can be read.
    pub survivors: Vec<Survivor>,
    /// Nodes without data that can be read, and why.
    pub lost: Vec<(NodeName, String)>,
    /// Those of them that can't be reached.
    pub away: Vec<NodeName>,
    /// Those of them that lack what etcd starts with, too.
    pub bare: Vec<NodeName>,
    /// True where a quorum answers after all.
    pub has_quorum: bool,
    /// An etcd whose log grows, and why it can't be asked.
    pub silent: Option<(NodeName, String)>,
}

/// Looks at every member of the cluster file. Of those in `started_empty`, a cluster of their own does not count.
///
/// # Errors
/// A file that is there and can't be read.
pub async fn observe(
    spec: &ClusterSpec,
    started_empty: &[NodeName],
    backup_dir: &Path,
    access: &ClusterAccess,
) -> Result<Looked, FileError> {
    let (mut looked, mut has_strays) = (Looked::default(), false);
    for member in spec.etcd_members() {
        let name = member.name.clone();
        if let Err(refusal) = host_identity::demand_running(spec, [member]) {
            looked.away.push(name.clone());
            looked.lost.push((name, refusal.what));
            continue;
        }
        let found = match MemberFiles::look(spec, member, backup_dir)? {
            Ok(found) => found,
            Err(why) => {
                looked.lost.push((name, why));
                continue;
            }
        };
        let can_start = match &found.pod {
            Some(pod) => pod.missing.is_empty(),
            None => local_node(member).read(&starter(spec, member))?.is_some(),
        };
        match survivor(spec, member, found)? {
            Ok(survivor) if survivor.is_alone() && started_empty.contains(&name) => {
                has_strays = true;
                looked
                    .lost
                    .push((name, "it has started on an empty disk".into()));
            }
            Ok(survivor) => looked.survivors.push(survivor),
            Err(why) => {
                looked.bare.extend((!can_start).then(|| name.clone()));
                looked.lost.push((name, why));
            }
        }
    }
    // A stray has the old ids and a quorum of its own, so only the survivors can tell.
    if !has_strays {
        let view = cluster::observe_settled(access).await;
        looked.has_quorum = view.is_ok_and(|view| view.has_quorum);
    }
    ask(spec, &mut looked, access).await?;
    Ok(looked)
}

/// Asks every etcd that still runs whether it has a leader. One that has just started without a quorum answers nobody, and so does
/// one behind a firewall, or with another CA than we were told: whose log grows is given writes by a leader.
async fn ask(
    spec: &ClusterSpec,
    looked: &mut Looked,
    access: &ClusterAccess,
) -> Result<(), FileError> {
    let mut silent = Vec::new();
    for survivor in looked.survivors.iter().filter(|it| it.runs) {
        let Some(member) = spec.member(&survivor.node) else {
            continue;
        };
        let status = match Connection::open(&spec.client_url(member), access).await {
            Ok(connection) => connection.status().await,
            Err(error) => Err(error),
        };
        match status {
            Ok(status) => looked.has_quorum |= status.leader.is_some(),
            Err(error) => silent.push((survivor, local_node(member), error.to_string())),
        }
    }
    if silent.is_empty() || looked.has_quorum {
        return Ok(());
    }
    sleep(GROWTH).await;
    for (survivor, node, why) in silent {
        if end_of(&node, &survivor.files.log_dir())? > Some(survivor.end) {
            looked.silent = Some((survivor.node.clone(), why));
        }
    }
    Ok(())
}

fn survivor(
    spec: &ClusterSpec,
    member: &MemberSpec,
    found: MemberFiles,
) -> Result<Result<Survivor, String>, FileError> {
    let node = local_node(member);
    let place = found.data_dir.display();
    let Some((id, cluster_id)) = found.data_of else {
        return Ok(Err(format!("{place} holds no member")));
    };
    let database = node.local(&found.data_dir.join("member/snap/db"));
    let Some(about) = look::at(&database)? else {
        return Ok(Err(format!("{place} has no database")));
    };
    let Some(end) = end_of(&node, &found.log_dir())? else {
        return Ok(Err(format!("the log of {place} holds nothing")));
    };
    let members = members_in(&database).unwrap_or_default();
    // Some releases leave promoted members in the database as learners. They allow one real learner, and a majority of the voters
    // and that one still meets every majority of the voters.
    let may_all_vote = spec.etcd.version.has_fault(FORGOTTEN_PROMOTIONS);
    let mut urls = members.iter().flat_map(|member| &member.peer_urls);
    Ok(Ok(Survivor {
        node: member.name.clone(),
        id,
        cluster_id,
        end,
        db_size: about.size,
        has_plain_peers: urls.any(|url| url.starts_with("http:")),
        voters: members
            .iter()
            .filter(|it| !it.is_learner || may_all_vote)
            .map(|it| it.id)
            .collect(),
        runs: files::is_locked(&database)?,
        files: found,
    }))
}

/// The last entry of the whole log: a segment that was just begun holds none yet.
fn end_of(node: &LocalNode, log: &Path) -> Result<Option<LogEnd>, FileError> {
    let directory = node.local(log);
    let mut names = files::list(&directory)?;
    names.retain(|name| name.ends_with(".wal"));
    for name in names.iter().rev() {
        let path = directory.join(name);
        let file = HostFile::open(&path)?;
        let found = log_end(Whole { file, at: 0 });
        let found = found.map_err(|source| FileError {
            doing: "read",
            path,
            source,
        })?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// A host's file from its beginning to its end.
pub(super) struct Whole {
    pub(super) file: HostFile,
    pub(super) at: u64,
}

impl Read for Whole {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let left = self.file.size()?.saturating_sub(self.at);
        let length = usize::try_from(left).unwrap_or(usize::MAX).min(into.len());
        self.file.read_exact_at(&mut into[..length], self.at)?;
        self.at += length as u64;
        Ok(length)
    }
}
