//! The real planners, on hosts that give them nothing else to refuse. A refusal is no plan.

use crate::apiserver::NodeState;
use crate::model::{ClusterSpec, MemberSpec, NodeName};
use crate::ops::kubernetes_view::KubernetesView;
use crate::ops::member_add::tests::facts;
use crate::ops::member_roles::{self, Promotion};
use crate::ops::{member_add, member_remove, member_update};
use crate::plan::Plan;

use super::HOSTS;
use super::model::Cluster;

pub(super) struct Planners {
    pub(super) spec: ClusterSpec,
    add: (member_add::MemberAddRequest, member_add::Observed),
    remove: member_remove::MemberRemoveRequest,
    update: (member_update::MemberUpdateRequest, member_update::Observed),
}

impl Planners {
    pub(super) fn new() -> Self {
        let spec = member_remove::tests::spec_of(HOSTS);
        let mut add = facts::request();
        let mut remove = member_remove::tests::request("m1");
        let mut update = member_update::tests::request("10.0.0.12");
        let mut moving = member_update::tests::observed(&update, &[], &["10.0.0.12"]);
        moving.certificates.clear();
        (add.spec, remove.spec, update.spec) = (spec.clone(), spec.clone(), spec.clone());
        let joining = facts::observed(&add);
        Self {
            spec,
            add: (add, joining),
            remove,
            update: (update, moving),
        }
    }

    pub(super) fn node(&self, id: u64) -> &MemberSpec {
        &self.spec.members[usize::try_from(id - 1).unwrap()]
    }

    pub(super) fn name(&self, id: u64) -> NodeName {
        self.node(id).name.clone()
    }

    fn kubernetes(&self, cluster: &Cluster) -> KubernetesView {
        let shaky = cluster.0.iter().filter(|member| member.is_shaky);
        let nodes = shaky.map(|member| (self.name(member.id), NodeState::Cordoned));
        KubernetesView {
            nodes: nodes.collect(),
            ..KubernetesView::default()
        }
    }

    pub(super) fn add(&self, cluster: &Cluster, names: &[NodeName]) -> Option<Plan> {
        let (mut request, mut observed) = self.add.clone();
        (request.names, request.allow_two) = (names.to_vec(), true);
        let host = |name: &NodeName| {
            let mut host = facts::host(&request, name.as_str());
            facts::prepare(&mut host, None);
            host
        };
        (observed.view, observed.targets) = (cluster.view(), names.iter().map(host).collect());
        member_add::plan(&request, &observed).ok()
    }

    pub(super) fn promote(&self, cluster: &Cluster, who: u64) -> Option<Plan> {
        let wish = Promotion {
            max_lag: 1000,
            wait_seconds: 600,
            allow_two: true,
        };
        member_roles::promote(&self.spec, &cluster.view(), self.name(who).as_str(), wish).ok()
    }

    pub(super) fn move_leader(&self, cluster: &Cluster, who: u64) -> Option<Plan> {
        let who = self.name(who);
        member_roles::move_leader(&self.spec, &cluster.view(), Some(who.as_str()), &[]).ok()
    }

    pub(super) fn remove(&self, cluster: &Cluster, who: &str, takes_risk: bool) -> Option<Plan> {
        let mut request = self.remove.clone();
        (request.who, request.allow_quorum_risk) = (who.to_owned(), takes_risk);
        let view = cluster.view();
        let listed = member_roles::listed(&self.spec, &view, who)?.clone();
        let observed = member_remove::Observed {
            node: Some(self.node(listed.info.id.0).clone()),
            host: member_remove::tests::found(listed.info.id.0, view.cluster_id.0),
            listed: Some(listed),
            keeps_ca: false,
            kubernetes: self.kubernetes(cluster),
            apiservers: None,
            view,
        };
        member_remove::plan(&request, &observed).ok()
    }

    pub(super) fn update(&self, cluster: &Cluster, who: u64, takes_risk: bool) -> Option<Plan> {
        let (mut request, mut observed) = self.update.clone();
        (request.name, request.allow_quorum_risk) = (self.name(who), takes_risk);
        (observed.view, observed.kubernetes) = (cluster.view(), self.kubernetes(cluster));
        let listed = member_roles::listed(&self.spec, &observed.view, request.name.as_str());
        observed.listed = listed.cloned();
        let mut moved = self.node(who).clone();
        moved.address = "10.0.0.22".parse().unwrap();
        member_update::plan(&request, &moved, &observed).ok()
    }
}
