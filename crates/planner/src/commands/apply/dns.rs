//! Plans the step that spreads cluster DNS if all its pods are on one master, as they are after
//! `kubeadm init`. Kubernetes would move them only five minutes after that master's death.

use etcdha_inventory::node_setup::NodeSetup;
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use etcdha_model::kubernetes::ClusterDns;
use etcdha_model::request::Query;
use etcdha_model::{Refusal, RefusalId, advice};
use etcdha_steps::{Action, Plan, SpreadDns, Step, Target};

use crate::guards::known::require;
use crate::request::NodesRequest;

/// What the decision rests on.
struct Situation<'a> {
    dns: ClusterDns,
    /// The Nodes of the file's masters.
    masters: Vec<&'a str>,
    /// Some of the ready Nodes that take the pods of DNS.
    suitable: Vec<String>,
    /// True if a node has yet to join or to become ready.
    expects_nodes: bool,
    /// True if the pods may be waiting for a network plugin that this run installs.
    expects_network: bool,
}

impl Situation<'_> {
    fn needs_step(&self) -> bool {
        let mut remaining = self.dns.pods.iter().filter(|pod| !pod.is_terminating);
        // A killed run has left this pod outside its ReplicaSet.
        if remaining.any(|pod| pod.labels.contains_key(SpreadDns::RELEASED)) {
            return true;
        }
        if self.dns.deployment.is_none() {
            return false;
        }
        match self.dns.only_node() {
            Some(only) => {
                let has_other = self.suitable.iter().any(|node| node != only);
                self.masters.contains(&only) && (has_other || self.expects_nodes)
            }
            None => self.dns.serving_nodes().is_empty() && self.expects_network,
        }
    }
}

pub(super) fn plan(
    request: &NodesRequest,
    facts: &ClusterNodes,
    setup: &NodeSetup,
) -> Result<Plan, Refusal> {
    let mut plan = Plan::default();
    if let Some(why) = setup.dns.failure() {
        let what = format!("the pods of cluster DNS can't be read: {why}");
        return Err(Refusal::new(
            RefusalId::NoApiserver,
            what,
            advice!("{} shows what is wrong", Query::Status),
        ));
    }
    let Some(found) = require(&setup.dns, "the pods of cluster DNS")? else {
        return Ok(plan);
    };
    let is_ready = |node: &NodeFacts| {
        node.has_joined() && node.listed.as_ref().is_some_and(|listed| listed.is_ready)
    };
    let observed = Situation {
        dns: found.dns.clone(),
        masters: facts.masters().map(NodeFacts::node_name).collect(),
        suitable: found.suitable.clone(),
        expects_nodes: !facts.nodes.iter().all(is_ready),
        expects_network: found.is_new && !request.inputs.addons.is_empty(),
    };
    if observed.needs_step() {
        let api = facts.api.clone();
        plan.steps.push(Step::new(
            Target::Cluster,
            Action::SpreadDns(SpreadDns { api }),
        ));
        if observed
            .dns
            .deployment
            .as_ref()
            .is_some_and(|deployment| deployment.replicas < 2)
        {
            plan.notes.push("CoreDNS gets a second replica.".to_owned());
        }
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use etcdha_model::kubernetes::{DnsDeployment, Pod};

    use super::*;

    /// Three masters that all take pods, with a ready pod of DNS on each of `nodes`.
    fn serving_on(nodes: &[&str]) -> Situation<'static> {
        let pod = |node: &&str| Pod {
            node: Some((*node).to_owned()),
            is_ready: true,
            ..Pod::default()
        };
        Situation {
            dns: ClusterDns {
                pods: nodes.iter().map(pod).collect(),
                deployment: Some(DnsDeployment::default()),
            },
            masters: vec!["m1", "m2", "m3"],
            suitable: vec!["m1".to_owned(), "m2".to_owned()],
            expects_nodes: false,
            expects_network: false,
        }
    }

    #[test]
    fn only_dns_on_a_single_master_is_spread() {
        assert!(serving_on(&["m1", "m1"]).needs_step());
        assert!(serving_on(&["m1"]).needs_step());
        assert!(!serving_on(&["m1", "m2"]).needs_step());
        assert!(!serving_on(&["w1", "w1"]).needs_step());
    }

    #[test]
    fn the_step_is_predicted_for_nodes_that_have_yet_to_join() {
        let mut observed = serving_on(&["m1", "m1"]);
        observed.suitable.truncate(1);
        assert!(!observed.needs_step());
        observed.expects_nodes = true;
        assert!(observed.needs_step());
    }

    #[test]
    fn pods_that_can_run_nowhere_are_not_waited_for() {
        let mut observed = serving_on(&[]);
        observed.expects_nodes = true;
        assert!(!observed.needs_step());
        observed.expects_network = true;
        assert!(observed.needs_step());
        observed.dns.deployment = None;
        assert!(!observed.needs_step());
    }

    #[test]
    fn what_a_killed_run_has_left_is_finished() {
        let mut observed = serving_on(&["m1", "m1", "m2"]);
        let labels = &mut observed.dns.pods[0].labels;
        labels.insert(SpreadDns::RELEASED.to_owned(), "abc".to_owned());
        assert!(observed.needs_step());
    }
}
