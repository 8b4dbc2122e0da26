//! Collects the facts about what depends on the members: their Nodes, the apiservers, and the front
//! ends that send requests to those.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::parallel_map;
use etcdha_model::{ClusterSpec, NodeName};
use etcdha_plan::{SetDrained, Step};

use crate::Cluster;
use crate::apiserver::serving::{self, Apiserver};
use crate::frontend::files::{drain_step, installed};
use crate::frontend::local::servers;
use crate::member::kubernetes_view::KubernetesView;
use crate::node::identity;

/// What notices a member's turn. It is empty for an etcd without Kubernetes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Surroundings {
    pub(crate) kubernetes: KubernetesView,
    pub(super) apiservers: Vec<Apiserver>,
    /// The masters whose apiservers an earlier phase of the same run is going to start.
    pub(super) expected_apiservers: Vec<NodeName>,
    pub(super) front_ends: Vec<FrontEnd>,
    /// The nodes whose front ends, if they have any, can't be told to drain.
    pub(super) unreachable: Vec<NodeName>,
}

/// A node's front end. A node without one has no servers.
#[derive(Clone, Debug)]
pub(super) struct FrontEnd {
    pub(super) node: NodeName,
    pub(super) servers: BTreeSet<SocketAddr>,
    /// The apiservers that a killed run has left drained.
    pub(super) drained: Vec<SocketAddr>,
}

impl Surroundings {
    /// Collects the facts. `wait_seconds` goes into the steps that wait for an apiserver.
    pub(crate) async fn observe(
        spec: &Cluster,
        kubeconfig: Option<&Path>,
        timeout: Duration,
        wait_seconds: u64,
    ) -> Result<Self, FileError> {
        let mut found = Self::default();
        let masters = identity::reachable(spec, spec.control_planes());
        for master in masters.iter().filter_map(|node| spec.member(&node.name)) {
            let apiserver = serving::observe(spec, master, wait_seconds).await?;
            found.apiservers.extend(apiserver);
        }
        // With one apiserver nothing can be drained, so no worker needs a login.
        if found.apiservers.len() > 1 {
            found.observe_front_ends(spec)?;
        }
        found.kubernetes = KubernetesView::observe(spec, kubeconfig, timeout).await;
        tracing::debug!(
            apiservers = found.apiservers.len(),
            nodes = ?found.kubernetes.nodes,
            unreachable = ?found.unreachable,
            "observed what depends on the members"
        );
        Ok(found)
    }

    fn observe_front_ends(&mut self, spec: &Cluster) -> Result<(), FileError> {
        let mut nodes = identity::reachable(spec, &spec.members);
        nodes.retain(|node| node.host.can_run());
        for member in &spec.members {
            if nodes.iter().all(|node| node.name != member.name) {
                self.unreachable.push(member.name.clone());
            }
        }
        let front_ends = parallel_map(&nodes, FrontEnd::observe);
        self.front_ends = front_ends.into_iter().collect::<Result<_, _>>()?;
        Ok(())
    }

    /// Changes the facts to those after `apply` has started an apiserver on every master, and has
    /// installed the front end on the given nodes.
    pub(crate) fn expect_all_masters(&mut self, spec: &ClusterSpec, front_ends: &[NodeName]) {
        let mut all_servers = BTreeSet::new();
        for master in spec.control_planes() {
            all_servers.insert(SocketAddr::new(master.address, spec.apiserver.port));
            if self.apiserver(&master.name).is_none() {
                self.expected_apiservers.push(master.name.clone());
            }
        }
        for node in front_ends {
            let known = self.front_ends.iter_mut().find(|known| known.node == *node);
            match known {
                Some(known) => known.servers.extend(&all_servers),
                None => self.front_ends.push(FrontEnd {
                    node: node.clone(),
                    servers: all_servers.clone(),
                    drained: Vec::new(),
                }),
            }
        }
    }

    pub(crate) fn apiserver(&self, node: &NodeName) -> Option<&Apiserver> {
        let mut apiservers = self.apiservers.iter();
        apiservers.find(|apiserver| apiserver.wait.target.name == *node)
    }

    /// Returns the node's apiserver if it serves, and can't do so without the node's own member.
    pub(crate) fn dependent_apiserver(&self, node: &NodeName) -> Option<&Apiserver> {
        let apiserver = self.apiserver(node)?;
        (apiserver.is_dependent && apiserver.is_ready).then_some(apiserver)
    }

    pub(super) fn has_apiserver_besides(&self, node: &NodeName) -> bool {
        let ready = self
            .apiservers
            .iter()
            .filter(|apiserver| apiserver.is_ready);
        let ready = ready.map(|apiserver| &apiserver.wait.target.name);
        ready
            .chain(&self.expected_apiservers)
            .any(|other| other != node)
    }

    /// Returns the steps that put back every apiserver which a killed run has left drained.
    pub(crate) fn leftover_drains(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for front_end in &self.front_ends {
            for server in &front_end.drained {
                steps.push(drain_step(&front_end.node, *server, false));
            }
        }
        steps
    }
}

impl FrontEnd {
    fn observe(node: &Node) -> Result<Self, FileError> {
        let marks = files::list(node.path(SetDrained::MARKS))?;
        let file = installed(&node.host)?;
        Ok(Self {
            node: node.name.clone(),
            servers: file.as_ref().map(servers).unwrap_or_default(),
            drained: marks.iter().filter_map(|name| name.parse().ok()).collect(),
        })
    }
}
