//! Matches hosts against the entries of `NO_PROXY`, by the rules of Go's standard library, which
//! Kubernetes and etcd follow. Source: the documentation of `golang.org/x/net/http/httpproxy`.

use std::net::IpAddr;

use ipnet::IpNet;

use crate::Host;

/// Returns true if an entry without a port covers this host. A name covers itself and the names
/// below it. With a leading dot it covers only those below it.
pub fn no_proxy_covers(entry: &str, host: &Host) -> bool {
    let entry = entry.trim().to_ascii_lowercase();
    if entry == "*" {
        return true;
    }
    match host {
        Host::Ip(address) => {
            let network = entry.parse::<IpNet>();
            network.is_ok_and(|network| network.contains(address))
                || entry.parse::<IpAddr>() == Ok(*address)
        }
        Host::Dns(name) => {
            let name = name.to_ascii_lowercase();
            let domain = entry.strip_prefix("*.").or(entry.strip_prefix('.'));
            match domain {
                Some(domain) => name.ends_with(&format!(".{domain}")),
                None => name == entry || name.ends_with(&format!(".{entry}")),
            }
        }
    }
}
