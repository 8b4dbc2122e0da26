//! What the phases of `apply` and `reset` are planned from.

use std::collections::BTreeMap;

use etcdha_inventory::Inventory;
use etcdha_inventory::node_setup::NodeSetup;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_inventory::wiping::HostToWipe;
use etcdha_model::{ClusterSpec, NodeName, Refusal};
use etcdha_steps::Step;

use crate::guards::known::not_collected;
use crate::simulator::{CommandFacts, Simulator};

/// The inventory, and the facts that only `apply` and the commands built on it collect.
#[derive(Clone, Debug, Default)]
pub struct ApplyFacts {
    pub inventory: Inventory,
    /// An etcd without Kubernetes has no nodes.
    pub nodes: Option<ClusterNodes>,
    pub setup: NodeSetup,
    /// What the absent hosts have yet to give up.
    pub wiping: BTreeMap<NodeName, HostToWipe>,
}

impl ApplyFacts {
    pub fn new(inventory: Inventory, nodes: Option<ClusterNodes>) -> Self {
        Self {
            inventory,
            nodes,
            ..Self::default()
        }
    }

    /// Returns the facts as they will be after these steps.
    #[must_use]
    pub fn predict(mut self, steps: &[Step]) -> Self {
        let mut simulator = Simulator::new(self.inventory);
        for step in steps {
            simulator.apply(step);
            let inventory = &mut simulator.inventory;
            if let Some(nodes) = &mut self.nodes {
                nodes.follow(step, inventory);
            }
            self.setup.follow(step, inventory);
            self.wiping.follow(step, inventory);
        }
        Self {
            inventory: simulator.inventory,
            ..self
        }
    }

    /// Returns what every phase for the nodes needs: the cluster file and the nodes.
    ///
    /// # Errors
    /// `fact-unknown`.
    pub fn require_nodes(&self) -> Result<(&ClusterSpec, &ClusterNodes), Refusal> {
        let (declared, nodes) = (self.inventory.declared.as_ref(), self.nodes.as_ref());
        Ok((
            declared.ok_or_else(|| not_collected("the cluster file"))?,
            nodes.ok_or_else(|| not_collected("the state of the nodes"))?,
        ))
    }
}
