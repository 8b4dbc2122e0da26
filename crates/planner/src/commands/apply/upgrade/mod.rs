//! Upgrades Kubernetes to the release of the cluster file.
//!
//! [`UpgradeStage`] lists the phases in their order. kubeadm checks the hosts, renders the manifests, and
//! upgrades its ConfigMaps, CoreDNS and the kubelets' files. It restarts nothing, because it would stop an
//! apiserver together with its etcd, and while clients are still sent there.
//!
//! Invariant: what is left to do is read from the manifests and from the Nodes. So a run finishes an
//! upgrade wherever that has stopped, and whoever has begun it.

mod control_plane;
mod etcd;
mod kubelets;
mod preflight;
mod programs;

use etcdha_inventory::node_setup::{SetupPart, UpgradeFacts, UpgradeHost};
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_model::{ClusterSpec, KubernetesVersion, Refusal, RefusalId};
use etcdha_steps::{Action, KubeadmUpgrade, Plan, Step, UpgradePart};

use super::ApplyFacts;
use super::stage::of_steps;
use crate::commands::cert_lifetime::{Renewal, renew};
use crate::guards::known::{not_collected, require, require_present};
use crate::request::NodesRequest;
use crate::{Options, Planning};

/// The first minor release whose `kubeadm upgrade apply` can leave the control plane out.
const OLDEST_TARGET: u64 = 32;

/// The checks of kubeadm that fail in a cluster without CoreDNS.
const COREDNS_CHECKS: [&str; 2] = ["CoreDNSUnsupportedPlugins", "CoreDNSMigration"];

/// A phase of an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeStage {
    /// Checks everything, brings programs and images to all hosts, and installs kubeadm.
    Prepare,
    /// Pulls the image of CoreDNS, whose tag only the new kubeadm knows.
    DnsImage,
    /// Upgrades a stacked etcd to kubeadm's release.
    Etcd,
    /// Renews the masters' certificates, as `kubeadm upgrade` does. All their readers restart later.
    Certificates,
    ControlPlanes,
    /// Upgrades kubeadm's ConfigMaps, CoreDNS and kube-proxy. That needs all apiservers upgraded.
    Cluster,
    /// So do the kubelets.
    MasterKubelets,
    Workers,
    /// Only says that the upgrade is left to a later run.
    Postponed,
}

/// The parts of the cluster that are behind the file.
pub struct Due<'a> {
    pub to: &'a KubernetesVersion,
    /// The masters that have an older manifest.
    pub control_planes: Vec<&'a NodeFacts>,
    /// True if kubeadm's ConfigMap or kube-proxy is behind.
    has_old_objects: bool,
    /// The masters and the workers whose kubelets are. A node whose turn was interrupted comes first.
    masters: Vec<&'a NodeFacts>,
    workers: Vec<&'a NodeFacts>,
}

impl<'a> Due<'a> {
    /// Returns `None` if nothing is behind, or if the file is: `fields/` refuses that.
    pub fn of(spec: &'a ClusterSpec, facts: &'a ClusterNodes) -> Option<Self> {
        let to = spec.kubernetes.version.as_ref()?;
        if releases_of_control_plane(facts).any(|release| release > *to) {
            return None;
        }
        let is_old = |release: &KubernetesVersion| release < to;
        let is_interrupted = |node: &NodeFacts| is_upgrading(facts, node);
        let mut kubelets = Vec::from_iter(facts.nodes.iter().filter(|node| {
            let listed = node.listed.as_ref().filter(|_| node.has_joined());
            let is_behind = listed.is_some_and(|listed| {
                let can_be_drained = listed.is_ready || !node.member.is_worker();
                can_be_drained && listed.release.as_ref().is_some_and(is_old)
            });
            let is_wanted = !(node.member.is_worker() && spec.kubernetes.upgrade.masters_only);
            (is_behind && is_wanted) || is_interrupted(node)
        }));
        kubelets.sort_by_key(|node| !is_interrupted(node));
        let (workers, masters) = kubelets.into_iter().partition(|it| it.member.is_worker());
        let has_old_manifest = |node: &&NodeFacts| node.releases.iter().flatten().any(is_old);
        let proxy = control_plane::kube_proxy_image(facts).and_then(KubernetesVersion::from_image);
        let due = Self {
            to,
            control_planes: facts.masters().filter(has_old_manifest).collect(),
            has_old_objects: facts
                .kubeadm
                .config
                .version()
                .iter()
                .chain(&proxy)
                .any(is_old),
            masters,
            workers,
        };
        // An older cluster whose kubelets lag is left as it is, and not refused.
        let is_behind = if to.at_least(OLDEST_TARGET) {
            due.changes_cluster() || due.nodes().next().is_some()
        } else {
            releases_of_control_plane(facts).any(|release| release < *to)
        };
        is_behind.then_some(due)
    }

    /// True if more than kubelets are behind.
    fn changes_cluster(&self) -> bool {
        !self.control_planes.is_empty() || self.has_old_objects
    }

    /// The nodes that have a turn, each once.
    pub fn nodes(&self) -> impl Iterator<Item = &'a NodeFacts> {
        let masters = self.control_planes.iter();
        let others = masters.filter(|node| !self.has_old_kubelet(node));
        others.chain(&self.masters).chain(&self.workers).copied()
    }

    fn has_old_kubelet(&self, node: &NodeFacts) -> bool {
        let mut kubelets = self.masters.iter().chain(&self.workers);
        kubelets.any(|other| other.member.name == node.member.name)
    }

    /// The largest number of workers that are drained together.
    pub fn batch_size(&self, spec: &ClusterSpec) -> usize {
        let declared = spec.kubernetes.upgrade.batch_size;
        declared.map_or((spec.workers().count() / 10).max(1), |size| {
            size.get().into()
        })
    }

    /// Returns the phases that come before anything restarts, and the others. `changes_nodes` is true
    /// if the same run lets nodes join or leave.
    ///
    /// # Errors
    /// One run can't take that step.
    pub(super) fn phases(
        &self,
        facts: &ClusterNodes,
        changes_nodes: bool,
        no_restart: bool,
    ) -> Result<[Vec<UpgradeStage>; 2], Refusal> {
        if no_restart || (changes_nodes && !self.changes_cluster()) {
            return Ok([Vec::new(), vec![UpgradeStage::Postponed]]);
        }
        preflight::ensure_supported(self, facts, changes_nodes)?;
        Ok([
            vec![UpgradeStage::Prepare, UpgradeStage::DnsImage],
            vec![
                UpgradeStage::Etcd,
                UpgradeStage::Certificates,
                UpgradeStage::ControlPlanes,
                UpgradeStage::Cluster,
                UpgradeStage::MasterKubelets,
                UpgradeStage::Workers,
            ],
        ])
    }
}

/// The releases in the masters' manifests, and the one that new masters would get.
fn releases_of_control_plane(facts: &ClusterNodes) -> impl Iterator<Item = KubernetesVersion> {
    let written = facts.masters().flat_map(|master| master.releases.clone());
    written.chain([facts.kubeadm.config.version()]).flatten()
}

fn is_upgrading(facts: &ClusterNodes, node: &NodeFacts) -> bool {
    node.has_joined() && facts.upgrading.iter().any(|it| it == node.node_name())
}

/// Returns kubeadm's configuration for another release.
///
/// # Errors
/// Its field for the release has another type.
pub fn configuration_for(
    facts: &ClusterNodes,
    release: &KubernetesVersion,
) -> Result<ClusterConfiguration, Refusal> {
    let mut config = facts.kubeadm.config.clone();
    config.set_version(release).map_err(|why| {
        let fix = "correct that: kubectl -n kube-system edit configmap kubeadm-config";
        Refusal::new(RefusalId::KubeadmConfigUnusable, why, fix)
    })?;
    Ok(config)
}

/// True if a plan is an upgrade, or the rest of one. A backup follows it.
pub fn is_upgrade(plan: &Plan) -> bool {
    let mut actions = plan.steps.iter().map(|step| &step.action);
    actions.any(|action| matches!(action, Action::KubeadmUpgrade(_)))
}

/// True if a plan upgrades more than kubelets, so that a backup comes first.
pub fn upgrades_cluster(plan: &Plan) -> bool {
    plan.steps.iter().any(|step| match &step.action {
        Action::ProveComponent(proof) => proof.release.is_some(),
        _ => false,
    })
}

/// What the phases are planned from.
struct Upgrade<'a> {
    request: &'a Planning<NodesRequest>,
    observed: &'a ApplyFacts,
    facts: &'a ClusterNodes,
    found: &'a UpgradeFacts,
    due: Due<'a>,
}

impl Upgrade<'_> {
    fn host(&self, node: &NodeFacts) -> Result<&UpgradeHost, Refusal> {
        let name = &node.member.name;
        let found = self.found.hosts.get(name);
        found.ok_or_else(|| not_collected(format_args!("the programs of {name}")))
    }

    fn options(&self) -> Options {
        Options {
            next_kubernetes: Some(self.due.to.clone()),
            ..self.request.options()
        }
    }

    /// Returns the new image of one of Kubernetes' own programs.
    fn image(&self, program: &str) -> Result<String, Refusal> {
        let config = configuration_for(self.facts, self.due.to)?;
        Ok(config.image(program).unwrap_or_default())
    }

    /// Returns the image of etcd or CoreDNS, once the new kubeadm has named it.
    fn listed_image(&self, program: &str) -> Option<&String> {
        let mut images = self.found.images.iter().flatten();
        images.find(|image| image.contains(&format!("/{program}:")))
    }

    fn kubeadm(&self, part: UpgradePart) -> Action {
        let mut ignored_checks = self.request.ignored_checks.clone();
        if !self.found.has_coredns && ignored_checks.iter().all(|check| check != "all") {
            ignored_checks.extend(COREDNS_CHECKS.map(str::to_owned));
        }
        Action::KubeadmUpgrade(KubeadmUpgrade {
            part,
            release: self.due.to.clone(),
            ignored_checks,
        })
    }

    fn renew_certificates(&self) -> Result<Plan, Refusal> {
        let found = require(&self.observed.setup.renewal, "the masters' certificates")?;
        let masters = Vec::from_iter(self.due.masters.iter().map(|it| it.member.name.clone()));
        let Some(found) = found.filter(|_| !masters.is_empty()) else {
            return Ok(Plan::default());
        };
        let renewal = Renewal::of(&self.observed.inventory, found, &self.request.options())?;
        renew::plan_files(&renewal, &masters)
    }
}

impl UpgradeStage {
    pub(super) fn needs(self) -> &'static [SetupPart] {
        match self {
            Self::Prepare => &[SetupPart::Upgrade, SetupPart::Workloads],
            Self::Certificates => &[SetupPart::Upgrade, SetupPart::Renewal],
            Self::Postponed => &[],
            _ => &[SetupPart::Upgrade],
        }
    }

    pub(super) fn headline(self) -> &'static str {
        match self {
            Self::Prepare => "prepare the upgrade",
            Self::DnsImage => "pull the image of CoreDNS",
            Self::Etcd => "upgrade etcd",
            Self::Certificates => "renew the masters' certificates",
            Self::ControlPlanes => "upgrade the control planes",
            Self::Cluster => "upgrade the add-ons",
            Self::MasterKubelets => "upgrade the masters' kubelets",
            Self::Workers => "upgrade the workers",
            Self::Postponed => "upgrade Kubernetes",
        }
    }

    pub(super) fn plan(
        self,
        request: &Planning<NodesRequest>,
        observed: &ApplyFacts,
    ) -> Result<Plan, Refusal> {
        let (_, facts) = observed.require_nodes()?;
        let Some(due) = Due::of(&request.spec, facts) else {
            return Ok(Plan::default());
        };
        if self == Self::Postponed {
            return Ok(postponed(request, due.to));
        }
        let upgrade = Upgrade {
            request,
            observed,
            facts,
            found: require_present(&observed.setup.upgrade, "the programs of the nodes")?,
            due,
        };
        match self {
            Self::Prepare => Ok(Plan {
                steps: upgrade.prepare_hosts()?,
                ..upgrade.check()?
            }),
            Self::DnsImage => Ok(of_steps(upgrade.pull_dns_image())),
            Self::Etcd => upgrade.etcd(),
            Self::Certificates => upgrade.renew_certificates(),
            Self::ControlPlanes => upgrade.control_planes(),
            Self::Cluster => upgrade.cluster_objects().map(of_steps),
            Self::MasterKubelets => upgrade.master_kubelets(),
            Self::Workers => upgrade.workers(),
            Self::Postponed => Ok(Plan::default()),
        }
    }
}

fn postponed(request: &NodesRequest, to: &KubernetesVersion) -> Plan {
    let sentence = if request.no_restart {
        format!("--no-restart postpones the restart of the nodes with Kubernetes {to}.")
    } else {
        format!("Some kubelets are older than {to}. The next run of apply upgrades them.")
    };
    Plan {
        postponed: vec![sentence],
        ..Plan::default()
    }
}

fn on(node: &NodeFacts, action: Action) -> Step {
    Step::new(&node.member.name, action)
}
