//! The state that earlier phases of a command are expected to leave, so that later ones can be
//! checked before anything is changed. Pure.

use std::collections::BTreeMap;

use etcdha_clients::etcd::{ClusterView, MemberView};
use etcdha_model::{ClientUrl, ClusterSpec, MemberId, NodeName};
use etcdha_plan::{Action, Plan, RetireMember, Step};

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
        let mut view = view.clone();
        for step in steps {
            match &step.action {
                Action::RemoveMember(remove) => {
                    view.members.retain(|member| member.info.id != remove.id);
                    view.alarms.retain(|alarm| alarm.member != remove.id);
                }
                Action::RetireMember(retire) => {
                    let host = &retire.peer_url.0.host;
                    for other in &mut view.others {
                        other.endpoints.retain(|url| url.0.host != *host);
                    }
                    view.others.retain(|other| !other.endpoints.is_empty());
                    self.retired.insert(step.on.to_string(), retire.clone());
                }
                Action::Promote(promote) => {
                    let node = spec.member(&promote.member.name);
                    let model = view.voters().find(|it| it.is_healthy()).cloned();
                    let (Some(node), Some(mut voter)) = (node, model) else {
                        continue;
                    };
                    voter.info.id = unused_id(&view.members);
                    node.etcd_name().clone_into(&mut voter.info.name);
                    voter.info.peer_urls = vec![spec.peer_url(node)];
                    voter.info.client_urls = vec![spec.client_url(node)];
                    voter.seen_at = None;
                    self.joining.push(node.name.clone());
                    view.members
                        .retain(|it| it.info.peer_urls != voter.info.peer_urls);
                    view.members.push(voter);
                }
                _ => {}
            }
        }
        view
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

/// etcd assigns the real ID when the member is added.
fn unused_id(members: &[MemberView]) -> MemberId {
    let is_free = |id: &MemberId| members.iter().all(|member| member.info.id != *id);
    (1..).map(MemberId).find(is_free).unwrap_or(MemberId(0))
}
