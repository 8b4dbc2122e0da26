//! What the earlier phases of a command are going to change, so that later ones can be checked
//! before anything is changed.

use etcdha_inventory::Inventory;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClientUrl, ClusterSpec, NodeName};
use etcdha_planner::simulator::predict;
use etcdha_steps::{Action, Step};

use crate::collect::Purpose;

/// The effect of the plans so far. The default stands for the real state.
#[derive(Debug, Default)]
pub struct Expected {
    /// The steps of the additions and removals.
    pub(crate) steps: Vec<Step>,
    /// The hosts that `apply` is going to join to Kubernetes. It is only set until its first phase.
    pub(crate) nodes_to_join: Option<Vec<NodeName>>,
    /// True if the members will run another release.
    pub(crate) is_upgraded: bool,
}

impl Expected {
    pub(crate) fn changes_members(&self) -> bool {
        !self.steps.is_empty()
    }

    pub(super) fn predict(&self, inventory: Inventory) -> Inventory {
        predict(inventory, &self.steps)
    }

    /// An earlier phase may stop a second cluster, which then is no reason to refuse a later one.
    pub(crate) fn purpose(&self) -> Purpose {
        if self.changes_members() {
            Purpose::Removal
        } else {
            Purpose::Change
        }
    }

    /// Returns the members that are going to vote, but don't serve yet.
    pub(crate) fn joining(&self) -> Vec<NodeName> {
        let promoted = self.steps.iter().filter_map(|step| match &step.action {
            Action::Promote(promote) => Some(promote.member.name.clone()),
            _ => None,
        });
        promoted.collect()
    }

    /// Returns the hosts whose etcd is going to be stopped and set aside.
    pub(crate) fn retired(&self) -> Vec<&str> {
        let steps = self.steps.iter();
        let retiring = steps.filter(|step| matches!(step.action, Action::RetireMember(_)));
        retiring.map(|step| step.on.name()).collect()
    }

    /// Returns the endpoints of a predicted view that serve already.
    pub(super) fn live_endpoints(&self, spec: &ClusterSpec, view: &ClusterView) -> Vec<ClientUrl> {
        let names = self.joining();
        let joining = names.iter().filter_map(|name| spec.member(name));
        let joining: Vec<_> = joining.map(|node| spec.client_url(node)).collect();
        let mut endpoints = view.live_endpoints();
        endpoints.retain(|url| !joining.contains(url));
        endpoints
    }
}
