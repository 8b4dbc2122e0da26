//! Decides which advice `doctor --fix` follows by itself.
//!
//! Invariant: it never discards writes, removes a host that is merely unreachable, or changes a release.
//! So each kind of request has to be allowed here by name, and advice with a condition is for a person.

use etcdha_inventory::Inventory;
use etcdha_inventory::nodes::is_node;
use etcdha_pki::check::Rule;

use super::Examination;
use crate::damage::TriedNode;
use crate::findings::{Danger, Finding, FindingId, Fix, Group, Nature, grouped};
use crate::request::{
    CertificateRequest, FrontEndRequest, SetupRequest, SnapshotRequest, WorkflowRequest,
};
use crate::{Command, Request};

/// The commands for one cause.
#[derive(Clone, Debug, PartialEq)]
pub struct Repair<'a> {
    pub cause: &'a Finding,
    pub commands: Vec<Command>,
}

impl Repair<'_> {
    /// Returns true if the cause may go away by itself shortly after another repair.
    pub fn may_be_passing(&self) -> bool {
        may_be_passing(self.cause)
    }
}

fn may_be_passing(cause: &Finding) -> bool {
    // An apiserver takes up to a minute to load a certificate whose file was gone for a while.
    cause.id == FindingId::CertificateRule(Rule::ServedDiffers)
        || matches!(cause.id.nature(), Nature::Failure | Nature::Symptom)
}

impl Examination {
    /// Returns the repairs that need no person, the most urgent first. `has_backup` is true if the
    /// operator has given what is needed to open a backup.
    pub fn repairs(&self, inventory: &Inventory, has_backup: bool) -> Vec<Repair<'_>> {
        let urgent = grouped(&self.findings)
            .into_iter()
            .filter(|group| group.danger != Danger::Notice);
        let repairs = urgent.filter_map(|Group { cause, danger, .. }| {
            let fix = cause
                .fix
                .as_ref()
                .filter(|fix| is_unconditional(fix, danger))?;
            let commands = Vec::from_iter(fix.commands().cloned());
            let is_allowed =
                |command: &Command| self.allows(&command.request, inventory, has_backup);
            (!commands.is_empty() && commands.iter().all(is_allowed))
                .then_some(Repair { cause, commands })
        });
        // A run that has stopped programs on purpose blocks every other repair.
        repairs
            .filter(|it| !inventory.is_held_by_run() || it.cause.id == FindingId::RunUnfinished)
            .collect()
    }

    /// Returns the advised commands that only the operator may decide on, each with what it costs.
    pub fn costly_commands(&self) -> Vec<(&Command, &'static str)> {
        let groups = grouped(&self.findings).into_iter();
        let urgent = groups.filter(|group| group.danger != Danger::Notice);
        let findings = urgent.flat_map(|group| group.effects.into_iter().chain([group.cause]));
        let mut costly = Vec::new();
        for command in findings.flat_map(|it| &it.fix).flat_map(Fix::all_commands) {
            let found = cost_of(&command.request).map(|cost| (command, cost));
            costly.extend(found.filter(|it| !costly.contains(it)));
        }
        costly
    }

    /// Returns true if something urgent is left that may still come right by itself.
    pub fn may_be_settling(&self) -> bool {
        let mut groups = grouped(&self.findings).into_iter();
        groups.any(|group| group.danger != Danger::Notice && may_be_passing(group.cause))
    }

    /// Returns true if something urgent has no advice yet, as a member that is caught between two exits.
    pub fn may_be_explained_soon(&self) -> bool {
        grouped(&self.findings)
            .into_iter()
            .any(|Group { cause, danger, .. }| {
                danger != Danger::Notice && may_be_passing(cause) && cause.fix.is_none()
            })
    }

    fn allows(&self, request: &Request, inventory: &Inventory, has_backup: bool) -> bool {
        if would_bring_back_removed(request, inventory) {
            return false;
        }
        match request {
            // A removal is advised without a condition only for a member that has no data, or has left already.
            Request::Repair(_)
            | Request::Restart { .. }
            | Request::Defragment { .. }
            | Request::EndNospace
            | Request::Add(_)
            | Request::Promote(_)
            | Request::Remove(_)
            | Request::Replace { .. }
            | Request::Repoint(_)
            | Request::Certificates(
                CertificateRequest::Issue { .. }
                | CertificateRequest::RenewAll { .. }
                | CertificateRequest::RepairRotation,
            ) => true,
            Request::Workflow(request) => match request {
                WorkflowRequest::RestoreFiles(backup) => backup.is_none() || has_backup,
                WorkflowRequest::UpdateMember { knows_address, .. } => {
                    *knows_address && self.has_most_members()
                }

                WorkflowRequest::Apply => {
                    inventory.etcd.known().is_some_and(|view| view.has_quorum)
                        && !self.would_join_new_hosts(inventory)
                        && Self::would_apply_only_add(inventory)
                }
                // The run may be an `apply`, which reads the cluster file again.
                WorkflowRequest::Resume => Self::would_apply_only_add(inventory),
                _ => false,
            },
            Request::Snapshot(request) => {
                *request == SnapshotRequest::InstallSchedule { is_declared: true }
            }
            Request::FrontEnd(request) => matches!(request, FrontEndRequest::Install { .. }),
            Request::Setup(request) => matches!(request, SetupRequest::PrepareNodes { .. }),
            Request::Query(_)
            | Request::ApplySettings { .. }
            | Request::Compact(_)
            | Request::Disarm
            | Request::ChangeRelease(_)
            | Request::MoveLeader { .. }
            | Request::Clean(_)
            | Request::Certificates(_) => false,
        }
    }

    /// If all of several members have moved, their cluster is rebuilt from their disks.
    fn has_most_members(&self) -> bool {
        self.overview.is_some()
            || self
                .findings
                .iter()
                .filter(|it| it.id == FindingId::MemberFault)
                .count()
                <= 1
    }

    /// Returns true if the cluster file names a host that nothing shows to have been a node. Adding that
    /// is no repair, unless the cluster is in the middle of growing, and needs it for a third vote.
    fn would_join_new_hosts(&self, inventory: &Inventory) -> bool {
        let is_broken = |node: &TriedNode<'_>| {
            self.findings.iter().any(|it| {
                it.id == FindingId::NodeNotSetUp && it.node.as_deref() == Some(node.name().as_str())
            })
        };
        let is_growing = inventory
            .etcd
            .known()
            .is_some_and(|view| view.voters().count() == 1)
            && TriedNode::all(inventory).any(|node| is_broken(&node) && !node.member.is_worker());
        let mut nodes =
            TriedNode::all(inventory).filter(|node| is_node(node.member) && !is_broken(node));
        nodes.any(|node| {
            if node.member.is_worker() {
                !node.health.has_joined
            } else {
                !node.has_control_plane() && !is_growing
            }
        })
    }

    /// `apply` also removes nodes, and changes releases and settings, if the cluster file says so.
    fn would_apply_only_add(inventory: &Inventory) -> bool {
        let Some(spec) = &inventory.declared else {
            return false;
        };
        let differs = |id: FindingId| {
            matches!(
                id,
                FindingId::ReleaseNotInFile
                    | FindingId::ReleasesDiffer
                    | FindingId::SetupDiffers
                    | FindingId::HostUnreachable
            )
        };
        // An ignored finding is as true as any other.
        let all = Self::of(inventory, spec, &[]).findings;
        spec.absent.is_empty() && !all.iter().any(|finding| differs(finding.id))
    }
}

/// The cluster file may still name a member that the operator has removed.
fn would_bring_back_removed(request: &Request, inventory: &Inventory) -> bool {
    let (Some(runs), Some(spec)) = (inventory.runs.known(), &inventory.declared) else {
        return false;
    };
    let mut removed = runs
        .removals
        .on_purpose
        .iter()
        .filter(|name| spec.member(name).is_some());
    removed.any(|name| match request {
        Request::Add(add) => add.names.is_empty() || add.names.contains(name),
        Request::Replace { new, .. } => new == name,
        Request::Workflow(WorkflowRequest::Apply) => true,
        _ => false,
    })
}

/// A short pause is accepted only where the cluster has stopped working anyway.
fn is_unconditional(fix: &Fix, danger: Danger) -> bool {
    let pauses =
        |it: &Command| it.allow_quorum_risk && !matches!(it.request, Request::Replace { .. });
    let pauses = usize::from(fix.command.as_ref().is_some_and(pauses));
    let has_obstacle = fix.obstacles.len() > pauses || (pauses > 0 && danger != Danger::Critical);
    fix.condition.is_none() && fix.action.is_none() && !has_obstacle
}

fn cost_of(request: &Request) -> Option<&'static str> {
    Some(match request {
        Request::Workflow(WorkflowRequest::Restore { .. }) => {
            "it discards all writes since the backup"
        }
        Request::Workflow(WorkflowRequest::Recover { .. }) => {
            "it discards the writes that only the missing members have"
        }
        Request::Remove(_) | Request::Replace { .. } | Request::Clean(_) => {
            "it gives up that host's copy of the data, although the host may come back"
        }
        Request::Workflow(WorkflowRequest::Apply) => {
            "it also carries out whatever else the cluster file asks for"
        }
        Request::ChangeRelease(_) => "it restarts every member with another release of etcd",
        _ => return None,
    })
}
