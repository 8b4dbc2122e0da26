//! The ending that all changing commands share: it brings in step what depends on their own work.
//!
//! What depends on a plan follows from its steps, so no command has to remember it. Each part is
//! planned from the hosts once that work is done, mostly by a phase of `apply`.
//!
//! Invariant: it carries out no edit of the cluster file that nobody has applied, and installs nothing
//! that the cluster does not have already.

pub mod entries;
pub mod kubeadm;
#[cfg(test)]
mod tests;

use etcdha_inventory::applied::AppliedState;
use etcdha_inventory::nodes::{ClusterNodes, is_node};
use etcdha_model::request::Key;
use etcdha_model::{ClusterSpec, EtcdSpec, NodeName, Refusal, Role, Section};
use etcdha_steps::key_rotation::RotationStage;
use etcdha_steps::{Action, Dependent, Ending, Plan};

use super::apply::endpoint::shared_endpoint;
use super::apply::stage::{Stage, of_steps};
use super::apply::{ApplyFacts, absent, clients, kube_proxy};
use super::frontend::published;
use super::{recover, restore};
use crate::Planning;
use crate::request::NodesRequest;

/// Adds what depends on a plan. `edits_file` is true if it writes the cluster file.
pub fn add(ending: &mut Ending, plan: &Plan, spec: &ClusterSpec, edits_file: bool) {
    use Dependent::{
        BackupJobs, ClusterFile, Endpoint, EtcdServers, FrontEnds, KubeProxy, KubeadmConfig,
        Releases, Removals,
    };
    // These commands decide themselves what becomes of the jobs.
    if plan.is_empty() || plan.command.starts_with("snapshot") {
        return;
    }
    let mut found = Vec::from_iter(edits_file.then_some(BackupJobs));
    if [restore::cluster::COMMAND, recover::COMMAND].contains(&plan.command.as_str()) {
        found.extend([Releases, KubeadmConfig, EtcdServers, Endpoint]);
    }
    if !plan.settings.is_empty() {
        found.extend([KubeadmConfig, BackupJobs]);
    }
    for step in &plan.steps {
        match &step.action {
            Action::Promote(promote) => {
                ending.joined.insert(promote.member.name.clone());
                found.extend([ClusterFile, BackupJobs]);
            }
            Action::RemoveMember(remove) => {
                ending.removed.extend(remove.name.parse::<NodeName>());
                found.extend([ClusterFile, Removals, BackupJobs]);
                found.extend(spec.leaving_members().next().map(|_| KubeadmConfig));
            }
            Action::KubeadmReset(_) => {
                ending.reset.extend(step.on.name().parse::<NodeName>());
                found.extend([ClusterFile, Removals, FrontEnds, Endpoint, BackupJobs]);
            }
            Action::UpdateMember(_) => found.extend([FrontEnds, Endpoint, BackupJobs]),
            Action::RepointApiserver(_) => found.push(EtcdServers),
            // The jobs carry copies of the CA and of its list.
            Action::ReplaceCertificates(_)
            | Action::StoreCa(_)
            | Action::WriteCrl(_)
            | Action::CopyCrl(_) => found.push(BackupJobs),
            // A full etcd takes no write, so a quota that was raised before is recorded only now.
            Action::Disarm(_) => found.push(KubeadmConfig),
            Action::InstallKey(install) if install.stage == RotationStage::Retire => {
                found.extend((install.key == Key::Ca).then_some(KubeProxy));
                found.push(BackupJobs);
            }
            _ => {}
        }
    }
    let has_masters = spec.control_planes().next().is_some();
    ending
        .dependents
        .extend(found.into_iter().filter(|dependent| match dependent {
            ClusterFile => true,
            Removals | Releases | KubeadmConfig | EtcdServers | KubeProxy => has_masters,
            FrontEnds => has_masters && spec.frontend.vip.is_some(),
            Endpoint => has_masters && shared_endpoint(spec).is_some(),
            BackupJobs => spec.backup.is_some(),
        }));
}

/// Returns the cluster without the edits that nobody has applied. The sections `in_effect` stay as the
/// file has them. The others come from the cluster's record, or are empty if that does not know them.
/// The backups stay even then, because the installed jobs show whether they have these settings.
pub fn without_edits(
    file: &ClusterSpec,
    record: &AppliedState,
    in_effect: &[Section],
) -> ClusterSpec {
    let (mut spec, known) = (file.clone(), record.compare(file));
    record.put_into(&mut spec);
    for section in Section::ALL {
        if in_effect.contains(&section) {
            spec.take_section(section, file.clone());
        } else if !known.knows(section) && section != Section::Backup {
            let etcd = EtcdSpec::for_version(file.etcd.version.clone());
            spec.take_section(section, ClusterSpec::new(&file.name, file.topology, etcd));
        }
    }
    spec.absent.clear();
    spec
}

/// Returns the text of the cluster file without the edits that nobody has applied, unless it has none.
/// A backup carries this, so that a rebuild makes the cluster as it is. `cluster` has the joined hosts.
pub fn applied_text(
    text: &str,
    record: &AppliedState,
    in_effect: &[Section],
    cluster: &ClusterSpec,
) -> Option<String> {
    let file = ClusterSpec::parse(text).ok()?.spec;
    let mut applied = file.clone();
    record.put_into(&mut applied);
    for section in in_effect {
        applied.take_section(*section, file.clone());
    }
    (applied.members).retain(|it| is_node(it) || cluster.member(&it.name).is_some());
    (applied != file).then(|| applied.render_short())
}

/// Returns the cluster as it is once the members that leave in a move of etcd are gone.
fn after_move(spec: &ClusterSpec) -> ClusterSpec {
    let mut moved = spec.clone();
    for member in moved.members.iter_mut().filter(|it| spec.is_leaving(it)) {
        member.roles.remove(&Role::Etcd);
        member.topology = None;
    }
    moved.members.retain(|member| !member.roles.is_empty());
    moved
}

/// Plans the record of the absent entries in `facts` that have none.
pub fn record_removals(facts: &ClusterNodes) -> Plan {
    let new = facts.absent.iter().filter(|it| it.removal.is_none());
    let entries = Vec::from_iter(new.map(|it| (it.member.name.clone(), None)));
    Plan {
        headline: "record which nodes have left".to_owned(),
        ..of_steps(absent::record(facts, &entries))
    }
}

/// Plans the masters in the front ends and the proxies that are installed.
///
/// # Errors
/// As for those phases of `apply`.
pub fn front_ends(
    request: &Planning<NodesRequest>,
    observed: &ApplyFacts,
) -> Result<Plan, Refusal> {
    let (_, facts) = observed.require_nodes()?;
    let mut steps = Vec::new();
    if facts.nodes.iter().any(|node| !node.frontend.is_empty()) {
        steps.extend(Stage::Frontend.plan(request, observed)?.steps);
        steps.extend(Stage::Proxy.plan(request, observed)?.steps);
    }
    Ok(Plan {
        headline: "update the front ends".to_owned(),
        ..of_steps(steps)
    })
}

/// Plans the edits of the ConfigMaps that name the endpoint. `facts` has only nodes that have joined.
pub fn endpoint(spec: &ClusterSpec, facts: &ClusterNodes) -> Plan {
    let mut plan = Plan {
        headline: "give the ConfigMaps the endpoint and the masters".to_owned(),
        ..Plan::default()
    };
    let mut nodes = facts.nodes.iter();
    if spec.frontend.vip.is_some() && nodes.all(|node| node.frontend.is_empty()) {
        return plan;
    }
    plan.steps = kube_proxy::before_frontend(spec, facts).steps;
    let moves = clients::plan(spec, facts).steps.into_iter();
    // The nodes' own files are no part of the restored data.
    plan.steps
        .extend(moves.filter(|step| !matches!(step.action, Action::SetServer(_))));
    plan.steps.extend(published::step(spec, facts));
    plan
}

/// Plans the restart of kube-proxy, if it is among the `older_pods` that have only a replaced CA.
/// They would lose the API once kubeadm drops the cross certificate, and with them every Service.
pub fn restart_kube_proxy(facts: &ClusterNodes, older_pods: &[String]) -> Plan {
    let is_older = (older_pods.iter()).any(|pod| pod.starts_with("kube-system/kube-proxy-"));
    let due = facts
        .kube_proxy_map()
        .filter(|it| is_older || it.is_restart_due);
    Plan {
        headline: "restart kube-proxy".to_owned(),
        steps: Vec::from_iter(due.map(|it| clients::set_config_map_server(facts, it, &it.server))),
        ..Plan::default()
    }
}
