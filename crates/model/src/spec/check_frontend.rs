//! Validates the front end's settings.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::check::Violation;
use super::cluster::ClusterSpec;
use super::diagnostic::Diagnostic;
use super::frontend::Frontend;
use super::{proxy, reserved_addresses};
use crate::{Forward, PlaneChoice, ServiceKey, VirtualService};

/// Shortest time between two probes.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum weight. With more, the nftables map would have too many entries for one message.
const MAX_WEIGHT: u32 = 256;

/// Checks the `frontend` section of the cluster file.
pub(super) fn check_section(spec: &ClusterSpec) -> Vec<Violation> {
    let frontend = &spec.frontend;
    let vips = [
        ("frontend.vip", frontend.vip),
        ("frontend.secondVip", frontend.second_vip),
    ];
    let mut found = Vec::new();
    for (path, vip) in vips {
        let Some(vip) = vip else { continue };
        found.extend(unusable_vip(path, vip).map(Violation::from));
        found.extend(vip_used_by_member(spec, path, vip));
        found.extend(vip_in_cluster_network(spec, path, vip));
    }
    let missing = match (frontend.vip, frontend.second_vip) {
        (None, Some(_)) => Some("frontend.secondVip is set, but there is no frontend.vip"),
        (Some(first), Some(second)) if first.is_ipv4() == second.is_ipv4() => {
            Some("frontend.secondVip is of the same family as frontend.vip")
        }
        _ => None,
    };
    found.extend(missing.map(|message| {
        let diagnostic = Diagnostic::error("frontend.secondVip", message);
        diagnostic
            .fix("vip first; secondVip is for the other address family")
            .into()
    }));
    found.extend(codes("frontend.accept", &frontend.accept).map(Violation::from));
    found.extend(proxy::check(spec).into_iter().map(Violation::from));
    found
}

/// Reports an address that can never be a virtual address.
fn unusable_vip(path: &str, vip: IpAddr) -> Option<Diagnostic> {
    if let Some(service) = reserved_addresses::service_at(vip) {
        let message = format!("{path}: {vip} is where programs on a node expect {service}");
        return Some(Diagnostic::error(path, message).fix(suggestion(vip)));
    }
    let bad = vip.is_unspecified() || vip.is_multicast() || vip.is_loopback();
    bad.then(|| {
        let diagnostic =
            Diagnostic::error(path, format!("{path}: {vip} can't be a virtual address"));
        diagnostic.expected("a free unicast address")
    })
}

fn vip_used_by_member(spec: &ClusterSpec, path: &str, vip: IpAddr) -> Option<Violation> {
    let mut members = spec.members.iter();
    let index = members.position(|member| member.addresses().any(|ip| ip == vip))?;
    let owner = &spec.members[index].name;
    let message = format!("{path}: {vip} is {owner}'s own address");
    Some(Violation {
        diagnostic: Diagnostic::error(path, message).fix("choose an address that no host has"),
        related: Some(format!("members[{index}].address")),
    })
}

/// Reports a virtual address inside the service or pod network, where Kubernetes could allocate it.
fn vip_in_cluster_network(spec: &ClusterSpec, path: &str, vip: IpAddr) -> Option<Violation> {
    let networking = &spec.networking;
    let services = (
        "services",
        "networking.serviceSubnet",
        Some(&networking.service_subnet),
    );
    let pods = (
        "pods",
        "networking.podSubnet",
        networking.pod_subnet.as_ref(),
    );
    let networks = [services, pods].into_iter();
    let (purpose, related, subnet) =
        networks
            .into_iter()
            .find_map(|(purpose, related, subnet)| {
                let subnet = subnet.filter(|subnet| subnet.contains(vip))?;
                Some((purpose, related, subnet))
            })?;
    let message = format!(
        "{path}: {vip} is in {subnet}, the network of {purpose}: Kubernetes may allocate it"
    );
    Some(Violation {
        diagnostic: Diagnostic::error(path, message).fix(suggestion(vip)),
        related: Some(related.to_owned()),
    })
}

fn suggestion(vip: IpAddr) -> String {
    let suggestion: IpAddr = if vip.is_ipv4() {
        super::DEFAULT_VIP.into()
    } else {
        super::DEFAULT_VIP6.into()
    };
    format!("choose an address outside of the cluster's networks, such as {suggestion}")
}

/// Checks a node's front end file. `paths` maps each service to its field path in the file.
pub(super) fn check_node_file(
    frontend: &Frontend,
    paths: &BTreeMap<ServiceKey, String>,
) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    if frontend.services.is_empty() {
        let diagnostic = Diagnostic::error("services", "services: none is declared");
        let example = "- {vip: 169.254.247.1, servers: [{address: 10.0.0.11}]}";
        found.push(diagnostic.expected(example));
    }
    for service in frontend.services.values() {
        let path = paths.get(&service.key).map_or("services", String::as_str);
        virtual_address(frontend, service, path, &mut found);
        servers(service, &format!("{path}.servers"), &mut found);
        check_forwarding(frontend, service, path, &mut found);
    }
    probe(frontend, &mut found);
    found
}

fn virtual_address(
    frontend: &Frontend,
    service: &VirtualService,
    path: &str,
    found: &mut Vec<Diagnostic>,
) {
    let (vip, path) = (service.key.vip, format!("{path}.vip"));
    found.extend(unusable_vip(&path, vip));
    if let Some(network) = frontend
        .networks
        .iter()
        .find(|network| network.contains(vip))
    {
        let message = format!("{path}: {vip} is in {network}, where Kubernetes may allocate it");
        found.push(Diagnostic::error(path, message).fix(suggestion(vip)));
    }
}

fn servers(service: &VirtualService, path: &str, found: &mut Vec<Diagnostic>) {
    let vip = service.key.vip;
    let error = |message: String| Diagnostic::error(path, format!("{path}: {message}"));
    if service.servers.is_empty() {
        let diagnostic = error(format!("{} has no servers", service.key));
        found.push(diagnostic.expected("servers: [{address: 10.0.0.11}]"));
    }
    for (address, server) in &service.servers {
        if address.ip() == vip {
            let diagnostic = error(format!("{} is its own server", service.key));
            found.push(diagnostic.fix("list the apiservers' own addresses"));
        } else if address.is_ipv4() != vip.is_ipv4() && server.forward == Forward::Masquerade {
            let diagnostic = error(format!(
                "{address} and {vip} are of different address families"
            ));
            let fix = "give the server's address of the same family, or a second service";
            found.push(diagnostic.fix(fix));
        }
        if server.weight > MAX_WEIGHT {
            let diagnostic = error(format!(
                "weight {} of {address} is too large",
                server.weight
            ));
            found.push(diagnostic.expected(format!("0 to {MAX_WEIGHT}")));
        }
    }
}

fn check_forwarding(
    frontend: &Frontend,
    service: &VirtualService,
    path: &str,
    found: &mut Vec<Diagnostic>,
) {
    let key = service.key;
    if service
        .servers
        .values()
        .any(|server| server.forward != Forward::Masquerade)
    {
        let path = format!("{path}.forward");
        if frontend.plane == PlaneChoice::Nft {
            let message = format!("{path}: nftables forwards {key} by masquerading only");
            let fix = "plane: ipvs, or forward: masquerade";
            found.push(Diagnostic::error(path, message).fix(fix));
        } else {
            let message = format!("{path}: each server of {key} must own {} itself", key.vip);
            let fix = "forward: masquerade needs nothing there";
            found.push(Diagnostic::warning(path, message).fix(fix));
        }
    }
    if service.servers.len() == 1 {
        let path = format!("{path}.servers");
        let message =
            format!("{path}: {key} has one server: nothing takes its place when it fails");
        found.push(Diagnostic::warning(path, message).fix("list every apiserver"));
    }
}

fn probe(frontend: &Frontend, found: &mut Vec<Diagnostic>) {
    let probe = &frontend.probe;
    let mut error = |path: &str, message: String, expected: &str| {
        found.push(Diagnostic::error(path, message).expected(expected));
    };
    if !probe.path.starts_with('/') || probe.path.contains(char::is_whitespace) {
        error(
            "probe.path",
            format!("probe.path: {:?} is not an absolute path", probe.path),
            "such as /readyz",
        );
    }
    for (path, time) in [
        ("probe.interval", probe.interval),
        ("probe.timeout", probe.timeout),
    ] {
        if time < MIN_INTERVAL {
            error(
                path,
                format!("{path}: {time:?} is too short"),
                "50ms or more, such as 1s",
            );
        }
    }
    if probe.fall == 0 {
        error(
            "probe.fall",
            "probe.fall: 0 would make every server unhealthy".to_owned(),
            "a number from 1",
        );
    }
    found.extend(codes("probe.accept", &probe.accept));
}

/// Reports values that are not HTTP status codes.
fn codes(path: &str, codes: &[u16]) -> impl Iterator<Item = Diagnostic> {
    let wrong = codes.iter().enumerate();
    let wrong = wrong.filter(|(_, code)| !(100..600).contains(*code));
    wrong.map(move |(index, code)| {
        let path = format!("{path}[{index}]");
        let message = format!("{path}: {code} is not a valid status code");
        Diagnostic::error(path, message).expected("100 to 599, such as 401")
    })
}
