//! Renders keepalived's configuration for use with haproxy: VRRP gives the virtual address to a
//! host whose haproxy works (keepalived.conf(5), RFC 5798).

use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::Path;

use etcdha_model::OutsideProxy;

use super::MARK;
use super::keepalived_lvs::virtual_server;
use super::setup::{LvsSetup, VrrpSetup};

/// Renders `keepalived.conf` for a host named `name`. `etcdha` is the binary that probes the proxy,
/// by default haproxy, on `health_port`.
pub fn render_keepalived(
    name: &str,
    instances: &[VrrpSetup],
    etcdha: &Path,
    health_port: u16,
    proxy: Option<OutsideProxy>,
) -> String {
    let (condition, url) = match proxy {
        Some(OutsideProxy::Nginx) => ("nginx runs", format!("tcp://127.0.0.1:{health_port}")),
        _ => (
            "haproxy has an apiserver to offer",
            format!("http://127.0.0.1:{health_port}/healthz"),
        ),
    };
    let mut text = format!(
        "{MARK}# The owner of the virtual address is the first host whose {condition}.\n\
         {}\n\
         vrrp_script haproxy_serves {{\n    \
         script \"{} frontend probe {url}\"\n    \
         interval 1\n    \
         timeout 1\n    \
         fall 2\n    \
         rise 2\n    \
         # No address before the first good answer.\n    \
         init_fail\n\
         }}\n",
        global(name),
        etcdha.display()
    );
    for instance in instances {
        text += &vrrp(instance, TRACK);
    }
    text
}

/// Renders `keepalived.conf` for a host that balances the address in its own kernel, for clients on
/// other hosts.
pub fn render_keepalived_director(
    name: &str,
    instances: &[VrrpSetup],
    services: &[LvsSetup],
) -> String {
    let mut text = format!(
        "{MARK}# The owner of the virtual address balances it with IPVS. Answers must return through it, so\n\
         # set net.ipv4.vs.conntrack=1, and masquerade the connections to that address.\n{}",
        global(name)
    );
    text.extend(instances.iter().map(|instance| vrrp(instance, "")));
    text.extend(services.iter().map(virtual_server));
    text
}

const TRACK: &str = "    # Without a weight a failure is FAULT, which gives the address up whatever the priorities are.
    track_script {
        haproxy_serves
    }
";

fn global(name: &str) -> String {
    format!(
        "\nglobal_defs {{\n    \
         router_id {name}\n    \
         # The check is a program that only root can replace, and it is called without a shell. keepalived 2.2 does not\n    \
         # survive its own -t with another user here.\n    \
         enable_script_security\n    \
         script_user root\n    \
         # Only the peers below can announce an address.\n    \
         vrrp_check_unicast_src\n\
         }}\n"
    )
}

fn vrrp(instance: &VrrpSetup, track: &str) -> String {
    let VrrpSetup {
        vip,
        interface,
        router_id,
        priority,
        source,
        ..
    } = instance;
    let (family, prefix) = match vip {
        IpAddr::V4(_) => ("ipv4", 32),
        IpAddr::V6(_) => ("ipv6", 128),
    };
    format!(
        "\nvrrp_instance apiserver_{family} {{\n    \
         # BACKUP everywhere and nopreempt: a host that returns does not take the address, and its connections, away.\n    \
         state BACKUP\n    \
         nopreempt\n    \
         interface {interface}\n    \
         virtual_router_id {router_id}\n    \
         priority {priority}\n    \
         # Version 3 counts in hundredths: a silent owner is replaced after three times this, and a bit by priority.\n    \
         version 3\n    \
         advert_int 0.5\n    \
         {}    \
         # Neighbours learn the new owner at once, a second later again, and every minute for those who missed it.\n    \
         garp_master_repeat 3\n    \
         garp_master_delay 1\n    \
         garp_master_refresh 60\n    \
         virtual_ipaddress {{\n        \
         {vip}/{prefix}\n    \
         }}\n\
         {track}}}\n",
        peers(*source, &instance.peers)
    )
}

/// The unicast peers. A single host has none and uses the multicast group, where nobody listens.
fn peers(source: IpAddr, peers: &[IpAddr]) -> String {
    if peers.is_empty() {
        return String::new();
    }
    let mut text = format!("    unicast_src_ip {source}\n    unicast_peer {{\n");
    for peer in peers {
        // Writing to a string can't fail.
        let _ = writeln!(text, "        {peer}");
    }
    text + "    }\n"
}
