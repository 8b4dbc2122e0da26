//! Reports where the cluster differs from its file, and where a member's process differs from its files.
//!
//! It compares no field of the file. That is the job of `apply`, whose answer is in the inventory.

use etcdha_inventory::drift::{Drift, DuePhase};
use etcdha_inventory::{HostFacts, Inventory};
use etcdha_model::{ClusterSpec, some_of};

use crate::findings::{Finding, FindingId};
use crate::request::WorkflowRequest;

pub(super) fn notes(inventory: &Inventory, spec: &ClusterSpec) -> Vec<Finding> {
    let hosts = spec
        .etcd_members()
        .filter_map(|it| inventory.host(&it.name));
    let answering = hosts.filter(|host| host.next_start.known().is_some());
    let mut notes = Vec::from_iter(difference(inventory));
    notes.extend(answering.flat_map(of_member));
    notes
}

/// The finding is a notice, and its advice is for a person. So `doctor --fix` never follows it.
pub(super) fn difference(inventory: &Inventory) -> Option<Finding> {
    let drift = inventory.drift.known().filter(|it| it.differs())?;
    if let Some(refusal) = &drift.refusal {
        let what = in_one_line(&refusal.what);
        let message = format!("apply would refuse the cluster file: {what}");
        // Only the text of the advice is saved, and a saved inventory must give the same finding.
        let finding = Finding::new(FindingId::SetupDiffers, message);
        return Some(finding.with_fix(refusal.fix.as_str()));
    }
    let finding = Finding::new(FindingId::SetupDiffers, describe_work(drift));
    Some(
        finding
            .with_condition("if the cluster file is right")
            .with_request(WorkflowRequest::Apply),
    )
}

/// Returns the finding for a cluster that may differ from its file in more than was found.
pub(super) fn not_compared(inventory: &Inventory) -> Option<Finding> {
    let why = in_one_line(inventory.drift.known()?.unknown.as_ref()?);
    let message = format!("the cluster was not fully compared with its file: {why}");
    Some(Finding::new(FindingId::EtcdNotChecked, message))
}

fn describe_work(drift: &Drift) -> String {
    let describe = |phase: &DuePhase| {
        if phase.nodes.is_empty() {
            return phase.title.clone();
        }
        let nodes = some_of(phase.nodes.iter().map(String::as_str));
        format!("{} ({nodes})", phase.title)
    };
    let phases = Vec::from_iter(drift.phases.iter().map(describe)).join("; ");
    let mut message = format!("the cluster differs from its file, and apply would {phases}");
    if !drift.effects.is_empty() {
        let effects = drift.effects.join(" ");
        message += &format!(". Afterwards: {}", effects.trim_end_matches('.'));
    }
    message
}

fn in_one_line(text: &str) -> String {
    Vec::from_iter(text.lines()).join("; ")
}

fn of_member(host: &HostFacts) -> Vec<Finding> {
    let name = &host.name;
    if let Some(why) = host.setup.failure() {
        let message = format!("{name} was not compared with the cluster file: {why}");
        return vec![Finding::new(FindingId::EtcdNotChecked, message)];
    }
    let Some(setup) = host.setup.known() else {
        return Vec::new();
    };
    let mut notes = Vec::new();
    if !setup.unresolved.is_empty() {
        let flags = setup.unresolved.join(", --");
        let message =
            format!("the files of {name} do not determine --{flags}, so the cluster file counts");
        notes.push(Finding::new(FindingId::EtcdNotChecked, message));
    }
    if let Some(what) = host
        .process
        .known()
        .and_then(|process| process.changed.as_ref())
    {
        let message = format!("{name} has not restarted since a change of {what}");
        notes.push(Finding::new(FindingId::RestartPending, message));
    }
    notes
}
