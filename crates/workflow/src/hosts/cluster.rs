//! A cluster file together with the hosts that it names.
//!
//! A host is logged in to on first use. The hosts of etcd and of the control plane are connected at
//! the start, because they carry the locks, the receipts and the tunnels.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

use etcdha_engine::Context;
use etcdha_host::node::Node;
use etcdha_host::{Host, Hosts, parallel_map};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, node_path};
use etcdha_steps::Plan;

use super::ca_location::{CaFallback, fall_back_to_copy};
use super::files::operator_node;
use super::identity;
use crate::Refusal;
use crate::ssh::{self, Ssh};

/// A declared cluster and the way to its hosts. It dereferences to the declaration.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// What the cluster file says.
    pub spec: ClusterSpec,
    /// The command's ssh connections.
    pub hosts: Hosts,
    /// Set if `pki.ca` is another node's copy of the CA that the file names.
    pub ca_fallback: Option<CaFallback>,
    /// The cached results of identity checks. Empty, except after [`Self::for_inspection`].
    pub(crate) identities: Arc<BTreeMap<NodeName, OnceLock<Result<(), Refusal>>>>,
}

/// The hosts that a command logs in to at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logins {
    /// Workers follow when they are used.
    Servers,
    /// The command is going to use every host.
    All,
}

impl Cluster {
    /// A cluster that uses these connections.
    pub fn new(spec: ClusterSpec, hosts: Hosts) -> Self {
        Self {
            spec,
            hosts,
            ca_fallback: None,
            identities: Arc::default(),
        }
    }

    /// A copy that checks each host's identity only once. It is for a single report: whoever
    /// changes a host must check it again. A copy of such a copy shares its results.
    #[must_use]
    pub fn for_inspection(&self) -> Self {
        if !self.identities.is_empty() {
            return self.clone();
        }
        let slots = self
            .members
            .iter()
            .map(|it| (it.name.clone(), OnceLock::new()));
        Self {
            identities: Arc::new(slots.collect()),
            ..self.clone()
        }
    }

    /// Logs in to the hosts of etcd, the control plane and the CA, which nearly every command
    /// needs. An unreachable host is not an error here; commands
    /// that need it refuse later. A member that turns out to be this machine loses its `ssh:`.
    /// If the CA's key can't be had where `pki.ca` says, another node's copy takes its place.
    pub fn connect(spec: ClusterSpec, ssh: &Ssh, hosts: Hosts, logins: Logins) -> Self {
        let mut cluster = Self::new(spec, hosts);
        if cluster.members.iter().any(|member| member.ssh.is_some()) {
            cluster.log_in(ssh, logins);
        }
        let members = cluster.members.clone();
        for path in cluster
            .pki
            .ca
            .iter_mut()
            .flat_map(|ca| [&mut ca.cert, &mut ca.key])
        {
            if let Some((name, on_host)) = node_path(path)
                && let Some(member) = members
                    .iter()
                    .find(|it| it.name == name && it.ssh.is_none())
            {
                *path = Host::at(member.root()).path(on_host).shown();
            }
        }
        fall_back_to_copy(&mut cluster);
        cluster
    }

    fn log_in(&mut self, ssh: &Ssh, logins: Logins) {
        let resembling = identity::resembling_this_machine(&self.spec);
        let ca = self.pki.ca.iter().flat_map(|ca| [&ca.cert, &ca.key]);
        let ca_nodes: Vec<_> = ca.filter_map(|path| Some(node_path(path)?.0)).collect();
        let is_here = |member: &MemberSpec| {
            let Some(target) = ssh::target_of(&self.spec, member) else {
                return false;
            };
            if resembling.contains(&member.name) && !ssh.leads_elsewhere(&target) {
                return true;
            }
            let is_needed =
                logins == Logins::All || !member.is_worker() || ca_nodes.contains(&member.name);
            is_needed && self.hosts.connect(&target).is_local()
        };
        // The workers come last, so that they can fetch the program from a host that has it already.
        let mut members = Vec::from_iter(&self.members);
        members.sort_by_key(|member| member.is_worker());
        let local = parallel_map(members, |it| is_here(it).then(|| it.name.clone()));
        let local = Vec::from_iter(local.into_iter().flatten());
        for member in &mut self.spec.members {
            member.ssh.take_if(|_| local.contains(&member.name));
        }
        let here = identity::on_this_machine(&self.spec);
        for member in &self.members {
            if member.root.is_some() || here.contains(&member.name) {
                self.hosts.dial_directly(ssh::servers_of(member));
            }
        }
        // Only a single member can do with a loopback address. It means that member's host, also
        // if the operator's machine runs an etcd of its own.
        if let [member] = self.etcd_members().collect::<Vec<_>>()[..] {
            let ports = [self.client_url(member).0.port, self.peer_url(member).0.port];
            self.hosts.set_loopback_owner(&self.host(member), &ports);
        }
    }

    /// A member's host. The first call for a worker logs in.
    pub fn host(&self, member: &MemberSpec) -> Host {
        match ssh::target_of(&self.spec, member) {
            Some(target) => self.hosts.connect(&target),
            None => Host::at(member.root()),
        }
    }

    /// A member's host, with its name.
    pub fn node(&self, member: &MemberSpec) -> Node {
        Node {
            name: member.name.clone(),
            host: self.host(member),
        }
    }

    /// The nodes of these members. Logins run in parallel.
    pub fn nodes<'m>(&self, members: impl IntoIterator<Item = &'m MemberSpec>) -> Vec<Node> {
        parallel_map(members, |member| self.node(member))
    }

    /// A context with this machine and the members, except the workers that `plan` doesn't name.
    pub fn context_for(&self, plan: &Plan) -> Context {
        let named = plan.targets();
        let is_needed = |it: &&MemberSpec| !it.is_worker() || named.contains(&(&it.name).into());
        let mut nodes = self.nodes(self.members.iter().filter(is_needed));
        nodes.push(operator_node());
        Context {
            nodes,
            hosts: self.hosts.clone(),
            ..Context::default()
        }
    }

    /// The same hosts with another declaration.
    pub fn with_spec(&self, spec: ClusterSpec) -> Self {
        Self {
            ca_fallback: self.ca_fallback.clone(),
            ..Self::new(spec, self.hosts.clone())
        }
    }
}

/// A cluster without ssh connections: members with `ssh:` can't be reached.
impl From<ClusterSpec> for Cluster {
    fn from(spec: ClusterSpec) -> Self {
        Self::new(spec, Hosts::default())
    }
}

impl Deref for Cluster {
    type Target = ClusterSpec;

    fn deref(&self) -> &ClusterSpec {
        &self.spec
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut ClusterSpec {
        &mut self.spec
    }
}
