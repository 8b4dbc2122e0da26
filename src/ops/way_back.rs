//! How far a receipt can be taken back today, whatever was done since.
//!
//! Invariant: a member that votes keeps its certificates, its manifest and its data, and so does one of
//! which nobody can tell whether it votes. What came before such a step stays, too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use jiff::Timestamp;

use super::node_files::{etcd_manifest, local_node, operator_node, starter};
use crate::cluster::{ClusterAccess, MemberInfo, Membership};
use crate::model::{ClusterSpec, Host, MemberSpec};
use crate::node::{DataDirState, LocalNode};
use crate::pki::inspect::first_certificate;
use crate::plan::{
    Action, AddLearner, InstallCa, MakeLeaves, MakeRequests, Outcome, Receipt, ReplacedFile, Step,
    StepRecord, StepState, Undo,
};

/// Whether the member of a node votes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Vote {
    /// It does not, or there is none.
    No,
    /// It does.
    Yes,
    /// Nobody can tell; the text says why.
    Unknown(String),
}

/// The steps that can be taken back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WayBack {
    /// Their indices, the last first.
    pub steps: Vec<usize>,
    /// The step before which nothing is taken back: 0 for the whole way.
    pub end: usize,
    /// Why the way ends there.
    pub why: Option<String>,
}

/// What becomes of a step when its plan is taken back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It was done, and is taken back.
    TakenBack,
    /// It was begun and did not come to its end: what there is of it is taken back.
    HalfDone,
    /// It was begun, did not come to its end, and has no way back. Where it has taken effect, all that came before
    /// it stays.
    Open,
    /// It was done, and stays.
    Stays,
    /// It changed nothing.
    Idle,
    /// It was taken back before.
    Undone,
    /// It was never begun.
    NeverBegun,
}

/// Tells it of every step of the plan, in the plan's order.
pub fn fates(receipt: &Receipt, way: &WayBack) -> Vec<Fate> {
    let steps = receipt.plan.steps.iter().zip(&receipt.steps).enumerate();
    let fates = steps.map(|(index, (step, record))| match record.state {
        StepState::Pending => Fate::NeverBegun,
        StepState::Undone => Fate::Undone,
        _ if step.action.undo() == Undo::Nothing => Fate::Idle,
        StepState::Done if way.steps.contains(&index) => Fate::TakenBack,
        _ if way.steps.contains(&index) => Fate::HalfDone,
        _ if index < way.end => Fate::Stays,
        _ => Fate::Open,
    });
    fates.collect()
}

/// Plans the way back. `votes` holds the nodes of [`concerned`], `expired` the steps that [`expired`] names.
pub fn way_back(
    receipt: &Receipt,
    votes: &BTreeMap<String, Vote>,
    expired: &BTreeSet<usize>,
) -> WayBack {
    let mut steps = Vec::new();
    for (index, record) in receipt.steps.iter().enumerate().rev() {
        let step = &receipt.plan.steps[index];
        if !record.state.has_begun() {
            continue;
        }
        let end = |why: String| WayBack {
            steps: steps.clone(),
            end: index + 1,
            why: Some(format!("step {} ({}): {why}", index + 1, step.action)),
        };
        match step.action.undo() {
            Undo::None(instead) if record.state.is_done() => return end(instead.to_owned()),
            Undo::Nothing | Undo::None(_) => continue,
            Undo::Exact | Undo::BestEffort(_) => {}
        }
        if expired.contains(&index) {
            return end("a certificate from before has expired; the new ones are kept".to_owned());
        }
        for node in taken_from(step, record) {
            match votes.get(&node) {
                Some(Vote::Yes) => {
                    return end(format!("{node} votes, and keeps what it runs with"));
                }
                Some(Vote::Unknown(why)) => {
                    return end(format!(
                        "whether {node} votes can't be told ({why}), so it keeps what it runs with"
                    ));
                }
                Some(Vote::No) | None => {}
            }
        }
        steps.push(index);
    }
    WayBack {
        steps,
        end: 0,
        why: None,
    }
}

/// The indices of steps that replaced a certificate which has expired since: members read theirs at every
/// handshake, so the old one in its place would end their connections.
pub fn expired(receipt: &Receipt, spec: Option<&ClusterSpec>, now: Timestamp) -> BTreeSet<usize> {
    let node = |on: &str| {
        let mut members = spec.iter().flat_map(|spec| &spec.members);
        let member = members.find(|member| member.name.as_str() == on);
        member.map_or_else(operator_node, local_node)
    };
    let has_expired = |file: &ReplacedFile| {
        let copy = node(&file.on).read(&file.before.backup);
        let copy = copy.ok().flatten().unwrap_or_default();
        first_certificate(&copy).is_ok_and(|certificate| certificate.not_after < now)
    };
    let is_key = |file: &&ReplacedFile| file.path.extension().is_some_and(|it| it == "key");
    let steps = receipt.steps.iter().enumerate();
    let expired = steps.filter(|(_, record)| match &record.outcome {
        Outcome::Files { replaced, .. } => {
            record.state.has_begun() && replaced.iter().filter(|it| !is_key(it)).any(has_expired)
        }
        _ => false,
    });
    expired.map(|(index, _)| index).collect()
}

/// How far a step of this receipt can be taken back, for people. Where no copies of replaced files were
/// noted, as by 0.1.0 or before a kill, the new ones stay.
pub fn undo_text(step: &Step, record: &StepRecord) -> String {
    let replaces = match &step.action {
        Action::MakeLeaves(MakeLeaves { leaves }) => leaves.iter().any(|leaf| leaf.replace),
        Action::MakeRequests(MakeRequests { requests }) => {
            requests.iter().any(|request| request.replace)
        }
        Action::SignRequest(request) => request.replace,
        _ => false,
    };
    match replaces && !matches!(record.outcome, Outcome::Files { .. }) {
        true => "what replaced others is kept".to_owned(),
        false => step.action.undo().to_string(),
    }
}

/// The nodes of which it must be known whether they vote.
pub fn concerned(receipt: &Receipt) -> BTreeSet<String> {
    let steps = receipt.plan.steps.iter().zip(&receipt.steps);
    let begun = steps.filter(|(_, record)| record.state.has_begun());
    begun
        .flat_map(|(step, record)| taken_from(step, record))
        .collect()
}

/// The nodes whose member would lose something that it may run with. A file that is put back as it was
/// takes nothing away; data of a restore goes only while no etcd has worked on it.
fn taken_from(step: &Step, record: &StepRecord) -> BTreeSet<String> {
    let on = || BTreeSet::from([step.on.clone()]);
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

/// Finds out who of these nodes votes. `access` is an error where etcd can't even be asked.
pub async fn votes(
    spec: &ClusterSpec,
    access: Result<ClusterAccess, String>,
    nodes: &BTreeSet<String>,
) -> BTreeMap<String, Vote> {
    let members = match &access {
        Ok(access) => Membership::new(access).list().await,
        Err(why) => return silent(spec, nodes, why),
    };
    let members = match members {
        Ok(members) => members,
        Err(error) => return silent(spec, nodes, &error.to_string()),
    };
    nodes
        .iter()
        .map(|node| (node.clone(), vote(spec, &members, node)))
        .collect()
}

/// Whether the member of a node votes, by the member list. One that was added anew may be listed twice.
fn vote(spec: &ClusterSpec, listed: &[MemberInfo], node: &str) -> Vote {
    let member = spec.members.iter().find(|it| it.name.as_str() == node);
    let mut voters = listed.iter().filter(|it| !it.is_learner);
    match voters.any(|voter| member.is_some_and(|member| is_on(voter, member))) {
        true => Vote::Yes,
        false => Vote::No,
    }
}

fn is_on(listed: &MemberInfo, member: &MemberSpec) -> bool {
    let mut urls = listed.peer_urls.iter();
    listed.name == member.etcd_name()
        || urls
            .any(|url| matches!(url.0.host, Host::Ip(ip) if member.addresses().any(|it| it == ip)))
}

/// Without a member list, only a host with neither data nor a manifest surely has no vote.
fn silent(spec: &ClusterSpec, nodes: &BTreeSet<String>, why: &str) -> BTreeMap<String, Vote> {
    let vote = |node: &String| match spec.members.iter().find(|it| it.name.as_str() == node) {
        Some(member) if has_no_member(&local_node(member), spec, member) => Vote::No,
        _ => Vote::Unknown(why.to_owned()),
    };
    nodes
        .iter()
        .map(|node| (node.clone(), vote(node)))
        .collect()
}

fn has_no_member(node: &LocalNode, spec: &ClusterSpec, member: &MemberSpec) -> bool {
    let data = node.data_dir(&spec.etcd.data_dir);
    data.is_ok_and(|data| data == DataDirState::Empty)
        && node
            .read(&starter(spec, member))
            .is_ok_and(|it| it.is_none())
}

/// Whether this host's own etcd runs with files that the receipt made in the operator's directories.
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
    match created.any(|path| manifest.contains(&*path.to_string_lossy())) {
        true => Vote::Yes,
        false => Vote::No,
    }
}

#[cfg(test)]
#[path = "way_back_tests.rs"]
mod tests;
