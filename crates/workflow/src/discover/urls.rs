//! Reads a member's URLs, and reports those that a cluster file can't express.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use etcdha_manifest::flags::Flags;
use etcdha_model::{EtcdUrl, ExtraArg, Host, Scheme};

/// The flag whose URLs serve metrics.
const METRICS: &str = "listen-metrics-urls";

/// Each flag for advertised URLs, with its matching flag for listen URLs.
const PAIRS: [(&str, &str); 2] = [
    ("initial-advertise-peer-urls", "listen-peer-urls"),
    ("advertise-client-urls", "listen-client-urls"),
];

pub(super) fn urls(flags: &Flags<'_>, flag: &str) -> Vec<EtcdUrl> {
    let texts = flags.list(flag).into_iter();
    texts.filter_map(|text| text.parse().ok()).collect()
}

/// The address in an entry of `--initial-cluster`.
pub(super) fn in_initial_cluster(url: &str) -> Option<IpAddr> {
    match url.parse::<EtcdUrl>().ok()?.host {
        Host::Ip(ip) => Some(ip),
        Host::Dns(_) => None,
    }
}

/// Addresses under which others can reach the member, the one that it advertises to peers first.
pub(super) fn addresses(flags: &Flags<'_>) -> Vec<IpAddr> {
    let mut found = Vec::new();
    let advertised = PAIRS.iter().map(|(advertised, _)| advertised);
    for flag in advertised.chain(PAIRS.iter().map(|(_, listened)| listened)) {
        for url in urls(flags, flag) {
            if let Host::Ip(ip) = url.host
                && !ip.is_unspecified()
                && !found.contains(&ip)
            {
                found.push(ip);
            }
        }
    }
    let reachable: Vec<_> = found
        .iter()
        .copied()
        .filter(|ip| !ip.is_loopback())
        .collect();
    // A member with only loopback addresses has no peers, but it is still a member.
    if reachable.is_empty() {
        found
    } else {
        reachable
    }
}

/// Returns the port of an advertised URL, or of the listen URL if nothing is advertised.
pub(super) fn port(flags: &Flags<'_>, advertised: &str) -> Option<u16> {
    let listened = PAIRS.iter().find(|(flag, _)| *flag == advertised);
    let listened = listened.map(|(_, listened)| *listened);
    let mut found = std::iter::once(advertised)
        .chain(listened)
        .flat_map(|flag| urls(flags, flag));
    found.next().map(|url| url.port)
}

/// Returns the metrics port on loopback, or else the first one.
pub(super) fn metrics_port(flags: &Flags<'_>) -> Option<u16> {
    let urls = urls(flags, METRICS);
    let local = urls.iter().find(|url| is_loopback(&url.host));
    local.or(urls.first()).map(|url| url.port)
}

/// The host in a member's advertised URLs, unless one of them has its address.
pub(super) fn other_host<'a>(
    urls: impl Iterator<Item = &'a EtcdUrl>,
    address: IpAddr,
) -> Option<Host> {
    let hosts = urls
        .map(|url| &url.host)
        .filter(|it| !it.is_loopback() && !is_unspecified(it));
    let own = Host::Ip(address);
    hosts
        .min_by_key(|it| **it != own)
        .filter(|it| **it != own)
        .cloned()
}

/// Returns whether the cluster file has TLS on the side that the flag `advertised` belongs to.
///
/// If other hosts can reach the member there, those URLs decide. Otherwise the file says how they
/// will reach it. Old releases of kubeadm made such static pods, and etcdha rewrites them with TLS.
/// A service keeps its files, so it has TLS only if its clients do.
pub(super) fn has_tls(flags: &Flags<'_>, advertised: &str, is_service: bool) -> bool {
    let any_https = |urls: &[EtcdUrl]| urls.iter().any(|url| url.scheme == Scheme::Https);
    let mut reachable = urls(flags, advertised);
    reachable.retain(|url| !url.host.is_loopback());
    if reachable.is_empty() {
        !is_service || any_https(&urls(flags, "advertise-client-urls"))
    } else {
        any_https(&reachable)
    }
}

/// Names under which the member is advertised: its next certificates must carry them.
pub(super) fn names(flags: &Flags<'_>) -> Vec<String> {
    let mut names = Vec::new();
    for (flag, _) in PAIRS {
        for url in urls(flags, flag) {
            if let Host::Dns(name) = url.host
                && name != "localhost"
                && !names.contains(&name)
            {
                names.push(name);
            }
        }
    }
    names
}

/// Adds notes about URLs that a manifest rendered from the cluster file will not have.
pub(super) fn note_dropped_urls(flags: &Flags<'_>, notes: &mut Vec<String>) {
    for (advertised, listened) in PAIRS {
        let port = port(flags, advertised);
        for url in urls(flags, listened) {
            if Some(url.port) != port && !listens_everywhere(flags, listened) {
                notes.push(format!(
                    "--{listened} names {url} as well: a cluster file knows one port, so a new manifest \
                     would not listen there"
                ));
            }
        }
    }
}

/// Turns non-loopback metrics URLs into a flag that works for every member. A specific address
/// belongs to one member, and etcd exits if it can't listen, so the wildcard address is used.
pub(super) fn metrics_arg(flags: &Flags<'_>, notes: &mut Vec<String>) -> Option<ExtraArg> {
    let (local, outward): (Vec<_>, Vec<_>) = urls(flags, METRICS)
        .into_iter()
        .partition(|url| is_loopback(&url.host));
    let own = outward.iter().find(|url| !is_unspecified(&url.host));
    let everywhere: Vec<_> = outward.iter().map(with_wildcard_host).collect();
    // The wildcard address includes loopback, and a port can have only one listener.
    let apart = |url: &EtcdUrl| everywhere.iter().all(|other| other.port != url.port);
    let mut written: Vec<String> = Vec::new();
    for url in local.iter().filter(|url| apart(url)).chain(&everywhere) {
        let url = url.to_string();
        if !written.contains(&url) {
            written.push(url);
        }
    }
    if everywhere.is_empty() {
        return None;
    }
    let value = written.join(",");
    if let Some(own) = own {
        notes.push(format!(
            "--{METRICS} names {own}, this host's own address: the cluster file says {value}, which \
             holds on every host"
        ));
    }
    Some(ExtraArg {
        name: METRICS.to_owned(),
        value,
    })
}

fn with_wildcard_host(url: &EtcdUrl) -> EtcdUrl {
    let host = match url.host {
        Host::Ip(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    };
    EtcdUrl {
        host: Host::Ip(host),
        ..url.clone()
    }
}

/// True for a listen flag with a wildcard address, which works for every member.
pub(super) fn listens_everywhere(flags: &Flags<'_>, flag: &str) -> bool {
    flag.starts_with("listen-")
        && urls(flags, flag)
            .iter()
            .any(|url| is_unspecified(&url.host))
}

fn is_unspecified(host: &Host) -> bool {
    matches!(host, Host::Ip(ip) if ip.is_unspecified())
}

fn is_loopback(host: &Host) -> bool {
    match host {
        Host::Ip(ip) => ip.is_loopback(),
        Host::Dns(name) => name == "localhost",
    }
}
