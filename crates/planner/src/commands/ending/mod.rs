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

use std::collections::BTreeSet;

use etcdha_inventory::applied::AppliedState;
use etcdha_inventory::nodes::{ClusterNodes, is_node};
use etcdha_model::request::{Key, RepointRequest, WorkflowRequest};
use etcdha_model::{ClusterSpec, EtcdSpec, MemberSpec, NodeName, Refusal, Role, Section};
use etcdha_steps::key_rotation::RotationStage;
use etcdha_steps::{Action, Plan};

use super::apply::endpoint::shared_endpoint;
use super::apply::stage::{Stage, of_steps};
use super::apply::{ApplyFacts, absent, clients, kube_proxy};
use super::frontend::published;
use super::{recover, restore};
use crate::Planning;
use crate::request::NodesRequest;

/// Something that has to follow a command's work. They are brought in step in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dependent {
    /// The entries of the hosts that have left or joined.
    ClusterFile,
    /// The cluster's record of the entries with `state: absent` that have taken effect.
    Removals,
    /// The releases in kubeadm's ConfigMap and of kube-proxy, which restored data takes back.
    Releases,
    KubeadmConfig,
    /// The members that kubeadm's configuration gives the apiservers.
    EtcdServers,
    /// The masters in the nodes' front ends and in the proxies.
    FrontEnds,
    /// The ConfigMaps that name the endpoint, and the masters that are published in one of them.
    Endpoint,
    /// The pods of kube-proxy, which read the CA only when they start.
    KubeProxy,
    /// The backup jobs, with the cluster file that they carry.
    BackupJobs,
}

impl Dependent {
    /// Its name in messages.
    pub fn noun(self) -> &'static str {
        match self {
            Self::ClusterFile => "the cluster file",
            Self::Removals => "the record of removed nodes",
            Self::EtcdServers => "the members that kubeadm gives the apiservers",
            Self::FrontEnds => "the front ends",
            Self::Releases => "the releases that Kubernetes has recorded",
            Self::KubeadmConfig => "kubeadm's configuration",
            Self::Endpoint => "the ConfigMaps that name the endpoint",
            Self::KubeProxy => "the pods of kube-proxy",
            Self::BackupJobs => "the backup jobs",
        }
    }

    /// Returns the warning for a part that could not be brought in step.
    pub fn warning(self, why: &str) -> String {
        let advice = match self {
            Self::ClusterFile => {
                "In that file, only the hosts that have left should have state: absent.".to_owned()
            }
            Self::EtcdServers => format!(
                "After the next kubeadm upgrade, run: {}",
                RepointRequest::default()
            ),
            Self::Releases => {
                "Compare kubernetesVersion in the ConfigMap kubeadm-config, and the image of \
                 kube-proxy, with what the masters run."
                    .to_owned()
            }
            Self::KubeProxy => {
                "Then run: kubectl -n kube-system rollout restart daemonset kube-proxy".to_owned()
            }
            Self::KubeadmConfig => format!("Then run: {}", WorkflowRequest::UploadConfig),
            Self::Removals | Self::FrontEnds | Self::Endpoint | Self::BackupJobs => {
                format!("Then run: {}", WorkflowRequest::Apply)
            }
        };
        format!("{} could not be updated: {why}\n{advice}", self.noun())
    }
}

/// What has to follow the plans of one command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ending {
    pub dependents: BTreeSet<Dependent>,
    /// The hosts that have become members, and get the backup jobs that the others have.
    pub joined: BTreeSet<NodeName>,
    /// The names of the members that were removed.
    removed: BTreeSet<NodeName>,
    /// The nodes that were reset.
    reset: BTreeSet<NodeName>,
}

impl Ending {
    /// Adds what depends on a plan. `edits_file` is true if it writes the cluster file.
    pub fn add(&mut self, plan: &Plan, spec: &ClusterSpec, edits_file: bool) {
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
                    self.joined.insert(promote.member.name.clone());
                    found.extend([ClusterFile, BackupJobs]);
                }
                // This plan is an ending that was killed.
                Action::FirstSnapshot(_) => {
                    self.joined.extend(step.on.name().parse::<NodeName>());
                    found.push(BackupJobs);
                }
                // An ending was killed while it restarted kube-proxy, before it came to the backup jobs.
                Action::SetConfigMapServer(set) if set.is_kube_proxy() && set.from == set.to => {
                    found.extend([KubeProxy, BackupJobs]);
                }
                Action::RemoveMember(remove) => {
                    self.removed.extend(remove.name.parse::<NodeName>());
                    found.extend([ClusterFile, Removals, BackupJobs]);
                    found.extend(spec.leaving_members().next().map(|_| KubeadmConfig));
                }
                Action::KubeadmReset(_) => {
                    self.reset.extend(step.on.name().parse::<NodeName>());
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
        self.dependents
            .extend(found.into_iter().filter(|dependent| match dependent {
                ClusterFile => true,
                Removals | Releases | KubeadmConfig | EtcdServers | KubeProxy => has_masters,
                FrontEnds => has_masters && spec.frontend.vip.is_some(),
                Endpoint => has_masters && shared_endpoint(spec).is_some(),
                BackupJobs => spec.backup.is_some(),
            }));
    }

    /// Returns true if the host of this entry has left in this run.
    pub fn has_left(&self, entry: &MemberSpec) -> bool {
        entry.is_absent() && self.may_have_left(&entry.name)
    }

    /// Returns true if the command has removed a member or a node of this name.
    pub fn may_have_left(&self, name: &NodeName) -> bool {
        self.removed.contains(name) || self.reset.contains(name)
    }

    /// Returns the sentence for the plan, whose steps can't be known before the work is done.
    pub fn announcement(&self) -> String {
        let nouns = Vec::from_iter(self.dependents.iter().map(|it| it.noun()));
        format!(
            "Afterwards, etcdha checks and updates {}.",
            nouns.join(", ")
        )
    }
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
