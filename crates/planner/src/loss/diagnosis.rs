//! Names the repair that loses least. `restore`, `recover` and `doctor` all ask here.
//!
//! The repairs are tried in the order of what they lose. Lost files, a member that is replaced and
//! members that are started lose nothing. A recovery keeps whatever is on the disks. Only if no disk has
//! any write is the backup the best that is left.
//!
//! Invariant: a host that can't be reached may have the newest data, so it never counts as empty.

use crate::Request;
use crate::request::{Backup, WorkflowRequest};
use std::path::PathBuf;

use etcdha_inventory::Inventory;
use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::remains::{FoundData, MemberData, StartFiles};
use etcdha_model::request::{RecoverOptions, RestoreOptions};
use etcdha_model::{ClusterSpec, NodeName, Refusal, Topology};

use super::data;
use super::hosts::{Hosts, Member};
use super::lost_files::{Losses, RepairScope};
use crate::findings::Fix;

/// What brings a cluster back with the fewest lost writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    /// etcd has a quorum, and no host that was reached has lost anything.
    Nothing,
    /// Hosts have their data, but lack files.
    PutFilesBack,
    /// The others have a quorum, and these members have lost their data.
    Replace(Vec<NodeName>),
    /// A majority has its data and its files. These members of it do not run.
    Start(Vec<NodeName>),
    /// A member has no data where it is expected, or has started again empty, and its data is in
    /// another directory.
    UseMovedData {
        node: NodeName,
        expected: PathBuf,
        found: Box<FoundData>,
        /// The directory in it that etcd knows as `member`.
        member_dir: PathBuf,
        has_started_empty: bool,
    },
    /// This member runs a cluster of its own, and the data of the former one is on other hosts.
    SetEmptyStartAside(NodeName),
    /// Too few members can start, but disks have writes. These hosts lack the files to take part.
    Recover { without: Vec<NodeName> },
    /// This host has data, but no host has the files to run a member.
    RebuildFromDisks { node: NodeName, directory: PathBuf },
    /// No host that was reached has data, but these may.
    ReachHosts(Vec<NodeName>),
    /// Only the backup has the data, or the files of the masters.
    UseBackup,
}

/// Names the repair for a cluster. It needs `Part::Remains`.
///
/// # Errors
/// A host that was reached could not be read.
pub fn least_loss(inventory: &Inventory) -> Result<Repair, Refusal> {
    let hosts = Hosts::of(inventory)?;
    for member in hosts.members() {
        tracing::info!(
            node = %member.spec.name,
            data = ?member.left.data,
            start_files = ?member.left.start_files,
            lost_files = member.left.lost_files.len(),
            runs = member.left.runs,
            "found what is left of the member"
        );
    }
    let repair = first_that_works(inventory, &hosts)?;
    tracing::info!(
        ?repair,
        has_quorum = hosts.has_quorum(),
        unreachable = ?Vec::from_iter(hosts.unreachable.iter().map(|it| it.name.as_str())),
        "chose the repair that loses least"
    );
    Ok(repair)
}

/// Tries the repairs in the order of what they lose.
fn first_that_works(inventory: &Inventory, hosts: &Hosts<'_>) -> Result<Repair, Refusal> {
    if hosts
        .marker_of_present_data()
        .is_some_and(|marker| !marker.has_served)
    {
        return Ok(Repair::UseBackup);
    }
    if let Some(repair) = for_lost_masters(hosts) {
        return Ok(repair);
    }
    if Losses::of(inventory, RepairScope::default())?.are_certain() || lacks_external_files(hosts) {
        return Ok(Repair::PutFilesBack);
    }
    // The quorum may be that of a member which has started empty.
    let serves_alone = hosts.view.is_some_and(|view| view.members.len() == 1);
    if let Some(alone) = hosts
        .started_empty()
        .filter(|_| serves_alone || !hosts.has_quorum())
    {
        return Ok(Repair::SetEmptyStartAside(alone.name()));
    }
    if let Some(moved) = hosts
        .members()
        .filter(|it| it.left.has_writes())
        .find_map(|it| renamed_data(hosts, it))
    {
        return Ok(moved);
    }
    if hosts.has_quorum() {
        let lost = members_to_replace(hosts);
        return Ok(if lost.is_empty() {
            Repair::Nothing
        } else {
            Repair::Replace(lost)
        });
    }
    Ok(without_quorum(hosts))
}

/// Returns the repair for masters that are all lost while their external etcd runs.
fn for_lost_masters(hosts: &Hosts<'_>) -> Option<Repair> {
    let are_all_seen = hosts.masters().count() == hosts.spec.control_planes().count();
    if !hosts.has_separate_masters() || !are_all_seen || hosts.is_any_master_set_up() {
        return None;
    }
    // A master that has only lost /etc/kubernetes is rebuilt too, because it has no data to keep.
    let running = Vec::from_iter(hosts.holders().filter(|it| it.left.runs));
    // etcdha's own certificate may be lost with the masters, so the processes count as well.
    if !hosts.has_quorum() && !hosts.are_majority(&running) {
        return None;
    }
    let lost = hosts
        .members()
        .filter(|it| it.left.data != MemberData::Intact);
    let lost = Vec::from_iter(lost.map(|it| it.name()));
    Some(if lost.is_empty() {
        Repair::UseBackup
    } else {
        Repair::Replace(lost)
    })
}

/// Returns true if a member outside the masters has its data, but lacks files that can be put back.
fn lacks_external_files(hosts: &Hosts<'_>) -> bool {
    hosts.holders().any(|member| {
        hosts.spec.topology_of(member.spec) == Topology::External
            && member.left.is_controlled
            && member.left.owner.is_some()
            && !member.left.has_all_files()
    })
}

/// Returns the members that the cluster lists, that do not work, and whose hosts lack usable data.
fn members_to_replace(hosts: &Hosts<'_>) -> Vec<NodeName> {
    let listed = hosts.view.iter().flat_map(|view| &view.members);
    let down = Vec::from_iter(listed.filter(|listed| !listed.is_healthy()));
    let started_empty = hosts.started_empty().map(|it| it.name());
    let lost = hosts.members().filter(|member| {
        let has_lost_data =
            member.left.data != MemberData::Intact || started_empty == Some(member.name());
        has_lost_data
            && down
                .iter()
                .any(|listed| is_listed_as(hosts.spec, member.spec, listed))
    });
    lost.map(|member| member.name()).collect()
}

fn without_quorum(hosts: &Hosts<'_>) -> Repair {
    let can_start = |member: &Member<'_>| {
        member.left.data == MemberData::Intact
            && member.left.start_files == StartFiles::Present
            && member.left.lost_files.is_empty()
    };
    let startable = Vec::from_iter(hosts.holders().filter(can_start));
    if hosts.are_majority(&startable) {
        let stopped = startable.iter().filter(|member| !member.left.runs);
        return Repair::Start(stopped.map(Member::name).collect());
    }
    if let Some(moved) = moved_data(hosts) {
        return moved;
    }
    if let Some(holder) = hosts.holders().next() {
        let (complete, lacking): (Vec<_>, Vec<_>) =
            hosts.members().partition(Member::can_be_restored);
        if complete.is_empty() {
            let directory = holder.left.directory.clone();
            return Repair::RebuildFromDisks {
                node: holder.name(),
                directory,
            };
        }
        let without = lacking.iter().map(Member::name).collect();
        return Repair::Recover { without };
    }
    if hosts.unreachable.is_empty() {
        return Repair::UseBackup;
    }
    Repair::ReachHosts(hosts.unreachable.iter().map(|it| it.name.clone()).collect())
}

/// Returns [`Repair::UseMovedData`] for the first member that has its data only in another directory.
pub(crate) fn moved_data(hosts: &Hosts<'_>) -> Option<Repair> {
    hosts.members().find_map(|member| {
        let elsewhere = data::latest_own(hosts.spec, member.spec, &member.left.found);
        match elsewhere.filter(|_| !member.left.has_writes()) {
            Some(found) => Some(use_data(member, found, found.directory.join("member"))),
            None => renamed_data(hosts, member),
        }
    })
}

fn renamed_data(hosts: &Hosts<'_>, member: Member<'_>) -> Option<Repair> {
    let found = data::latest_renamed(hosts.spec, member.spec, member.left)?;
    Some(use_data(member, found, found.directory.clone()))
}

fn use_data(member: Member<'_>, found: &FoundData, member_dir: PathBuf) -> Repair {
    Repair::UseMovedData {
        node: member.name(),
        expected: member.left.directory.clone(),
        found: Box::new(found.clone()),
        member_dir,
        has_started_empty: member.left.has_writes(),
    }
}

impl Repair {
    /// Returns what the operator has to do for this repair, unless that is nothing.
    pub fn advice(&self, spec: &ClusterSpec) -> Option<Fix> {
        let backup = Backup::of(spec);
        let restore = WorkflowRequest::restore(backup.clone());
        Some(match self {
            Self::Nothing => return None,
            Self::PutFilesBack => Fix::request(WorkflowRequest::RestoreFiles(Some(backup))),
            Self::Replace(names) => {
                let mut fix = Fix::default();
                let commands =
                    Vec::from_iter(names.iter().map(|it| fix.quote(Request::replace(it))));
                Fix {
                    action: Some(commands.join(" and ")),
                    ..fix
                }
            }
            Self::Start(names) if names.is_empty() => Fix::request(WorkflowRequest::recover())
                .when("if no majority of the members comes back"),
            Self::Start(names) => {
                let names = listed(names, ", ");
                etcdha_model::advice!(
                    "start etcd on {names}; if it does not start: {}",
                    WorkflowRequest::recover()
                )
            }
            Self::UseMovedData {
                node,
                expected,
                member_dir,
                has_started_empty,
                ..
            } => {
                let (expected, found) = (expected.display(), member_dir.display());
                let swap = format!("put {found} in the place of {expected}/member");
                if *has_started_empty {
                    // A restore by hand looks the same, so the present data must survive this advice.
                    // Without the reboot, an apiserver would keep what it has read from that data.
                    etcdha_model::advice!(
                        "on {node}, stop etcd, copy {expected}/member to another disk, and {swap}, \
                         then: reboot {node}; if etcd does not start: {}",
                        restore
                    )
                    .when("unless you have replaced that data on purpose")
                } else {
                    Fix::request(restore).after(format!("on {node}, stop etcd and {swap}"))
                }
            }
            Self::SetEmptyStartAside(name) => {
                let options = RecoverOptions {
                    started_empty: Some(name.clone()),
                    ..RecoverOptions::default()
                };
                Fix::request(WorkflowRequest::Recover(options))
                    .when(format!("if {name} has started on an empty disk"))
            }
            Self::Recover { without } => Fix::request(WorkflowRequest::recover_without(without))
                .when("if no majority of the members comes back"),
            Self::RebuildFromDisks { .. } => {
                let options = RestoreOptions {
                    files_from: Some(backup),
                    ..RestoreOptions::default()
                };
                let backup = Backup::in_file("rescued.db");
                Fix::request(WorkflowRequest::Restore { backup, options }).after(etcdha_model::advice!(
                    "save what is on the disks: {}; move the members' data directories away, and run \
                     kubeadm reset on each master that is set up",
                    WorkflowRequest::rescue()
                ))
            }
            Self::ReachHosts(names) => {
                let remaining = spec.etcd_members().any(|it| !names.contains(&it.name));
                let options = RestoreOptions {
                    without: if remaining { names.clone() } else { Vec::new() },
                    needs_new_hosts: !remaining,
                    ..RestoreOptions::default()
                };
                let names = listed(names, ", ");
                Fix::request(WorkflowRequest::Restore { backup, options })
                    .when(format!("if {names} can't be brought back"))
            }
            Self::UseBackup => Fix::request(restore),
        })
    }
}

pub(crate) fn listed(names: &[NodeName], separator: &str) -> String {
    Vec::from_iter(names.iter().map(NodeName::as_str)).join(separator)
}
