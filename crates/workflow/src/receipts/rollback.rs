//! Determines how far a receipt can be rolled back now, given what has happened since.
//!
//! Invariant: a member that votes, or may vote, keeps its certificates, its manifest and its data.
//! The steps before one that must stay are not undone either.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use etcdha_clients::etcd::{ClusterAccess, Membership};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_model::etcd::MemberInfo;
use etcdha_model::host::DataDirState;
use etcdha_model::{ClusterSpec, Host, MemberSpec};
use etcdha_pki::inspect::first_certificate;
use etcdha_planner::member_files::{etcd_manifest, supervisor_file};
use etcdha_steps::{
    Action, AddLearner, InstallCa, MakeLeaves, MakeRequests, Outcome, Receipt, ReplacedFile,
    Reversibility, Step, StepRecord, StepState, Target,
};
use jiff::Timestamp;

use crate::Cluster;
use crate::hosts::files::operator_node;

/// Whether the member of a node votes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Vote {
    /// It does not, or the node has no member.
    No,
    /// It does.
    Yes,
    /// It can't be determined, for this reason.
    Unknown(String),
}

/// The steps of a receipt that can be undone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rollback {
    /// Their indices, last step first.
    pub steps: Vec<usize>,
    /// The number of leading steps that are not undone; 0 for a full rollback.
    pub end: usize,
    /// Why the rollback stops there.
    pub why: Option<String>,
    /// Hosts that can't be reached, with the reason. Their steps stay.
    pub unreachable: BTreeMap<Target, String>,
}

impl Rollback {
    /// Leaves the steps of these hosts in effect.
    #[must_use]
    pub fn without(mut self, receipt: &Receipt, unreachable: BTreeMap<Target, String>) -> Self {
        let is_reached = |host: Target| !unreachable.contains_key(&host);
        let steps = &receipt.plan.steps;
        self.steps
            .retain(|&index| steps[index].host().is_none_or(is_reached));
        self.unreachable = unreachable;
        self
    }
}

/// What happens to a step when its plan is rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UndoStatus {
    /// It was done, and is undone.
    WillUndo,
    /// It was started but not finished; whatever it did is undone.
    WillUndoPartial,
    /// It was started but not finished, and can't be undone. If it has taken effect, all earlier
    /// steps stay.
    Indeterminate,
    /// It was done, and stays.
    Stays,
    /// It changed nothing.
    NoEffect,
    /// It was undone earlier.
    AlreadyUndone,
    /// It was never started.
    NotStarted,
}

/// The undo status of every step, in plan order.
pub fn undo_statuses(receipt: &Receipt, rollback: &Rollback) -> Vec<UndoStatus> {
    let steps = receipt.plan.steps.iter().zip(&receipt.steps).enumerate();
    let undo_statuses = steps.map(|(index, (step, record))| match record.state {
        StepState::Pending => UndoStatus::NotStarted,
        StepState::Undone => UndoStatus::AlreadyUndone,
        _ if step.action.reversibility() == Reversibility::NotNeeded => UndoStatus::NoEffect,
        StepState::Done if rollback.steps.contains(&index) => UndoStatus::WillUndo,
        _ if rollback.steps.contains(&index) => UndoStatus::WillUndoPartial,
        _ if index < rollback.end || rollback.unreachable.contains_key(&step.on) => {
            UndoStatus::Stays
        }
        _ => UndoStatus::Indeterminate,
    });
    undo_statuses.collect()
}

/// Plans the rollback. `votes` covers the nodes from [`affected_nodes`], and `expired` is the
/// result of [`expired`].
pub fn plan_rollback(
    receipt: &Receipt,
    votes: &BTreeMap<String, Vote>,
    expired: &BTreeSet<usize>,
) -> Rollback {
    let mut steps = Vec::new();
    let phase = receipt.phase_of(receipt.in_effect().last().map_or(0, |number| number - 1));
    for (index, record) in receipt.steps.iter().enumerate().rev() {
        let step = &receipt.plan.steps[index];
        if !record.state.has_begun()
            || (index < phase.start && step.action.reversibility() == Reversibility::NotNeeded)
        {
            continue;
        }
        let end = |why: String| Rollback {
            steps: steps.clone(),
            end: index + 1,
            why: Some(format!("step {} ({}): {why}", index + 1, step.action)),
            unreachable: BTreeMap::new(),
        };
        if index < phase.start {
            return end("it belongs to an earlier phase, which is complete".to_owned());
        }
        match step.action.reversibility() {
            Reversibility::Irreversible(instead) if record.state.is_done() => {
                return end(instead);
            }
            Reversibility::NotNeeded | Reversibility::Irreversible(_) => continue,
            Reversibility::Exact | Reversibility::BestEffort(_) | Reversibility::Leaves(_) => {}
        }
        if expired.contains(&index) {
            return end("a previous certificate has expired; the new ones are kept".to_owned());
        }
        for node in nodes_losing_files(step, record) {
            match votes.get(&node) {
                Some(Vote::Yes) => {
                    return end(format!("{node} votes, so it keeps its files"));
                }
                Some(Vote::Unknown(why)) => {
                    return end(format!(
                        "whether {node} votes is unknown ({why}), so it keeps its files"
                    ));
                }
                Some(Vote::No) | None => {}
            }
        }
        steps.push(index);
    }
    Rollback {
        steps,
        end: 0,
        why: None,
        unreachable: BTreeMap::new(),
    }
}

/// The indices of steps that replaced a certificate which has since expired. Members read their
/// certificates at every handshake, so restoring the old one would break their connections.
/// The steps of `unreachable` hosts stay in effect, so their files are not read.
///
/// # Errors
/// The backup of a file can't be read.
pub fn expired(
    receipt: &Receipt,
    spec: Option<&Cluster>,
    unreachable: &BTreeMap<Target, String>,
    now: Timestamp,
) -> Result<BTreeSet<usize>, FileError> {
    let node = |on: &str| {
        let node = spec.and_then(|spec| {
            let member = spec.members.iter().find(|it| it.name.as_str() == on)?;
            Some(spec.node(member))
        });
        node.unwrap_or_else(operator_node)
    };
    let is_key = |file: &ReplacedFile| file.path.extension().is_some_and(|it| it == "key");
    let mut expired = BTreeSet::new();
    for (index, record) in receipt.steps.iter().enumerate() {
        let replaced = match &record.outcome {
            Outcome::Files { replaced, .. } if record.state.has_begun() => replaced,
            _ => continue,
        };
        for file in replaced
            .iter()
            .filter(|it| !is_key(it) && !unreachable.contains_key(&it.on.as_str().into()))
        {
            let copy = node(&file.on)
                .read(&file.before.backup)?
                .unwrap_or_default();
            if first_certificate(&copy).is_ok_and(|certificate| certificate.not_after < now) {
                expired.insert(index);
                break;
            }
        }
    }
    Ok(expired)
}

/// Describes how far a step of this receipt can be undone. If no backups of replaced files were
/// recorded, as by 0.1.0 or in a killed run, the new files stay.
pub fn undo_text(step: &Step, record: &StepRecord) -> String {
    let replaces = match &step.action {
        Action::MakeLeaves(MakeLeaves { leaves }) => leaves.iter().any(|leaf| leaf.replace),
        Action::MakeRequests(MakeRequests { requests }) => {
            requests.iter().any(|request| request.replace)
        }
        Action::SignRequest(request) => request.replace,
        _ => false,
    };
    if replaces && !matches!(record.outcome, Outcome::Files { .. }) {
        "files that replaced others are kept".to_owned()
    } else {
        step.action.reversibility().to_string()
    }
}

/// The nodes whose voting status the rollback depends on.
pub fn affected_nodes(receipt: &Receipt) -> BTreeSet<String> {
    let steps = receipt.plan.steps.iter().zip(&receipt.steps);
    let begun = steps.filter(|(_, record)| record.state.has_begun());
    begun
        .flat_map(|(step, record)| nodes_losing_files(step, record))
        .collect()
}

/// The nodes whose member would lose something that it may need if this step were undone. Restoring
/// a file takes nothing away, and restored data is only removed if no etcd has used it.
fn nodes_losing_files(step: &Step, record: &StepRecord) -> BTreeSet<String> {
    let on = || BTreeSet::from([step.on.to_string()]);
    match (&step.action, &record.outcome) {
        (_, Outcome::Unchanged) => BTreeSet::new(),
        (
            Action::MakeLeaves(_) | Action::InstallCa(_) | Action::PlaceCertificates(_),
            Outcome::Files { created, .. },
        ) => created.iter().map(|file| file.on.clone()).collect(),
        (Action::MakeLeaves(MakeLeaves { leaves }), Outcome::CreatedFiles { paths, .. }) => {
            let created = leaves.iter().filter(|leaf| paths.contains(&leaf.cert_path));
            created.map(|leaf| leaf.on.clone()).collect()
        }
        (Action::InstallCa(InstallCa { targets }), Outcome::CreatedFiles { paths, .. }) => {
            let created = targets.iter().filter(|ca| paths.contains(&ca.path));
            created.map(|ca| ca.on.clone()).collect()
        }
        (Action::WriteFile(file), _) if file.starts.is_some() => on(),
        (Action::PrepareDataDir(_), _) => on(),
        (Action::AddLearner(AddLearner { member, .. }), _) => {
            BTreeSet::from([member.name.to_string()])
        }
        _ => BTreeSet::new(),
    }
}

/// Determines which of `nodes` vote. `access` is an error if there is no way to connect to etcd.
pub async fn votes(
    spec: &Cluster,
    access: Result<ClusterAccess, String>,
    nodes: &BTreeSet<String>,
) -> BTreeMap<String, Vote> {
    let members = match &access {
        Ok(access) => Membership::new(access).list().await,
        Err(why) => return votes_without_member_list(spec, nodes, why),
    };
    let members = match members {
        Ok(members) => members,
        Err(error) => return votes_without_member_list(spec, nodes, &error.to_string()),
    };
    nodes
        .iter()
        .map(|node| (node.clone(), vote(spec, &members, node)))
        .collect()
}

/// Whether a node's member votes, according to the member list. One that was re-added may be listed
/// twice.
fn vote(spec: &ClusterSpec, listed: &[MemberInfo], node: &str) -> Vote {
    let member = spec.members.iter().find(|it| it.name.as_str() == node);
    let mut voters = listed.iter().filter(|it| !it.is_learner);
    if voters.any(|voter| member.is_some_and(|member| is_on(voter, member))) {
        Vote::Yes
    } else {
        Vote::No
    }
}

fn is_on(listed: &MemberInfo, member: &MemberSpec) -> bool {
    let mut urls = listed.peer_urls.iter();
    listed.name == member.etcd_name()
        || urls
            .any(|url| matches!(url.0.host, Host::Ip(ip) if member.addresses().any(|it| it == ip)))
}

/// Without a member list, only a host with neither data nor a manifest is known not to vote.
fn votes_without_member_list(
    spec: &Cluster,
    nodes: &BTreeSet<String>,
    why: &str,
) -> BTreeMap<String, Vote> {
    let vote = |node: &String| match spec.members.iter().find(|it| it.name.as_str() == node) {
        Some(member) if has_no_member(&spec.node(member), spec, member) => Vote::No,
        _ => Vote::Unknown(why.to_owned()),
    };
    nodes
        .iter()
        .map(|node| (node.clone(), vote(node)))
        .collect()
}

fn has_no_member(node: &Node, spec: &ClusterSpec, member: &MemberSpec) -> bool {
    let data = node.data_dir(spec.data_dir(&member.name));
    data.is_ok_and(|data| data == DataDirState::Empty)
        && node
            .read(&supervisor_file(spec, member))
            .is_ok_and(|it| it.is_none())
}

/// Whether this machine's etcd uses files that the receipt created in the operator's directories.
pub fn vote_here(receipt: &Receipt) -> Vote {
    match operator_node().read(&etcd_manifest()) {
        Ok(None) => Vote::No,
        Ok(Some(manifest)) => runs_with(&String::from_utf8_lossy(&manifest), receipt),
        Err(error) => Vote::Unknown(error.to_string()),
    }
}

fn runs_with(manifest: &str, receipt: &Receipt) -> Vote {
    let outcomes = receipt.steps.iter().map(|record| &record.outcome);
    let mut created = outcomes.flat_map(|outcome| match outcome {
        Outcome::Files { created, .. } => created.iter().map(|it| it.path.as_path()).collect(),
        Outcome::CreatedFiles { paths, .. } => paths.iter().map(PathBuf::as_path).collect(),
        _ => Vec::new(),
    });
    if created.any(|path| manifest.contains(&*path.to_string_lossy())) {
        Vote::Yes
    } else {
        Vote::No
    }
}

#[cfg(test)]
mod tests;
