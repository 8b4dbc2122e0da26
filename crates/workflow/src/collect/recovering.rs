//! Finds out which hosts have data, and whether there is a quorum after all. Changes nothing.

use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use etcdha_clients::etcd::{self, ClusterAccess, Connection};
use etcdha_formats::datadir::bolt::ReadAt;
use etcdha_formats::datadir::wal::{LogEnd, log_end};
use etcdha_host::HostPath;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::members_in;
use etcdha_host::node::{HostFile, Node};
use etcdha_inventory::recovering::{RecoveryObservation, Survivor};
use etcdha_inventory::supervisor::MemberFiles;
use etcdha_model::NodeName;
use etcdha_planner::guards::health::{ensure_user_is_accepted, rejected_by};
use rustix::io::Errno;
use tokio::time::sleep;

use crate::Cluster;
use crate::hosts::etcd_setup::unit as etcd_unit;
use crate::hosts::identity;
use crate::hosts::installed::locate_member;

/// How long a log is watched for growth. Kubernetes renews its leases more often than this.
const GROWTH_WINDOW: Duration = Duration::from_secs(10);

/// Inspects every member of the cluster file. A one-member cluster on a node in `started_empty` is
/// ignored.
///
/// # Errors
/// If an existing file can't be read.
pub async fn observe(
    spec: &Cluster,
    started_empty: &[NodeName],
    backup_dir: &Path,
    access: &ClusterAccess,
) -> Result<RecoveryObservation, FileError> {
    let (mut observation, mut has_strays) = (RecoveryObservation::default(), false);
    for member in spec.etcd_members() {
        let name = member.name.clone();
        if let Err(refusal) = identity::ensure_running(spec, [member]) {
            observation.unreachable.push(name.clone());
            observation.lost.push((name, refusal.what));
            continue;
        }
        let found = match locate_member(spec, member, backup_dir)? {
            Ok(found) => found,
            Err(why) => {
                observation.lost.push((name, why));
                continue;
            }
        };
        let can_start = match &found.pod {
            Some(pod) => pod.missing.is_empty(),
            None if found.unit.is_none() => false,
            None => etcd_unit::find(&spec.node(member), &spec.etcd.service.unit)?
                .is_some_and(|unit| unit.missing.is_empty()),
        };
        let survivor = survivor(&spec.node(member), &found)?;
        observation.hosts.push((name.clone(), found));
        match survivor {
            Ok(survivor) if survivor.members.len() <= 1 && started_empty.contains(&name) => {
                has_strays = true;
                observation
                    .lost
                    .push((name, "it has started on an empty disk".into()));
            }
            Ok(survivor) => observation.survivors.push(survivor),
            Err(why) => {
                observation
                    .without_etcd_files
                    .extend((!can_start).then(|| name.clone()));
                observation.lost.push((name, why));
            }
        }
    }
    // A member that started empty has the old IDs and its own quorum, so query only the survivors.
    if !has_strays && let Ok(view) = etcd::observe_settled(access).await {
        observation.has_quorum = view.has_quorum;
        observation.rejected = ensure_user_is_accepted(&view).err();
    }
    check_for_leader(spec, &mut observation, access).await?;
    Ok(observation)
}

/// Asks every running etcd whether it has a leader. One that has just started without a quorum does
/// not respond, but neither does one behind a firewall. A growing log tells them apart: it shows
/// that a leader is sending writes.
async fn check_for_leader(
    spec: &Cluster,
    observation: &mut RecoveryObservation,
    access: &ClusterAccess,
) -> Result<(), FileError> {
    let mut unresponsive = Vec::new();
    for survivor in observation.survivors.iter().filter(|it| it.is_running) {
        let Some(member) = spec.member(&survivor.node) else {
            continue;
        };
        let status = match Connection::open(&spec.client_url(member), access).await {
            Ok(connection) => connection.status().await,
            Err(error) => Err(error),
        };
        match status {
            Ok(status) => observation.has_quorum |= status.leader.is_some(),
            Err(error) => unresponsive.push((survivor, spec.node(member), error)),
        }
    }
    if !observation.has_quorum {
        observation.rejected = unresponsive.iter().find_map(|(survivor, _, error)| {
            let name = survivor.node.as_str();
            Some(rejected_by(name, error.rejection()?, &error.to_string()))
        });
    }
    if unresponsive.is_empty() || observation.has_quorum {
        return Ok(());
    }
    sleep(GROWTH_WINDOW).await;
    for (survivor, node, why) in unresponsive {
        if read_log_end(&node.path(&survivor.log_dir))? > Some(survivor.end) {
            observation.unresponsive = Some((survivor.node.clone(), why.to_string()));
        }
    }
    Ok(())
}

fn survivor(node: &Node, found: &MemberFiles) -> Result<Result<Survivor, String>, FileError> {
    let snap_dir = found.data_dir.join("member/snap");
    let database = node.path(snap_dir.join("db"));
    let log_dir = node.path(found.log_dir());
    let members = members_in(&database)?.unwrap_or_default();
    let has_log = files::list(&log_dir)?.iter().any(|it| it.ends_with(".wal"));
    if members.is_empty() && !has_log {
        return Ok(Err(format!("{} holds no member", found.data_dir.display())));
    }
    Ok(Ok(Survivor {
        node: node.name.clone(),
        identity: found.data_identity,
        end: read_log_end(&log_dir)?.unwrap_or_default(),
        members: members.iter().map(|member| member.id).collect(),
        is_running: files::is_locked(&database)?,
        snap_dir,
        log_dir: found.log_dir(),
    }))
}

/// Returns the last entry of the whole log. A newly created segment has no entries yet.
pub(crate) fn read_log_end(log: &HostPath) -> Result<Option<LogEnd>, FileError> {
    let mut names = files::list(log)?;
    names.retain(|name| name.ends_with(".wal"));
    for name in names.iter().rev() {
        let path = log.join(name);
        let file = HostFile::open(&path)?;
        let found = log_end(io::BufReader::new(HostFileReader { file, at: 0 }));
        let found = found.map_err(|source| path.error("read", source));
        match found {
            Ok(None) => {}
            Err(error) if is_media_error(&error) => {}
            found => return found,
        }
    }
    Ok(None)
}

/// True if the disk or its file system is damaged, as opposed to a failure to reach it.
pub(crate) fn is_media_error(error: &FileError) -> bool {
    let errno = Errno::from_io_error(&error.source);
    matches!(errno, Some(Errno::IO | Errno::UCLEAN | Errno::BADMSG))
}

/// A sequential reader of a host's file.
struct HostFileReader {
    file: HostFile,
    at: u64,
}

impl Read for HostFileReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let left = self.file.size()?.saturating_sub(self.at);
        let length = usize::try_from(left).unwrap_or(usize::MAX).min(into.len());
        self.file.read_exact_at(&mut into[..length], self.at)?;
        self.at += length as u64;
        Ok(length)
    }
}
