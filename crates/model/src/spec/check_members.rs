//! Validates the members: names, addresses, roles and count.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::check::{Violation, certificate_name};
use super::cluster::{ClusterSpec, MemberSpec, Role, Topology};
use super::diagnostic::Diagnostic;
use crate::Severity;
use crate::{SSH_DESTINATION_FORMS, is_ssh_destination};

/// More voting members slow down every write without adding useful fault tolerance.
const MAX_MEMBERS: usize = 7;

pub(super) fn check(spec: &ClusterSpec) -> Vec<Violation> {
    let mut found = duplicates(spec);
    for (index, member) in spec.members.iter().enumerate() {
        let path = format!("members[{index}]");
        let mut diagnostics = Vec::new();
        addresses(spec, member, &path, &mut diagnostics);
        roles(spec, member, &path, &mut diagnostics);
        diagnostics.extend(reserved_name(member, &path));
        diagnostics.extend(etcd_name(member, &path));
        diagnostics.extend(ssh(member, &path));
        for (index, name) in member.extra_names.iter().enumerate() {
            diagnostics.extend(certificate_name(
                &format!("{path}.extraNames[{index}]"),
                name,
            ));
        }
        found.extend(diagnostics.into_iter().map(Violation::from));
    }
    found.extend(etcd_names(spec));
    found.extend(ssh_client(spec).map(Violation::from));
    found.extend(families(spec));
    found.extend(member_count(spec).map(Violation::from));
    found
}

/// A value that only one member may have.
struct Unique {
    path: String,
    what: &'static str,
    value: String,
    member: usize,
}

fn duplicates(spec: &ClusterSpec) -> Vec<Violation> {
    let values = unique_values(spec);
    let (mut seen, mut found) = (BTreeMap::new(), Vec::new());
    for unique in &values {
        let first = *seen.entry((unique.what, &unique.value)).or_insert(unique);
        if first.path != unique.path {
            found.push(duplicate(spec, first, unique));
        }
    }
    found
}

fn unique_values(spec: &ClusterSpec) -> Vec<Unique> {
    let mut values = Vec::new();
    for (index, member) in spec.members.iter().enumerate() {
        let mut add = |path: String, what, value: String| {
            values.push(Unique {
                path: format!("members[{index}].{path}"),
                what,
                value,
                member: index,
            });
        };
        add("name".into(), "name", member.name.to_string());
        add("address".into(), "address", member.address.to_string());
        for (at, address) in member.extra_addresses.iter().enumerate() {
            add(
                format!("extraAddresses[{at}]"),
                "address",
                address.to_string(),
            );
        }
        for (key, host) in [
            ("clientHost", &member.client_host),
            ("peerHost", &member.peer_host),
        ] {
            if let Some(host) = host {
                add(key.into(), key, host.bare());
            }
        }
        if let Some(root) = &member.root {
            add("root".into(), "root", root.display().to_string());
        }
        if let Some(ssh) = &member.ssh {
            add("ssh".into(), "ssh", ssh.clone());
        }
    }
    values
}

fn duplicate(spec: &ClusterSpec, first: &Unique, second: &Unique) -> Violation {
    let Unique { what, value, .. } = second;
    let owner = &spec.members[first.member].name;
    let name = &spec.members[second.member].name;
    let message = if *what == "name" {
        format!("two members are named {value}")
    } else if first.member == second.member {
        format!("{name}: {what} {value} appears twice")
    } else {
        format!("{name}: {what} {value} is already {owner}'s")
    };
    let fix = format!("give every member its own {what}");
    Violation {
        diagnostic: Diagnostic::error(&second.path, message).fix(fix),
        related: Some(first.path.clone()),
    }
}

fn addresses(spec: &ClusterSpec, member: &MemberSpec, path: &str, found: &mut Vec<Diagnostic>) {
    let extra = member.extra_addresses.iter().enumerate();
    let extra = extra.map(|(at, ip)| (format!("{path}.extraAddresses[{at}]"), *ip));
    for (path, ip) in std::iter::once((format!("{path}.address"), member.address)).chain(extra) {
        let alone = spec.members.len() == 1;
        let Some((severity, why)) = address_problem(ip, alone) else {
            continue;
        };
        let message = format!("{}: address {ip} {why}", member.name);
        let diagnostic = Diagnostic::new(severity, path, message);
        found
            .push(diagnostic.expected("the address under which the other members reach this host"));
    }
}

/// Returns the problem with advertising `ip`, if there is one.
fn address_problem(ip: IpAddr, alone: bool) -> Option<(Severity, &'static str)> {
    let error = |why| Some((Severity::Error, why));
    match ip {
        ip if ip.is_unspecified() => error("means every address of a host"),
        ip if ip.is_multicast() => error("is a multicast address"),
        ip if ip.is_loopback() && alone => Some((
            Severity::Warning,
            "is loopback: no second member can ever reach it",
        )),
        ip if ip.is_loopback() => error("is loopback: the other members can't reach it"),
        IpAddr::V4(ip) if ip.is_broadcast() => error("is the broadcast address"),
        IpAddr::V4(ip) if ip.is_link_local() => Some((
            Severity::Warning,
            "is link-local: it reaches no further than one network",
        )),
        IpAddr::V6(ip) if ip.to_ipv4_mapped().is_some() => {
            error("is an IPv4-mapped IPv6 address: write the IPv4 address")
        }
        IpAddr::V6(ip) if ip.is_unicast_link_local() => {
            error("is link-local: etcd can't name the interface it belongs to")
        }
        _ => None,
    }
}

fn roles(spec: &ClusterSpec, member: &MemberSpec, path: &str, found: &mut Vec<Diagnostic>) {
    let path = format!("{path}.roles");
    let name = &member.name;
    let has_etcd = member.roles.contains(&Role::Etcd);
    if member.roles.is_empty() {
        let diagnostic = Diagnostic::error(path, format!("{name}: has no role"));
        found.push(
            diagnostic
                .expected("etcd, control-plane; or worker")
                .fix("leave roles out for the default"),
        );
    } else if member.is_worker() && member.roles.len() > 1 {
        let message = format!("{name}: a worker runs neither etcd nor a control plane");
        let fix = "remove worker: pods run on every node that Kubernetes lets them";
        found.push(Diagnostic::error(path, message).fix(fix));
    } else if member.topology.is_some() && !has_etcd {
        let message = format!("{name}: topology says where its etcd runs, but it has no etcd role");
        let path = path.replace(".roles", ".topology");
        found.push(
            Diagnostic::error(path, message).fix("remove topology, or add etcd to its roles"),
        );
    } else if spec.topology == Topology::Stacked && !has_etcd && !member.is_worker() {
        // `member remove` leaves a node in this state. It must stay listed, because restores stop
        // its apiserver and later changes repoint it.
        let message =
            format!("{name}: has no etcd, which kubeadm expects of a stacked control plane");
        let fix = "unless its member was removed: add etcd to its roles, or set topology: external";
        found.push(Diagnostic::warning(path, message).fix(fix));
    } else if spec.topology_of(member) == Topology::External
        && has_etcd
        && member.roles.contains(&Role::ControlPlane)
// Installers such as kubespray run their units on the masters.
&& spec.etcd.service == crate::ServiceSpec::default()
    {
        let message = format!("{name}: etcd and control plane share a host in an external cluster");
        found.push(
            Diagnostic::warning(path, message).fix("set topology: stacked, or separate them"),
        );
    }
}

/// Plans use `here` for the operator's machine and `all` for the whole cluster.
fn reserved_name(member: &MemberSpec, path: &str) -> Option<Diagnostic> {
    let name = member.name.as_str();
    matches!(name, "here" | "all").then(|| {
        let message = format!("the name {name} is reserved: plans use it for other machines");
        let fix = format!("choose another name; if etcd calls it {name}, add etcdName: {name}");
        Diagnostic::error(format!("{path}.name"), message).fix(fix)
    })
}

/// The name is used in `--initial-cluster`, which etcd splits at commas and equals signs.
fn etcd_name(member: &MemberSpec, path: &str) -> Option<Diagnostic> {
    let name = member.etcd_name.as_deref()?;
    let path = format!("{path}.etcdName");
    if !member.roles.contains(&Role::Etcd) {
        let message = format!("{}: has an etcdName but no etcd role", member.name);
        return Some(Diagnostic::error(path, message).fix("remove it, or add etcd to its roles"));
    }
    let is_forbidden = |c: char| c.is_whitespace() || c.is_control() || matches!(c, ',' | '=');
    (name.is_empty() || name.contains(is_forbidden)).then(|| {
        let message = format!("{}: {name:?} is not a valid etcd member name", member.name);
        Diagnostic::error(path, message)
            .expected("the --name of its etcd, without whitespace, commas or =")
    })
}

fn ssh_client(spec: &ClusterSpec) -> Option<Diagnostic> {
    let command = spec.ssh.command.as_deref()?;
    let is_forbidden = |c: char| !c.is_ascii_graphic() || ",'\"\\$`".contains(c);
    (command.is_empty() || command.starts_with('-') || command.contains(is_forbidden)).then(|| {
        Diagnostic::error("ssh.command", format!("{command:?} is not a program"))
            .expected("the name or path of one, without arguments, such as /usr/local/bin/ssh")
    })
}

fn ssh(member: &MemberSpec, path: &str) -> Option<Diagnostic> {
    let (name, destination) = (&member.name, member.ssh.as_deref()?);
    let path = format!("{path}.ssh");
    if member.root.is_some() {
        let message = format!("{name}: has both root and ssh");
        return Some(
            Diagnostic::error(path, message).fix("remove root to reach the host over ssh"),
        );
    }
    let is_valid = is_ssh_destination(destination);
    (!is_valid).then(|| {
        let message = format!("{name}: {destination:?} is not a valid ssh destination");
        Diagnostic::error(path, message).expected(SSH_DESTINATION_FORMS)
    })
}

/// `--initial-cluster` would treat two members of the same name as one member with two addresses.
fn etcd_names(spec: &ClusterSpec) -> Vec<Violation> {
    let members = || {
        let all = spec.members.iter().enumerate();
        all.filter(|(_, member)| member.roles.contains(&Role::Etcd))
    };
    let mut by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (index, member) in members() {
        by_name
            .entry(member.etcd_name())
            .or_default()
            .push((index, member));
    }
    let mut found = Vec::new();
    for (index, member) in members().filter(|(_, member)| member.etcd_name.is_some()) {
        // If both set `etcdName`, report only the second.
        let mut namesakes = by_name.get(member.etcd_name()).into_iter().flatten();
        let same_name = namesakes.find(|(other, same_name)| {
            let is_reported_later = same_name.etcd_name.is_some() && *other > index;
            *other != index && !is_reported_later
        });
        if let Some((other, same_name)) = same_name {
            let (name, owner) = (&member.name, &same_name.name);
            let message = format!("{name}: etcd calls {owner} {} already", member.etcd_name());
            let field = if same_name.etcd_name.is_some() {
                "etcdName"
            } else {
                "name"
            };
            found.push(Violation {
                diagnostic: Diagnostic::error(format!("members[{index}].etcdName"), message)
                    .fix("give every member the name that its etcd has"),
                related: Some(format!("members[{other}].{field}")),
            });
        }
    }
    found
}

/// Members that advertise addresses of different families need both families everywhere.
fn families(spec: &ClusterSpec) -> Option<Violation> {
    let first = spec.members.first()?;
    let index = spec
        .members
        .iter()
        .position(|member| member.address.is_ipv4() != first.address.is_ipv4())?;
    let family = |ip: IpAddr| if ip.is_ipv4() { "IPv4" } else { "IPv6" };
    let other = &spec.members[index];
    let message = format!(
        "{}: advertises {}, but {} advertises {}: every host needs both families",
        other.name,
        family(other.address),
        first.name,
        family(first.address)
    );
    let fix = "advertise one family everywhere and put the other into extraAddresses";
    Some(Violation {
        diagnostic: Diagnostic::warning(format!("members[{index}].address"), message).fix(fix),
        related: Some("members[0].address".to_owned()),
    })
}

fn member_count(spec: &ClusterSpec) -> Option<Diagnostic> {
    if spec.staying_members().next().is_none() && spec.leaving_members().next().is_some() {
        let topology = spec.topology.as_str();
        let message = format!("members: none is {topology}, so etcd has nowhere to move to");
        return Some(
            Diagnostic::error("members", message)
                .fix("add the new members, without a topology: of their own"),
        );
    }
    match spec.staying_members().filter(|it| !it.is_absent()).count() {
        0 => Some(
            Diagnostic::error("members", "members: none has the etcd role")
                .expected("- {name: m1, address: 10.0.0.11}"),
        ),
        count if count > MAX_MEMBERS => {
            let message =
                format!("{count} etcd members: every write waits for more than half of them");
            Some(Diagnostic::warning("members", message).fix("use 3, 5 or 7 members"))
        }
        count if count.is_multiple_of(2) => {
            let message = format!(
                "{count} etcd members tolerate no more failures than {}",
                count - 1
            );
            Some(Diagnostic::warning("members", message).fix("use an odd number: 1, 3, 5 or 7"))
        }
        _ => None,
    }
}
