//! What depends on the members: their Nodes, the apiservers, and the front ends that send requests
//! to those.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use etcdha_inventory::{ApiserverRow, Fact, Inventory, KubernetesView, Part, Releases};
use etcdha_model::{ClientUrl, Host, NodeName, Refusal};
use etcdha_steps::{Action, SetDrained, Step, WaitApiserver};

use super::controller_manager;
use crate::guards::known::{require, require_present};

/// What a member's turn depends on besides the member list, and what notices it.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    pub kubernetes: Fact<KubernetesView>,
    /// The releases on each member's host, which decide whether it comes back.
    pub(super) releases: BTreeMap<NodeName, Releases>,
    pub(super) apiservers: Vec<Apiserver>,
    pub(super) front_ends: Vec<FrontEnd>,
    /// The nodes whose front ends, if they have any, can't be told to drain.
    pub(super) unreachable: Vec<NodeName>,
}

/// An apiserver that runs as a static pod.
#[derive(Clone, Debug)]
pub struct Apiserver {
    /// The step that waits for it.
    pub wait: WaitApiserver,
    /// True if it uses only its node's member.
    pub is_dependent: bool,
    /// True if a relay on its host can stand in for that member during a restart.
    pub can_be_relayed: bool,
    /// True if it is ready, with the etcd of its manifest.
    pub is_ready: bool,
    /// True if its next restart must be followed by one of the controller manager.
    pub had_recent_outage: bool,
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
    /// The parts of the inventory that [`Surroundings::of`] reads.
    pub const NEEDS: [Part; 3] = [Part::Apiservers, Part::Kubernetes, Part::FrontEnds];

    /// Takes the facts from an inventory. `wait_seconds` goes into the steps that wait for an
    /// apiserver.
    ///
    /// # Errors
    /// A host was reached, but its apiserver or its front end is unknown.
    pub fn of(inventory: &Inventory, wait_seconds: u64) -> Result<Self, Refusal> {
        let mut found = Self::without_front_ends(inventory, wait_seconds);
        for row in require_present(&inventory.apiservers, "the state of the apiservers")? {
            let mut hosts = inventory.hosts.iter();
            if hosts.any(|host| host.name.as_str() == row.node && host.is_reached()) {
                require(&row.pod, format_args!("the apiserver of {}", row.node))?;
            }
        }
        // With one apiserver nothing can be drained.
        if found.apiservers.len() < 2 {
            return Ok(found);
        }
        for host in &inventory.hosts {
            let name = &host.name;
            require(&host.access, format_args!("the host of {name}"))?;
            if !host.can_run() {
                found.unreachable.push(name.clone());
                continue;
            }
            let what = format!("the front end of {name}");
            found.front_ends.push(FrontEnd {
                node: name.clone(),
                servers: require(&host.front_end, &what)?
                    .cloned()
                    .unwrap_or_default(),
                drained: require_present(&host.drains, &what)?.clone(),
            });
        }
        Ok(found)
    }

    /// Takes only the facts on which the guards depend. A plan that is made with these drains nothing.
    pub(crate) fn without_front_ends(inventory: &Inventory, wait_seconds: u64) -> Self {
        let rows = inventory.apiserver_rows().iter();
        let of_row = |row| Apiserver::of(inventory, row, wait_seconds);
        Self {
            kubernetes: inventory.kubernetes.clone(),
            releases: inventory
                .hosts
                .iter()
                .map(|host| (host.name.clone(), inventory.releases_of(&host.name)))
                .collect(),
            apiservers: rows.filter_map(of_row).collect(),
            ..Self::default()
        }
    }

    pub fn apiserver(&self, node: &NodeName) -> Option<&Apiserver> {
        let mut apiservers = self.apiservers.iter();
        apiservers.find(|apiserver| apiserver.wait.target.name == *node)
    }

    /// Returns the node's apiserver if it serves, and can't do so without the node's own member.
    pub fn dependent_apiserver(&self, node: &NodeName) -> Option<&Apiserver> {
        let apiserver = self.apiserver(node)?;
        (apiserver.is_dependent && apiserver.is_ready).then_some(apiserver)
    }

    pub(super) fn has_apiserver_besides(&self, node: &NodeName) -> bool {
        let mut apiservers = self.apiservers.iter();
        apiservers.any(|apiserver| apiserver.is_ready && apiserver.wait.target.name != *node)
    }

    /// Returns the steps that put back every apiserver which a killed run has left drained.
    pub fn leftover_drains(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for front_end in &self.front_ends {
            for server in &front_end.drained {
                steps.push(SetDrained::step(&front_end.node, *server, false));
            }
        }
        steps
    }
}

impl Apiserver {
    /// Returns what has to follow a restart of this apiserver, once it serves again.
    pub(crate) fn after_restart(&self) -> Option<Action> {
        self.had_recent_outage.then(controller_manager::restart)
    }

    /// Returns `None` if the node has no such pod, or there is no CA to verify it with.
    fn of(inventory: &Inventory, row: &ApiserverRow, deadline_seconds: u64) -> Option<Self> {
        let spec = inventory.declared.as_ref()?;
        let pod = row.pod.known()?;
        let target = pod.target.clone()?;
        let master = spec.member(&target.name)?;
        let is_own = |url: &ClientUrl| {
            *url == spec.client_url(master)
                || master.addresses().any(|own| url.0.host == Host::Ip(own))
        };
        let mut hosts = inventory.hosts.iter();
        let can_run = hosts.any(|host| host.name == target.name && host.can_run());
        Some(Self {
            can_be_relayed: can_run && pod.etcd.loopback_server().is_some(),
            is_ready: pod.is_in_effect && row.ready.is_ok(),
            had_recent_outage: pod.had_recent_outage,
            is_dependent: pod.etcd.dial.iter().all(is_own),
            wait: WaitApiserver {
                target: Box::new(target),
                etcd: pod.etcd.clone(),
                file: pod.path.clone(),
                deadline_seconds,
            },
        })
    }
}
