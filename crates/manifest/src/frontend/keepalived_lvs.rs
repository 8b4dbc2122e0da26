//! Renders keepalived's configuration for use with IPVS: every node balances in its own kernel, and
//! keepalived health-checks the apiservers (keepalived.conf(5)).
//!
//! There is no election. The virtual address never leaves the node: it is a route in the `local`
//! table, so clients keep the node's own source address, and connections to a missing service are
//! refused instead of hanging.

use std::fmt::Write as _;
use std::net::SocketAddr;

use super::MARK;
use super::setup::{LvsSetup, healthy_codes};

/// Renders `keepalived.conf` for a node named `name`.
pub fn render_keepalived_lvs(name: &str, services: &[LvsSetup]) -> String {
    let mut text = format!(
        "{MARK}# This node's own balancing: no VRRP, the virtual address stays inside the node.\n\
         # Set net.ipv4.vs.expire_nodest_conn=1 as well, so that connections to a dead apiserver are reset.\n\
         \n\
         global_defs {{\n    \
         router_id {name}\n\
         }}\n\
         \n\
         # Not an address on a link: that would become the source of the node's own packets, and answers\n\
         # would never come back.\n\
         static_routes {{\n"
    );
    for service in services {
        let (vip, source) = (service.key.vip, service.source);
        let prefix = if vip.is_ipv4() { 32 } else { 128 };
        // IPv6 routes have no scope, and keepalived rejects one.
        let scope = if vip.is_ipv4() { " scope host" } else { "" };
        // Writing to a string can't fail.
        let _ = writeln!(
            text,
            "    local {vip}/{prefix} dev lo table local{scope} src {source}"
        );
    }
    text += "}\n";
    text.extend(services.iter().map(virtual_server));
    text
}

pub(super) fn virtual_server(service: &LvsSetup) -> String {
    let (vip, port) = (service.key.vip, service.key.port);
    let mut text = format!(
        "\nvirtual_server {vip} {port} {{\n    \
         delay_loop 1\n    \
         lvs_sched {}\n    \
         lvs_method NAT\n    \
         protocol TCP\n    \
         # inhibit_on_failure is left out: a dead apiserver is removed, not kept with weight 0, where\n    \
         # its connections would hang.\n",
        service.scheduler
    );
    text.extend(
        service
            .servers
            .iter()
            .map(|server| real_server(*server, service)),
    );
    text + "}\n"
}

fn real_server(server: SocketAddr, service: &LvsSetup) -> String {
    let (name, codes) = (&service.server_name, healthy_codes(&service.accept, " "));
    let (ip, port, path) = (server.ip(), server.port(), service.readiness_path);
    format!(
        "    real_server {ip} {port} {{\n        \
         weight 1\n        \
         SSL_GET {{\n            \
         http_protocol 1.1\n            \
         virtualhost {name}\n            \
         url {{\n                \
         path {path}\n                \
         status_code {codes}\n            \
         }}\n            \
         connect_timeout 1\n            \
         retry 1\n            \
         delay_before_retry 0.2\n        \
         }}\n    \
         }}\n"
    )
}
