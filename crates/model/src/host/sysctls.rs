//! The kernel settings that a front end needs.

use std::collections::BTreeMap;

use crate::{Frontend, PlaneChoice};

/// Resets connections to a server that was deleted, at their next packet.
const EXPIRE_NODEST_CONN: &str = "net.ipv4.vs.expire_nodest_conn";
/// Lets persistent clients of a server with weight 0 move to another one.
const EXPIRE_QUIESCENT_TEMPLATE: &str = "net.ipv4.vs.expire_quiescent_template";
/// Shows IPVS's connections to connection tracking, which masquerading needs.
pub const IPVS_CONNTRACK: &str = "net.ipv4.vs.conntrack";
const FORWARD4: &str = "net.ipv4.ip_forward";
const FORWARD6: &str = "net.ipv6.conf.all.forwarding";

/// Returns the settings for balancing with `plane`, by name.
pub fn front_end_sysctls(
    frontend: &Frontend,
    plane: PlaneChoice,
    masquerades: bool,
) -> BTreeMap<String, String> {
    let mut names = Vec::new();
    if plane == PlaneChoice::Ipvs {
        names.push(EXPIRE_NODEST_CONN);
        if masquerades || frontend.serve_remote {
            names.push(IPVS_CONNTRACK);
        }
        let mut services = frontend.services.values();
        if services.any(|service| service.settings.persistence.is_some()) {
            names.push(EXPIRE_QUIESCENT_TEMPLATE);
        }
    }
    if frontend.serve_remote {
        for service in frontend.services.keys() {
            names.push(if service.vip.is_ipv4() {
                FORWARD4
            } else {
                FORWARD6
            });
        }
    }
    names
        .into_iter()
        .map(|name| (name.to_owned(), "1".to_owned()))
        .collect()
}
