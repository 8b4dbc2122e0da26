//! The state that earlier phases of a command are expected to leave, so that later ones can be
//! checked before anything is changed. Pure.

use std::collections::BTreeMap;

use etcdha_clients::etcd::ClusterView;
use etcdha_inventory::{Fact, Inventory};
use etcdha_model::{ClientUrl, ClusterSpec, NodeName};
use etcdha_plan::{Action, Plan, RetireMember, Step};
use etcdha_planner::simulator::Simulator;
use jiff::Timestamp;

use crate::apply::Facts;

/// The effect of the plans so far. The default stands for the real state.
#[derive(Debug, Default)]
pub(crate) struct Expected {
    /// The cluster afterwards; `None` if no plan has steps.
    pub(crate) view: Option<ClusterView>,
    /// The hosts whose etcd will be stopped and set aside, by node name.
    pub(crate) retired: BTreeMap<String, RetireMember>,
    /// Members that are in `view` but don't serve yet.
    pub(crate) joining: Vec<NodeName>,
    /// For `apply`, the state before its first phase.
    pub(crate) control_plane: Option<Facts>,
    /// True if the members will run another release.
    pub(crate) is_upgraded: bool,
}

impl Expected {
    /// Adds the effect of a plan that was made for `view`.
    pub(crate) fn record(&mut self, spec: &ClusterSpec, view: &ClusterView, plan: &Plan) {
        if plan.is_empty() {
            return;
        }
        self.view = Some(self.view_after(spec, view, &plan.steps));
    }

    /// Adds the effect of steps that were planned for `view`, and returns the view after them.
    pub(crate) fn view_after(
        &mut self,
        spec: &ClusterSpec,
        view: &ClusterView,
        steps: &[Step],
    ) -> ClusterView {
        let mut inventory = Inventory::new(Some(spec.clone()), Timestamp::UNIX_EPOCH);
        inventory.etcd = Fact::Known(view.clone());
        let mut simulator = Simulator::new(inventory);
        for step in steps {
            simulator.apply(step);
            match &step.action {
                Action::RetireMember(retire) => {
                    self.retired.insert(step.on.to_string(), retire.clone());
                }
                Action::Promote(promote) => self.joining.push(promote.member.name.clone()),
                _ => {}
            }
        }
        simulator.inventory.etcd.known().unwrap_or(view).clone()
    }

    /// The endpoints of a view that serve already.
    pub(crate) fn live_endpoints(&self, spec: &ClusterSpec, view: &ClusterView) -> Vec<ClientUrl> {
        let joining = self.joining.iter().filter_map(|name| spec.member(name));
        let joining: Vec<_> = joining.map(|node| spec.client_url(node)).collect();
        let mut endpoints = view.live_endpoints();
        endpoints.retain(|url| !joining.contains(url));
        endpoints
    }
}
