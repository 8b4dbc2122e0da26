//! The real planners, with host facts that cause no other refusals. A refusal yields `None`.

use etcdha_clients::apiserver::NodeState;
use etcdha_examples::{POD, with_nodes};
use etcdha_inventory::{Fact, Inventory, KubernetesView, PendingRemovals};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName};
use etcdha_plan::Plan;
use etcdha_planner::commands::{self, roles};
use etcdha_planner::rolling::Surroundings;
use etcdha_planner::{Options, PromoteRequest, Request};

use super::HOSTS;
use super::model::Cluster;
use crate::certs::enable_tls::tests as enable_tls;
use crate::collect::next_start::tests::first_member;
use crate::member;
use crate::member::add::tests::facts;

pub(super) struct Planners {
    pub(super) spec: ClusterSpec,
    add: (member::add::MemberAddRequest, member::add::Observed),
    remove: member::remove::MemberRemoveRequest,
    update: (
        member::update::MemberUpdateRequest,
        member::update::Observed,
    ),
}

impl Planners {
    pub(super) fn new() -> Self {
        let spec = etcdha_examples::spec_of(HOSTS);
        let mut add = facts::request();
        let mut remove = member::remove::tests::request("m1");
        let mut update = member::update::tests::request("10.0.0.12");
        let mut moving = member::update::tests::observed(&update, &[], &["10.0.0.12"]);
        moving.certificates.clear();
        [add.spec, remove.spec, update.spec] = [(); 3].map(|()| spec.clone().into());
        let mut joining = facts::observed(&add);
        // As after `kubeadm init`, m1 could bootstrap a second cluster, so a growth restarts it.
        joining.configs = vec![first_member(1, "initial-cluster-state=new")];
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

    fn inventory(&self, cluster: &Cluster, manifest: &str) -> Inventory {
        let mut inventory = etcdha_examples::inventory(&self.spec, cluster.view(), manifest);
        inventory.kubernetes = self.kubernetes(cluster);
        inventory
    }

    fn plan(&self, cluster: &Cluster, request: &Request) -> Option<Plan> {
        commands::plan(request, &Options::default(), &self.inventory(cluster, POD)).ok()
    }

    fn kubernetes(&self, cluster: &Cluster) -> Fact<KubernetesView> {
        let cordoned = cluster.0.iter().filter(|member| member.is_cordoned);
        let nodes = cordoned.map(|member| (self.name(member.id), NodeState::Cordoned));
        with_nodes(nodes.collect())
    }

    fn surroundings(&self, cluster: &Cluster) -> Surroundings {
        let mut surroundings = Surroundings::default();
        surroundings.kubernetes = self.kubernetes(cluster);
        surroundings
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
        observed.surroundings = Some(self.surroundings(cluster));
        if cluster.0.iter().all(|member| member.id != 1) {
            observed.configs.clear();
        }
        member::add::plan(&request, &observed).ok()
    }

    pub(super) fn restart(&self, cluster: &Cluster, names: &[NodeName]) -> Option<Plan> {
        self.plan(
            cluster,
            &Request::Restart {
                names: names.to_vec(),
            },
        )
    }

    pub(super) fn enable_tls(&self, cluster: &Cluster) -> Option<Plan> {
        enable_tls::enable_tls(&self.inventory(cluster, enable_tls::POD), false).ok()
    }

    pub(super) fn promote(&self, cluster: &Cluster, who: u64) -> Option<Plan> {
        let request = PromoteRequest {
            allow_two: true,
            ..PromoteRequest::new(self.name(who).as_str())
        };
        self.plan(cluster, &Request::Promote(request))
    }

    pub(super) fn move_leader(&self, cluster: &Cluster, who: u64) -> Option<Plan> {
        self.plan(
            cluster,
            &Request::MoveLeader {
                to: Some(self.name(who).to_string()),
            },
        )
    }

    pub(super) fn remove(&self, cluster: &Cluster, who: &str, allow_risk: bool) -> Option<Plan> {
        let mut request = self.remove.clone();
        (request.who, request.allow_quorum_risk) = (who.to_owned(), allow_risk);
        let view = cluster.view();
        let listed = roles::listed(&self.spec, &view, who)?.clone();
        let observed = member::remove::Observed {
            node: Some(self.node(listed.info.id.0).clone()),
            host: member::remove::tests::found(listed.info.id.0, view.cluster_id.0),
            listed: Some(listed),
            earlier: PendingRemovals::default(),
            holds_ca_key: false,
            kubernetes: self.kubernetes(cluster),
            apiservers: None,
            view,
        };
        member::remove::plan(&request, &observed).ok()
    }

    pub(super) fn update(&self, cluster: &Cluster, who: u64, allow_risk: bool) -> Option<Plan> {
        let (mut request, mut observed) = self.update.clone();
        (request.name, request.allow_quorum_risk) = (self.name(who), allow_risk);
        observed.view = cluster.view();
        observed.surroundings = self.surroundings(cluster);
        let listed = roles::listed(&self.spec, &observed.view, request.name.as_str());
        observed.listed = listed.cloned();
        let mut moved = self.node(who).clone();
        moved.address = "10.0.0.22".parse().unwrap();
        member::update::plan(&request, &moved, &observed).ok()
    }
}
