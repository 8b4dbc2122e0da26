//! Upgrades the kubelets: the masters' in turn, and then the workers' in batches.
//!
//! A node is cordoned and marked from the first step of its turn to the last. A marked node has its whole
//! turn again, because its kubelet may still be about to replace its static pods.

use etcdha_inventory::control_plane::ELECTED;
use etcdha_inventory::nodes::NodeFacts;
use etcdha_model::{Refusal, some_of};
use etcdha_steps::{
    Action, DrainNode, Plan, RestartKubelet, UncordonNode, UpgradePart, WaitComponent, WaitKubelet,
    batches_of, together,
};

use super::{Upgrade, is_upgrading, on};
use crate::credentials::ADMIN_CONF;
use crate::rolling::{MemberEdit, RollingCluster};

/// The steps of a node's turn, apart from the restart.
struct Turn {
    preparations: Vec<Action>,
    proof: Action,
    ending: [Action; 2],
}

impl Upgrade<'_> {
    pub(super) fn master_kubelets(&self) -> Result<Plan, Refusal> {
        if self.due.masters.is_empty() {
            return Ok(Plan::default());
        }
        let options = self.options();
        let cluster = RollingCluster::of(&self.observed.inventory, &options)?;
        let mut rolling = cluster.rolling()?;
        let members = cluster.in_turn();
        let position = |master: &NodeFacts| {
            members
                .iter()
                .position(|it| it.spec.name == master.member.name)
        };
        let mut masters = self.due.masters.clone();
        masters.sort_by_key(|master| (!is_upgrading(self.facts, master), position(master)));
        for master in masters {
            let name = &master.member.name;
            let turn = self.turn(master, &[master], &mut rolling.plan)?;
            let components = ELECTED.map(|elected| {
                Action::WaitComponent(WaitComponent {
                    program: elected.name.to_owned(),
                    port: elected.port,
                    deadline_seconds: options.wait_seconds,
                })
            });
            let proofs = [turn.proof].into_iter().chain(components);
            let member = position(master).map(|index| members[index]);
            if let Some(member) = member.filter(|it| cluster.spec.is_static_pod(&it.spec)) {
                let mut restart = member.restart(&options, &MemberEdit::default())?;
                restart.file.contents = member.host()?.file.text.clone();
                (restart.with_kubelet, restart.preparations) = (true, turn.preparations);
                restart.proofs.extend(proofs);
                rolling.restart(restart)?;
            } else {
                turn.preparations
                    .into_iter()
                    .for_each(|action| rolling.push(name, action));
                let apiserver = cluster.surroundings.apiserver(name);
                let wait = apiserver.map(|it| Action::WaitApiserver(it.wait.clone()));
                rolling.drained(apiserver, |rolling| {
                    rolling.leave_service(apiserver);
                    let restart = [Action::RestartKubelet(RestartKubelet {})].into_iter();
                    restart
                        .chain(wait)
                        .chain(proofs)
                        .for_each(|action| rolling.push(name, action));
                })?;
            }
            turn.ending
                .into_iter()
                .for_each(|action| rolling.push(name, action));
            if let Some(member) = member.filter(|_| is_upgrading(self.facts, master)) {
                rolling.expect_ready_node(&member.listed);
            }
        }
        Ok(rolling.plan)
    }

    pub(super) fn workers(&self) -> Result<Plan, Refusal> {
        let mut plan = Plan::default();
        let size = self.due.batch_size(&self.request.spec);
        // The nodes of an interrupted batch are cordoned, and must be open before others are drained.
        let workers = &self.due.workers;
        let (begun, others) =
            workers.split_at(workers.partition_point(|it| is_upgrading(self.facts, it)));
        for batch in [begun].into_iter().chain(batches_of(others, size)) {
            let (mut steps, mut endings) = (Vec::new(), Vec::new());
            for worker in batch {
                let turn = self.turn(worker, batch, &mut plan)?;
                let restart = [Action::RestartKubelet(RestartKubelet {}), turn.proof];
                let actions = turn.preparations.into_iter().chain(restart);
                steps.extend(actions.map(|action| on(worker, action)));
                endings.extend(turn.ending.map(|action| on(worker, action)));
            }
            plan.steps.extend(together([steps, endings].concat()));
        }
        Ok(plan)
    }

    /// Returns how long the drain of these nodes may take. It is 0 if their pods stay: a pod that has no
    /// other node would be down for the whole turn, and its disruption budget would block the drain.
    pub(super) fn drain_seconds(&self, batch: &[&NodeFacts]) -> u64 {
        let mut open = self.found.open_nodes.iter();
        if !open.any(|name| batch.iter().all(|node| node.node_name() != name)) {
            return 0;
        }
        let declared = self.request.spec.kubernetes.upgrade.drain_timeout;
        declared.map_or(self.request.wait_seconds, |limit| limit.0)
    }

    fn turn(
        &self,
        node: &NodeFacts,
        batch: &[&NodeFacts],
        plan: &mut Plan,
    ) -> Result<Turn, Refusal> {
        let (api, name) = (&self.facts.api, node.node_name().to_owned());
        let (drain_seconds, wait_seconds) = (self.drain_seconds(batch), self.request.wait_seconds);
        if drain_seconds == 0 && self.found.open_nodes.contains(&name) {
            let names = some_of(batch.iter().map(|node| node.node_name()));
            let warning = format!("The pods of {names} are not evicted, and may restart there.");
            plan.notes
                .extend((!plan.notes.contains(&warning)).then_some(warning));
        }
        let drain = Action::DrainNode(DrainNode {
            name: name.clone(),
            url: api.url.clone(),
            kubeconfig: ADMIN_CONF.into(),
            kubeconfig_on: Some(self.facts.source.to_string()),
            deadline_seconds: drain_seconds,
            is_for_upgrade: true,
        });
        let mut preparations = vec![drain, self.kubeadm(UpgradePart::Kubelet)];
        preparations.extend(self.install(node, "kubelet")?);
        let proof = Action::WaitKubelet(WaitKubelet {
            api: api.clone(),
            node: name.clone(),
            release: self.due.to.clone(),
            deadline_seconds: wait_seconds,
        });
        let uncordon = Action::UncordonNode(UncordonNode {
            api: api.clone(),
            name,
            deadline_seconds: if drain_seconds == 0 {
                wait_seconds
            } else {
                drain_seconds
            },
        });
        Ok(Turn {
            preparations,
            proof,
            ending: [self.remove_spares(node)?, uncordon],
        })
    }
}
