//! Finds out which hosts have data, and whether there is a quorum after all. Changes nothing.

use std::path::Path;
use std::time::Duration;

use etcdha_clients::etcd::{self, ClusterAccess, Connection};
use etcdha_host::files::{self, FileError};
use etcdha_host::node::{Node, log_segments, members_in, read_log_end};
use etcdha_host::parallel_map;
use etcdha_inventory::Part;
use etcdha_inventory::recovering::{RecoveryObservation, Survivor};
use etcdha_inventory::supervisor::MemberFiles;
use etcdha_model::{MemberSpec, NodeName};
use etcdha_planner::guards::health::{ensure_user_is_accepted, rejected_by};
use tokio::time::sleep;

use crate::Cluster;
use crate::hosts::etcd_setup::unit as etcd_unit;
use crate::hosts::identity;
use crate::hosts::installed::locate_member;
use crate::hosts::survey::Survey;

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
    let found = {
        let _observation = Survey::of(&[Part::Setups, Part::InstalledMembers]).begin(spec);
        parallel_map(spec.etcd_members(), |it| inspect(spec, it, backup_dir))
    };
    for (member, found) in spec.etcd_members().zip(found) {
        let name = member.name.clone();
        let (files, can_start, survivor) = match found? {
            FoundHost::Unreachable(why) => {
                observation.unreachable.push(name.clone());
                observation.lost.push((name, why));
                continue;
            }
            FoundHost::UnclearSetup(why) => {
                observation.lost.push((name, why));
                continue;
            }
            FoundHost::Member {
                files,
                can_start,
                survivor,
            } => (files, can_start, survivor),
        };
        observation.hosts.push((name.clone(), *files));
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

/// What a member's host shows.
enum FoundHost {
    Unreachable(String),
    /// Its files don't tell where the member's data is, for this reason.
    UnclearSetup(String),
    Member {
        files: Box<MemberFiles>,
        /// True if it has all files that etcd needs besides its data.
        can_start: bool,
        /// Its data, or why it has none.
        survivor: Result<Survivor, String>,
    },
}

fn inspect(spec: &Cluster, member: &MemberSpec, backup_dir: &Path) -> Result<FoundHost, FileError> {
    if let Err(refusal) = identity::ensure_running(spec, [member]) {
        return Ok(FoundHost::Unreachable(refusal.what));
    }
    let files = match locate_member(spec, member, backup_dir)? {
        Ok(files) => files,
        Err(why) => return Ok(FoundHost::UnclearSetup(why)),
    };
    let node = spec.node(member);
    let can_start = match &files.pod {
        Some(pod) => pod.missing.is_empty(),
        None if files.unit.is_none() => false,
        None => etcd_unit::find(&node, &spec.etcd.service.unit)?
            .is_some_and(|unit| unit.missing.is_empty()),
    };
    Ok(FoundHost::Member {
        survivor: survivor(&node, &files)?,
        files: Box::new(files),
        can_start,
    })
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
    let has_log = !log_segments(&log_dir)?.is_empty();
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
