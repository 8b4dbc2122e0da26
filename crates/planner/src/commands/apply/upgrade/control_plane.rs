//! Upgrades the static pods of one master after the other, and then the objects that kubeadm owns.

use etcdha_inventory::node_setup::UpgradedComponent;
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use etcdha_manifest::kubeadm::component::{
    Component, ComponentError, ComponentPod, Difference, upgraded_manifest,
};
use etcdha_model::{KubernetesVersion, Refusal, RefusalId};
use etcdha_steps::{Action, Plan, Step, UpgradePart, VerifyWriteThrough};

use super::Upgrade;
use crate::commands::apply::components::restart::{self, ComponentRestart};
use crate::commands::apply::kube_proxy;
use crate::commands::apply::masters::{not_rendered, pod_of, replacing_manifest, text_of};
use crate::rolling::Surroundings;

/// Returns the image of kube-proxy, if the cluster has that, and its tag is a release.
pub(super) fn kube_proxy_image(facts: &ClusterNodes) -> Option<&str> {
    facts.kube_proxy_map()?;
    let containers =
        facts.kube_proxy.daemon_set["spec"]["template"]["spec"]["containers"].as_array()?;
    let own = containers.iter().find(|it| it["name"] == "kube-proxy")?;
    let image = own["image"].as_str();
    image.filter(|image| KubernetesVersion::from_image(image).is_some())
}

impl Upgrade<'_> {
    pub(super) fn control_planes(&self) -> Result<Plan, Refusal> {
        if self.due.control_planes.is_empty() {
            return Ok(Plan::default());
        }
        let inventory = &self.observed.inventory;
        let surroundings = restart::surroundings(self.request, inventory)?;
        let mut rolling = restart::rolling(self.request, inventory, &surroundings, true)?;
        let mut masters = self.due.control_planes.clone();
        // A master whose turn has begun ends it, so that no other gets what has failed there.
        masters.sort_by_key(|master| master.releases[0].as_ref() != Some(self.due.to));
        for master in masters {
            for found in &self.host(master)?.components {
                let component = found.facts.component;
                let is_written = pod_of(&found.facts)?.release().as_ref() == Some(self.due.to);
                let is_apiserver = component == Component::Apiserver;
                let serves = if is_apiserver {
                    self.serves_new_release(master)
                } else {
                    !found.processes.is_empty()
                };
                if !is_written || !serves {
                    let turn = self.restart_of(found, is_written, &mut rolling.plan)?;
                    restart::add(&mut rolling, self.request, &surroundings, turn)?;
                }
                let write = self
                    .write_through(&surroundings, master)
                    .filter(|_| is_apiserver);
                rolling.plan.steps.extend(write);
            }
            if !self.due.has_old_kubelet(master) {
                rolling
                    .plan
                    .steps
                    .push(super::on(master, self.remove_spares(master)?));
            }
        }
        Ok(rolling.plan)
    }

    fn write_through(&self, surroundings: &Surroundings, master: &NodeFacts) -> Option<Step> {
        let wait_of = |node: &NodeFacts| Some(&surroundings.apiserver(&node.member.name)?.wait);
        let wait = wait_of(master)?;
        let others = self.facts.masters().filter_map(wait_of);
        let others = others.filter(|other| other.target != wait.target);
        let verify = VerifyWriteThrough {
            target: wait.target.clone(),
            others: others.map(|other| (*other.target).clone()).collect(),
            etcd: wait.etcd.clone(),
            is_same_manifest: true,
        };
        Some(super::on(master, Action::ProveWriteThrough(verify)))
    }

    fn serves_new_release(&self, master: &NodeFacts) -> bool {
        self.observed.inventory.apiserver_rows().iter().any(|row| {
            let release = row.version.as_ref().and_then(|it| it.parse().ok());
            row.node == master.member.name.as_str()
                && row.ready.is_ok()
                && release.as_ref() == Some(self.due.to)
        })
    }

    /// Describes the restart of a component, and tells the plan what becomes of the changes by hand.
    fn restart_of<'c>(
        &self,
        found: &'c UpgradedComponent,
        is_written: bool,
        plan: &mut Plan,
    ) -> Result<ComponentRestart<'c>, Refusal> {
        let (node, component) = (&found.facts.node, found.facts.component);
        let (name, text) = (component.name(), text_of(&found.facts));
        let mut contents = text.to_string();
        if !is_written {
            let unusable = |error: ComponentError| not_rendered(node, &error.to_string());
            let [old, new] = &found.rendered;
            contents =
                upgraded_manifest(component, text.as_bytes(), [old, new], &self.image(name)?)
                    .map_err(unusable)?;
            let stock = ComponentPod::parse(component, old).map_err(unusable)?;
            describe_own_changes(found, &stock, plan)?;
        }
        let what = format!("{name} with {}", self.due.to);
        Ok(ComponentRestart {
            facts: &found.facts,
            processes: &found.processes,
            manifest: replacing_manifest(&found.facts, what, &contents),
            files: Vec::new(),
            release: Some(self.due.to.clone()),
        })
    }

    /// Nothing shows whether kubeadm has finished here, so it runs until a master's kubelet is upgraded.
    pub(super) fn cluster_objects(&self) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        let has_kubeadm = |master: &&NodeFacts| {
            let found = self.found.hosts.get(&master.member.name);
            let kubeadm = found.and_then(|host| host.programs.get("kubeadm"));
            kubeadm.is_some_and(|it| it.release.as_ref() == Some(self.due.to))
        };
        let is_recorded = self.facts.kubeadm.config.version().as_ref() == Some(self.due.to);
        if !is_recorded || self.due.masters.len() == self.facts.masters().count() {
            let mut masters = self.facts.masters().filter(has_kubeadm);
            let master = masters.next().ok_or_else(|| {
                let what = format!("no master has kubeadm {}", self.due.to);
                Refusal::new(
                    RefusalId::KubernetesMissing,
                    what,
                    "install it on one of them",
                )
            })?;
            let api = self
                .found
                .has_coredns
                .then(|| Box::new(self.facts.api.clone()));
            steps.push(super::on(master, self.kubeadm(UpgradePart::Cluster(api))));
        }
        let is_old =
            |image: &&str| KubernetesVersion::from_image(image).as_ref() < Some(self.due.to);
        if let Some(from) = kube_proxy_image(self.facts).filter(is_old) {
            let to = self.image("kube-proxy")?;
            steps.extend(kube_proxy::change_image(self.facts, from.to_owned(), to));
        }
        Ok(steps)
    }
}

fn describe_own_changes(
    found: &UpgradedComponent,
    stock: &ComponentPod,
    plan: &mut Plan,
) -> Result<(), Refusal> {
    let (node, name) = (&found.facts.node, found.facts.component.name());
    let pod = pod_of(&found.facts)?;
    let mut kept = pod.differences(stock);
    let mut lost = Vec::new();
    if kept.remove(&Difference::Field("image".to_owned())) {
        lost.push(format!("its own image {}", pod.image()));
    }
    if text_of(&found.facts)
        .lines()
        .any(|line| line.trim_start().starts_with('#'))
    {
        lost.push("its comments".to_owned());
    }
    if !lost.is_empty() {
        plan.notes.push(format!(
            "On {node}, the manifest of {name} loses {}.",
            lost.join(" and ")
        ));
    }
    if !kept.is_empty() {
        let kept = Vec::from_iter(kept.iter().map(ToString::to_string)).join(", ");
        plan.add_detail(format!(
            "On {node}, {name} keeps what kubeadm-config lacks: {kept}."
        ));
    }
    Ok(())
}
