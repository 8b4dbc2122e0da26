//! Answers whether any one master may die: what etcd, the apiservers, the kubelets, the front ends
//! and kubeadm's ConfigMaps depend on, and whether what would take over really works.
//!
//! Invariant: the answer is "yes" only if everything was seen. Whatever can't be read, or leads to
//! an address that etcdha does not manage, is listed as unchecked.

mod behaviour;
mod dependents;
mod evaluate;
mod facts;
mod observe;
pub(crate) mod pods;
mod probe;
mod route;
#[cfg(test)]
mod tests;

pub(crate) use dependents::pinned_workloads;
use etcdha_clients::apiserver::ListedNode;
use etcdha_model::{ClusterSpec, Endpoint, Host, MemberSpec};
pub(crate) use evaluate::some_of;
pub use evaluate::{ControlPlaneStatus, evaluate};
pub use facts::ControlPlaneFacts;
pub(crate) use facts::{ConfigMap, ELECTED};
pub(crate) use observe::named_server;
pub use observe::observe;

/// The control plane node whose own address or name an endpoint is.
pub(crate) fn endpoint_owner<'s>(
    spec: &'s ClusterSpec,
    endpoint: &Endpoint,
) -> Option<&'s MemberSpec> {
    let is_its = |member: &&MemberSpec| match &endpoint.host {
        Host::Ip(address) => member.addresses().any(|ip| ip == *address),
        Host::Dns(name) => member.name.as_str() == name,
    };
    let absent = spec.absent.iter().filter(|it| !it.is_worker());
    spec.control_planes().chain(absent).find(is_its)
}

/// True if a Node has the member's name or one of its addresses.
pub(crate) fn is_node_of(member: &MemberSpec, node: &ListedNode) -> bool {
    member.name.as_str() == node.name || member.addresses().any(|ip| Some(ip) == node.address)
}
