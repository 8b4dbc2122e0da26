//! Checks across hosts. Hosts that share a virtual address need compatible settings, because a host
//! that receives no valid advertisement takes the address (`vrrp_check_packet` in
//! `keepalived/vrrp/vrrp.c` of 2.2.7).

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;

use super::super::Sink;
use super::super::rule::Rule;
use super::instance::Instance;

/// The instances of several hosts that have an address in common, each group once.
pub(super) fn groups(instances: &[Instance]) -> Vec<(&str, Vec<&Instance>)> {
    let mut by_address = BTreeMap::<&str, Vec<usize>>::new();
    for (index, instance) in instances.iter().enumerate() {
        for address in &instance.addresses {
            by_address.entry(address).or_default().push(index);
        }
    }
    let mut seen = HashSet::new();
    by_address.retain(|_, group| seen.insert(group.clone()));
    let groups = by_address.into_iter().map(|(address, group)| {
        let group: Vec<_> = group.into_iter().map(|index| &instances[index]).collect();
        (address, group)
    });
    let is_shared = |group: &[&Instance]| group.iter().any(|it| it.host != group[0].host);
    groups.filter(|(_, group)| is_shared(group)).collect()
}

/// Compares the hosts that share an address, and those that accidentally share a router ID.
pub(super) fn compare(instances: &[Instance], sink: &mut Sink<'_>) {
    for (address, group) in groups(instances) {
        let mut priorities = HashMap::new();
        for later in &group {
            let first = group[0];
            let mut report = |rule, other: &Instance, what: &str| {
                let (name, other) = (&later.name, &other.host_name);
                let what = format!("{name} and {other} share {address}: {what}");
                sink.report(rule, later.at, what);
            };
            if later.host != first.host && later.router_id_text() != first.router_id_text() {
                let (a, b) = (later.router_id_text(), first.router_id_text());
                report(
                    Rule::RouterIdsDiffer,
                    first,
                    &format!("virtual_router_id {a} and {b}"),
                );
                continue;
            }
            if later.host != first.host {
                for what in differences(later, first) {
                    report(Rule::AnnouncementsDropped, first, &what);
                }
            }
            let Some(priority) = later.priority else {
                continue;
            };
            match priorities.insert(priority, *later) {
                Some(other) if other.host != later.host => {
                    report(Rule::SamePriority, other, &format!("priority {priority}"));
                }
                _ => {}
            }
        }
        check_peers(address, &group, sink);
    }
    check_shared_ids(instances, sink);
}

impl Instance {
    fn router_id_text(&self) -> &str {
        self.router_id.as_ref().map_or("none", |it| &it.text)
    }
}

/// Differences that make each host drop the other's advertisements.
fn differences(a: &Instance, b: &Instance) -> Vec<String> {
    let mut found = Vec::new();
    if a.version != b.version {
        found.push(format!("version {} and {}", a.version, b.version));
    } else if a.version == 2 && a.advert.total_cmp(&b.advert).is_ne() {
        found.push(format!("advert_int {} and {}", a.advert, b.advert));
    }
    // Never print a password.
    match (&a.password, &b.password) {
        (None, Some(_)) | (Some(_), None) => found.push("one has a password".to_owned()),
        (Some(a), Some(b)) if a != b => found.push("the passwords differ".to_owned()),
        _ => {}
    }
    if a.addresses != b.addresses {
        found.push("their lists of addresses differ".to_owned());
    }
    if a.peers.is_empty() != b.peers.is_empty() {
        found.push("one has unicast_peer, the other uses multicast".to_owned());
    }
    found
}

/// Each host must list all others as peers, as far as their source addresses are known.
fn check_peers(address: &str, group: &[&Instance], sink: &mut Sink<'_>) {
    let sources = group.iter().filter_map(|it| Some((it.source?, *it)));
    let sources: BTreeMap<_, _> = sources.collect();
    for instance in group.iter().filter(|it| !it.peers.is_empty()) {
        let is_missing = |(source, other): &(&IpAddr, &&Instance)| {
            other.host != instance.host && !instance.peers.contains(*source)
        };
        if let Some((source, other)) = sources.iter().find(is_missing) {
            let (name, other) = (&instance.name, &other.host_name);
            let what = format!("{name} and {other} share {address}: unicast_peer lacks {source}");
            sink.report(Rule::AnnouncementsDropped, instance.at, what);
        }
    }
}

/// Reports hosts that use one router ID for different addresses, such as two clusters on one link.
fn check_shared_ids(instances: &[Instance], sink: &mut Sink<'_>) {
    let mut taken = HashMap::<_, &Instance>::new();
    // With unicast peers, advertisements go only to them.
    for instance in instances.iter().filter(|it| it.peers.is_empty()) {
        let is_ipv6 = instance.addresses.iter().any(|it| it.contains(':'));
        let Some(number) = instance.valid_router_id() else {
            continue;
        };
        let first = *taken.entry((number, is_ipv6)).or_insert(instance);
        if first.host != instance.host && first.addresses.is_disjoint(&instance.addresses) {
            let (name, other) = (&instance.name, &first.host_name);
            let what = format!(
                "{name} and {other} have virtual_router_id {number}, but different addresses"
            );
            sink.report(Rule::RouterIdShared, instance.at, what);
        }
    }
}
