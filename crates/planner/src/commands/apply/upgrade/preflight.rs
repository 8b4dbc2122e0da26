//! What an upgrade refuses, and what its plan warns of.

use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{Refusal, RefusalId, advice, some_of};
use etcdha_steps::Plan;

use super::{Due, OLDEST_TARGET, Upgrade, is_upgrading, releases_of_control_plane};
use crate::commands::apply::preflight::KUBELET_SKEW;
use crate::guards::health::ensure_no_alarm;
use crate::guards::known::{require_cluster, require_present};
use crate::guards::rotation::ensure_no_rotation;
use crate::request::Query;
use crate::rolling::member_unhealthy;

/// Refuses a step that Kubernetes or etcdha can't take. That needs no facts about the hosts.
pub(super) fn ensure_supported(
    due: &Due<'_>,
    facts: &ClusterNodes,
    changes_nodes: bool,
) -> Result<(), Refusal> {
    let to = due.to;
    let from = releases_of_control_plane(facts)
        .min()
        .unwrap_or_else(|| to.clone());
    let refuse = |why: &str, fix: String| {
        let what = format!("kubernetes.version is {to}, and the cluster runs {from}: {why}");
        Err(Refusal::new(RefusalId::UpgradeUnsupported, what, fix))
    };
    let next = from.minor() + 1;
    if to.minor() > next {
        let fix = format!("first upgrade to the latest patch release of v1.{next}");
        return refuse("Kubernetes can't skip a minor release", fix);
    }
    if !to.at_least(OLDEST_TARGET) {
        let why = format!("etcdha upgrades only to v1.{OLDEST_TARGET} and later");
        return refuse(&why, "take this step with kubeadm upgrade".to_owned());
    }
    if changes_nodes {
        let fix = "let absent nodes leave first, with --no-restart; add new ones after the upgrade";
        return refuse("no node can join or leave during an upgrade", fix.into());
    }
    let listed = facts.nodes.iter().flat_map(|node| &node.listed);
    let is_too_old = |node: &&ListedNode| {
        (node.release.as_ref()).is_some_and(|it| it.minor() + KUBELET_SKEW < to.minor())
    };
    let too_old = listed.chain(&facts.other_nodes).filter(is_too_old);
    let too_old = some_of(too_old.map(|node| node.name.as_str()));
    if too_old.is_empty() || due.control_planes.is_empty() {
        return Ok(());
    }
    let what = format!(
        "the kubelets of {too_old} would be more than {KUBELET_SKEW} minor releases behind {to}"
    );
    let fix = format!("first upgrade them to {from}, or delete their Nodes");
    Err(Refusal::new(RefusalId::ReleaseDiffers, what, fix))
}

impl Upgrade<'_> {
    /// Returns a plan without steps, which has what the operator must know before the upgrade.
    pub(super) fn check(&self) -> Result<Plan, Refusal> {
        self.ensure_healthy()?;
        let to = self.due.to;
        let mut plan = Plan::default();
        let names = some_of(self.due.nodes().map(|node| node.member.name.as_str()));
        if !names.is_empty() {
            plan.differences
                .push(format!("Kubernetes {to} runs on {names}."));
        }
        if self.has_yet_to_begin() {
            let warning = format!("Once the first apiserver runs {to}, there is no way back.");
            plan.notes.push(warning);
        }
        plan.notes.extend(self.workload_warnings()?);
        plan.notes.extend(self.left_behind());
        Ok(plan)
    }

    /// True if no apiserver has the new release.
    pub(super) fn has_yet_to_begin(&self) -> bool {
        let is_new = |master: &NodeFacts| master.releases[0].as_ref() == Some(self.due.to);
        !self.due.control_planes.is_empty() && !self.facts.masters().any(is_new)
    }

    fn ensure_healthy(&self) -> Result<(), Refusal> {
        let inventory = &self.observed.inventory;
        let (spec, view) = require_cluster(inventory)?;
        ensure_no_rotation(inventory)?;
        ensure_no_alarm(view)?;
        if let Some(down) = view.members.iter().find(|member| !member.is_healthy()) {
            return Err(member_unhealthy(&down.info.display_name(), down, false));
        }
        let refuse = |id, what: String| {
            let fix = advice!("repair that first: {} looks for the cause", Query::Status);
            Err(Refusal::new(id, what, fix))
        };
        for name in spec.control_planes().map(|master| &master.name) {
            let Some(master) = self.facts.masters().find(|it| it.member.name == *name) else {
                let what =
                    format!("{name} can't be reached by ssh, and an upgrade needs all masters");
                return refuse(RefusalId::HostRootMissing, what);
            };
            let is_ready = master.listed.as_ref().is_some_and(|node| node.is_ready);
            if !is_ready && !is_upgrading(self.facts, master) {
                return refuse(
                    RefusalId::KubeletDown,
                    format!("the Node of {name} is not ready"),
                );
            }
            // An apiserver that has failed in its own turn gets that turn again, before any other.
            let is_in_turn = master.releases[0].as_ref() == Some(self.due.to)
                && (master.releases.iter().flatten()).any(|release| release < self.due.to);
            let mut rows = inventory.apiserver_rows().iter();
            if let Some(Err(why)) = rows
                .find(|row| row.node == name.as_str())
                .map(|row| &row.ready)
                && !is_in_turn
            {
                let what = format!("the apiserver of {name} is not ready: {why}");
                return refuse(RefusalId::NoApiserver, what);
            }
        }
        Ok(())
    }

    fn workload_warnings(&self) -> Result<Vec<String>, Refusal> {
        let found = require_present(&self.observed.setup.workloads, "the cluster's workloads")?;
        let mut warnings = Vec::new();
        if !self.due.control_planes.is_empty() {
            warnings.extend(found.removed_apis.iter().map(|api| {
                format!(
                    "A client still uses {api}, which {} no longer serves.",
                    self.due.to
                )
            }));
        }
        let nodes = Vec::from_iter(self.due.masters.iter().chain(&self.due.workers).copied());
        if nodes.iter().any(|node| self.drain_seconds(&[node]) > 0) {
            warnings.extend(found.exhausted_budgets.iter().map(|budget| {
                format!("The disruption budget {budget} allows no eviction, so a drain may fail.")
            }));
        }
        let mut bare = found.bare_pods.clone();
        bare.retain(|(_, on)| nodes.iter().any(|node| node.node_name() == on));
        if !bare.is_empty() {
            let names = Vec::from_iter(bare.into_iter().map(|(pod, _)| pod)).join(", ");
            warnings.push(format!(
                "These pods have no controller, so they stay on their nodes, and may restart: {names}."
            ));
        }
        Ok(warnings)
    }

    /// Names the Nodes whose kubelets stay old.
    fn left_behind(&self) -> Vec<String> {
        let is_old = |node: &&ListedNode| node.release.as_ref().is_some_and(|it| it < self.due.to);
        let skipped = self
            .facts
            .nodes
            .iter()
            .filter(|it| !self.due.has_old_kubelet(it));
        let skipped = skipped.flat_map(|node| &node.listed).filter(is_old);
        let why = if self.request.spec.kubernetes.upgrade.masters_only {
            "Not upgraded, because of mastersOnly"
        } else {
            "Not ready, and not upgraded"
        };
        let others = self.facts.other_nodes.iter().filter(is_old);
        let lists = [
            (why, some_of(skipped.map(|node| node.name.as_str()))),
            (
                "Not in the cluster file or not reachable, and not upgraded",
                some_of(others.map(|node| node.name.as_str())),
            ),
        ];
        let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
        lists
            .map(|(why, names)| format!("{why}: {names}."))
            .collect()
    }
}
