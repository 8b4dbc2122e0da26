//! The endpoint that a cluster with several masters or a proxy gets if its file names none.

use std::net::IpAddr;

use etcdha_inventory::matching::endpoint_owner;
use etcdha_inventory::nodes::NameUse;
use etcdha_model::{ClusterSpec, DEFAULT_VIP, DEFAULT_VIP6, Endpoint, Host, NodeName, Role};

/// The cluster file's endpoint, unless it is a master's own address.
pub fn shared_endpoint(spec: &ClusterSpec) -> Option<Endpoint> {
    let endpoint = spec.control_plane_endpoint();
    endpoint.filter(|endpoint| endpoint_owner(spec, endpoint).is_none())
}

/// A name, so that each master can resolve it to itself. `.internal` is reserved for private use. A
/// name of the operator's that leads to one master is kept, and the front end takes it over.
pub fn default_endpoint(spec: &ClusterSpec, declared: NameUse) -> Option<(Endpoint, IpAddr)> {
    // The cluster's clients may use a master that is to leave.
    let absent = spec.absent.iter();
    let absent = absent.filter(|it| it.roles.contains(&Role::ControlPlane));
    let enough = usize::from(spec.frontend.proxy.program.is_none());
    let master = spec.control_planes().chain(absent).nth(enough)?;
    let vip = spec.frontend.vip.unwrap_or(match master.address {
        IpAddr::V4(_) => DEFAULT_VIP.into(),
        IpAddr::V6(_) => DEFAULT_VIP6.into(),
    });
    match (shared_endpoint(spec), declared) {
        (Some(_), NameUse::Shared) => return None,
        (Some(endpoint), NameUse::OneMaster) => return Some((endpoint, vip)),
        (Some(_), NameUse::HostName) | (None, _) => {}
    }
    let name = format!("api.{}.internal", spec.name.to_ascii_lowercase());
    let is_valid = name.parse::<NodeName>().is_ok();
    let endpoint = Endpoint {
        host: Host::Dns(if is_valid {
            name
        } else {
            "api.kubernetes.internal".into()
        }),
        port: spec.frontend.port.unwrap_or(spec.apiserver.port),
    };
    Some((endpoint, vip))
}
