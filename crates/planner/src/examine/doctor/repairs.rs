//! Decides which advice `doctor --fix` follows by itself.
//!
//! Invariant: it never discards writes, removes a host that is merely unreachable, or changes a release.
//! So each kind of request has to be allowed here by name, and advice with a condition is for a person.

use etcdha_inventory::Inventory;

use super::Examination;
use crate::findings::{Danger, Finding, FindingId, Fix, Group, Nature, grouped};
use crate::request::{CertificateRequest, FrontEndRequest, SnapshotRequest, WorkflowRequest};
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
    matches!(cause.id.nature(), Nature::Failure | Nature::Symptom)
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
        repairs.collect()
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
                CertificateRequest::Issue { .. } | CertificateRequest::RenewAll { .. },
            ) => true,
            Request::Workflow(request) => match request {
                WorkflowRequest::RestoreFiles(backup) => backup.is_none() || has_backup,
                WorkflowRequest::UpdateMember { knows_address, .. } => {
                    *knows_address && self.has_most_members()
                }

                WorkflowRequest::Apply => Self::would_apply_only_add(inventory),
                _ => false,
            },
            Request::Snapshot(request) => {
                *request == SnapshotRequest::InstallSchedule { is_declared: true }
            }
            Request::FrontEnd(request) => matches!(request, FrontEndRequest::Install { .. }),
            Request::Query(_)
            | Request::Setup(_)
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

    /// `apply` also removes nodes, and changes releases and settings, if the cluster file says so.
    fn would_apply_only_add(inventory: &Inventory) -> bool {
        let Some((spec, view)) = inventory.declared.as_ref().zip(inventory.etcd.known()) else {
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
        view.has_quorum && spec.absent.is_empty() && !all.iter().any(|finding| differs(finding.id))
    }
}

/// A short pause is accepted only where the cluster has stopped working anyway.
fn is_unconditional(fix: &Fix, danger: Danger) -> bool {
    let pauses = |it: &Command| it.allow_quorum_risk && !matches!(it.request, Request::Remove(_));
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
        Request::ChangeRelease(_) => "it restarts every member with another release of etcd",
        _ => return None,
    })
}
