//! Keeps kubeadm's ConfigMap in step with the masters, because the next `kubeadm upgrade` or
//! `kubeadm join` writes manifests from it.

use std::collections::BTreeSet;

use etcdha_inventory::nodes::ClusterNodes;
use etcdha_manifest::etcd_declared::declared_settings;
use etcdha_manifest::flags::{Flags, Program};
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{ClusterSpec, EtcdVersion, KubernetesVersion, Refusal, RefusalId, Topology};
use etcdha_steps::{Action, Plan, Step, Target, UpdateKubeadmConfig};

use super::after_move;
use crate::commands::apply::kube_proxy::change_image;
use crate::kubeadm_config::update::{self, Observed, by_hand};

/// The manifests of the masters that could be read.
#[derive(Debug, Default)]
pub struct MasterPods {
    pub apiservers: Vec<StaticPod>,
    pub members: Vec<StaticPod>,
}

impl MasterPods {
    /// Returns true if the cluster file has settings for etcd, and every stacked member has them.
    pub fn have_settings_of(&self, spec: &ClusterSpec) -> bool {
        let declared = declared_settings(&spec.etcd);
        let has_all = |pod: &StaticPod| {
            Program::Etcd.container(pod).is_some_and(|container| {
                let flags = Flags::of(container, Program::Etcd.dialect());
                let mut wanted = declared.iter();
                wanted.all(|(flag, value)| flags.value(flag) == Some(value))
            })
        };
        !declared.is_empty() && !self.members.is_empty() && self.members.iter().all(has_all)
    }
}

/// Returns the image of a program, if all these pods have the same. Otherwise an upgrade is under way.
fn common_image(pods: &[StaticPod], program: Program) -> Option<&str> {
    let mut images = pods
        .iter()
        .map(|pod| Some(program.container(pod)?.image.as_ref()?.value.as_str()));
    let first = images.next()??;
    images.all(|image| image == Some(first)).then_some(first)
}

/// The edit that gives a restored configuration the releases that the masters run.
pub struct ReleaseEdit {
    step: UpdateKubeadmConfig,
    /// The old and the new image of kube-proxy, if Kubernetes has another release.
    kube_proxy: Option<(String, String)>,
}

impl ReleaseEdit {
    /// Returns `None` if the configuration has these releases.
    ///
    /// # Errors
    /// It can't be edited.
    pub fn of(config: &UpdateKubeadmConfig, pods: &MasterPods) -> Result<Option<Self>, Refusal> {
        let (mut live, _) = ClusterConfiguration::parse(&config.before).map_err(by_hand)?;
        let old_proxy = live.image("kube-proxy");
        let running = common_image(&pods.apiservers, Program::Apiserver);
        if let Some(version) = running.and_then(KubernetesVersion::from_image) {
            live.set_version(&version).map_err(by_hand)?;
        }
        let image = common_image(&pods.members, Program::Etcd).filter(|_| !live.is_external());
        if let Some((image, release)) = image.zip(image.and_then(EtcdVersion::from_image))
            && live.names_other_etcd(&release)
        {
            live.with_etcd(image, &release, false, None)
                .map_err(by_hand)?;
        }
        if live.changes.is_empty() {
            return Ok(None);
        }
        let images = old_proxy.zip(live.image("kube-proxy"));
        Ok(Some(Self {
            step: UpdateKubeadmConfig {
                after: live.text().map_err(by_hand)?,
                what: Some("record the running releases".to_owned()),
                ..config.clone()
            },
            kube_proxy: images.filter(|(old, new)| old != new),
        }))
    }

    /// kube-proxy comes first, because only the old configuration tells its image from one that the
    /// operator has chosen.
    pub fn plan(self, facts: &ClusterNodes) -> Plan {
        let mut steps = Vec::new();
        if let Some((from, to)) = self.kube_proxy {
            steps.extend(change_image(facts, from, to));
        }
        let update = Action::UpdateKubeadmConfig(self.step);
        steps.push(Step::new(Target::Cluster, update));
        Plan {
            headline: "keep the running releases".to_owned(),
            steps,
            ..Plan::default()
        }
    }
}

/// Plans the edit after which kubeadm gives the apiservers the members that they use now.
///
/// # Errors
/// The configuration can't be edited.
pub fn plan_etcd_servers(config: &UpdateKubeadmConfig, pods: &MasterPods) -> Result<Plan, Refusal> {
    let lists = pods.apiservers.iter().map(|pod| {
        let container = Program::Apiserver.container(pod)?;
        let flags = Flags::of(container, Program::Apiserver.dialect());
        let urls = flags.value("etcd-servers")?.split(',');
        Some(BTreeSet::from_iter(urls.map(str::to_owned)))
    });
    // kubeadm has one list for all masters. Without one, each uses its own member.
    let mut lists = BTreeSet::from_iter(lists);
    let shared = lists.pop_first().flatten().filter(|_| lists.is_empty());
    let shared = shared.filter(|urls| urls.len() > 1).unwrap_or_default();
    let (mut live, api) = ClusterConfiguration::parse(&config.before).map_err(by_hand)?;
    live.set_etcd_servers(api, &shared).map_err(by_hand)?;
    let mut plan = Plan {
        headline: "give kubeadm the apiservers' members".to_owned(),
        ..Plan::default()
    };
    if !live.changes.is_empty() && !pods.apiservers.is_empty() {
        let update = UpdateKubeadmConfig {
            after: live.text().map_err(by_hand)?,
            what: Some("record the apiservers' members".to_owned()),
            ..config.clone()
        };
        let update = Action::UpdateKubeadmConfig(update);
        plan.steps.push(Step::new(Target::Cluster, update));
    }
    Ok(plan)
}

/// Plans what `config upload` would for `spec`, which has only settings that are in effect. Without any,
/// and while a move of etcd is not over, there is nothing to do.
///
/// # Errors
/// As [`update::plan`].
pub fn plan_settings(spec: &ClusterSpec, observed: &Observed) -> Result<Plan, Refusal> {
    let parsed = observed.config.as_ref().ok();
    let parsed = parsed.and_then(|config| ClusterConfiguration::parse(&config.before).ok());
    let is_external = spec.topology == Topology::External;
    let is_moved = parsed.is_some_and(|(live, _)| live.is_external() != is_external);
    let has_settings = spec.control_plane_endpoint().is_some()
        || !spec.apiserver.cert_sans.is_empty()
        || (!is_external && !declared_settings(&spec.etcd).is_empty())
        || spec
            .components()
            .iter()
            .any(|(_, it)| !it.extra_args.is_empty());
    if !is_moved && !has_settings {
        return Ok(Plan::default());
    }
    match update::plan(&after_move(spec), observed) {
        Err(refusal) if refusal.id == RefusalId::TopologyDiffers => Ok(Plan::default()),
        planned => planned,
    }
}
