//! Plans `certs enable-tls`, which takes a running cluster from plain HTTP to mutual TLS, member by
//! member.
//!
//! Invariant: at most one member is down, and clients without TLS are served until the operator asks
//! for the last round.
//!
//! The rounds of restarts are planned from what each port answers. A rollback covers only the member
//! whose turn it is.

mod plan;
#[cfg(test)]
pub(crate) mod tests;

use etcdha_inventory::{ClusterFile, EtcdSetup, Inventory, Part, PortSecurity};
use etcdha_model::etcd::MemberView;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterSpec, EtcdVersion, MemberSpec, NodeName, Refusal, Scheme};

use super::needs_of_turns;
use crate::Options;
use crate::guards::known::{
    ensure_reached, require, require_cluster, require_host, require_present,
};
use crate::guards::releases::releases;
use crate::rolling::RollingCluster;

pub use plan::plan;

/// Returns the parts of the inventory that [`Facts::of`] reads, besides the cluster file.
pub fn needs() -> Vec<Part> {
    [needs_of_turns(), vec![Part::PortSecurity]].concat()
}

#[derive(Debug)]
pub struct Facts {
    /// The nodes that need certificates: members, and those with an apiserver.
    pub nodes: Vec<NodeName>,
    /// The cluster as it will be once it has TLS.
    spec: ClusterSpec,
    options: Options,
    cluster: RollingCluster,
    members: Vec<TlsMember>,
    /// The nodes whose apiservers reach etcd without TLS.
    plain_apiservers: Vec<NodeName>,
    cluster_file: ClusterFile,
    has_passwords: bool,
}

#[derive(Clone, Debug)]
struct TlsMember {
    spec: MemberSpec,
    listed: MemberView,
    setup: EtcdSetup,
    /// Its manifest or unit.
    file: ServiceFile,
    ports: PortSecurity,
}

impl Facts {
    /// # Errors
    /// A member's or a master's host was not seen.
    pub fn of(inventory: &Inventory, options: &Options) -> Result<Self, Refusal> {
        let (spec, _) = require_cluster(inventory)?;
        let cluster = RollingCluster::of(inventory, options)?;
        let mut members = Vec::new();
        for member in &cluster.members {
            let name = &member.spec.name;
            let files = member.host()?.clone();
            let ports = &require_host(inventory, name)?.ports;
            members.push(TlsMember {
                spec: member.spec.clone(),
                listed: member.listed.clone(),
                setup: files.setup,
                file: files.file,
                ports: *require_present(ports, format_args!("whether {name} speaks TLS"))?,
            });
        }
        let mut nodes: Vec<_> = members
            .iter()
            .map(|member| member.spec.name.clone())
            .collect();
        let mut plain_apiservers = Vec::new();
        for (master, row) in spec.control_planes().zip(inventory.apiserver_rows()) {
            let name = &master.name;
            ensure_reached(require_host(inventory, name)?)?;
            if let Some(pod) = require(&row.pod, format_args!("the apiserver of {name}"))? {
                nodes.push(name.clone());
                let is_plain = pod.etcd.dial.iter().any(|url| url.0.scheme == Scheme::Http);
                plain_apiservers.extend(is_plain.then(|| name.clone()));
            }
        }
        Ok(Self {
            nodes,
            spec: spec.clone(),
            options: options.clone(),
            cluster,
            members,
            plain_apiservers,
            has_passwords: inventory.etcd_details.uses_password,
            cluster_file: require_present(&inventory.operator.cluster_file, "the cluster file")?
                .clone(),
        })
    }

    /// Whether a member listens for clients without TLS, other than on its loopback address.
    pub fn has_plain_port(&self) -> bool {
        let setups = self.members.iter().map(|member| &member.setup);
        let mut urls = setups.flat_map(|setup| setup.urls("listen-client-urls"));
        urls.any(|url| url.scheme == Scheme::Http && !url.host.is_loopback())
    }

    /// Whether clients can use TLS before the last round. If etcd 3.4.23 is to serve both ways on one
    /// port, some of its starts leave the plain side broken. 3.5.16 is the oldest release that was seen
    /// to work.
    pub fn can_serve_both(&self) -> bool {
        let is_recent = releases(&self.cluster.view)
            .first()
            .is_some_and(|oldest| *oldest >= EtcdVersion::new(3, 5, 16));
        is_recent
            || self
                .members
                .iter()
                .all(|member| member.ports.has_client_tls)
    }
}
