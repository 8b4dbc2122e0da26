//! Plans the lines of `/etc/hosts` with which a host resolves the names of the nodes.

use std::net::IpAddr;

use crate::frontend_files::{HOSTS, name_conflict};
use etcdha_inventory::node_setup::{HostToPrepare, ResolvedName};
use etcdha_manifest::frontend::hosts::{self, BlockKind, HostName};
use etcdha_model::{ClusterSpec, MemberSpec, Refusal, RefusalId, counted};
use etcdha_steps::Action;

use super::write;

/// Lists the other nodes whose names a host resolves to none of their addresses.
fn misdirected<'a>(spec: &'a ClusterSpec, host: &HostToPrepare) -> Vec<&'a MemberSpec> {
    let wrong = host.names.iter().filter_map(|resolved| {
        let ResolvedName {
            owner,
            addresses: found,
            ..
        } = resolved;
        let member = spec.member(owner)?;
        let is_right = found.is_empty() || member.addresses().any(|own| found.contains(&own));
        // A host may resolve its own name to anything: Debian maps it to 127.0.1.1.
        (!is_right && *owner != host.name).then_some(member)
    });
    wrong.collect()
}

/// Lists the names in etcdha's own block of `/etc/hosts`.
fn own_names(host: &HostToPrepare) -> Vec<String> {
    let block = hosts::names(BlockKind::Nodes, host.hosts.as_deref().unwrap_or_default());
    let lines = block.ok().flatten().unwrap_or_default();
    lines.into_iter().map(|line| line.name).collect()
}

pub(super) fn name_notes(spec: &ClusterSpec, host: &HostToPrepare) -> Vec<String> {
    let own = own_names(host);
    let names = misdirected(spec, host)
        .into_iter()
        .map(|it| it.name.to_string());
    let note = |name| {
        let host = &host.name;
        format!("On {host}, the name {name} resolves to another address. Correct its DNS record.")
    };
    names.filter(|name| !own.contains(name)).map(note).collect()
}

/// Adds the names of nodes that a host can't resolve, and updates those that were added before. A
/// name that resolves is left alone, because a line here would override its DNS record.
pub(super) fn names(spec: &ClusterSpec, host: &HostToPrepare) -> Result<Option<Action>, Refusal> {
    if !host.has_name_problems {
        return Ok(None);
    }
    let line = |member: &MemberSpec, name: &str| HostName {
        address: member.address,
        name: name.to_owned(),
    };
    let unknown = host
        .names
        .iter()
        .filter(|resolved| resolved.addresses.is_empty());
    let mut wanted = own_names(host);
    wanted.extend(unknown.map(|resolved| resolved.name.clone()));
    let mut all = Vec::new();
    for member in &spec.members {
        // Earlier releases wrote extra names, too, and members may use them by now.
        let extra = member.extra_names.iter().map(String::as_str);
        for name in std::iter::once(member.name.as_str()).chain(extra) {
            if wanted.iter().any(|it| it == name) && name.parse::<IpAddr>().is_err() {
                all.push(line(member, name));
            }
        }
    }
    let found = host.hosts.as_deref();
    let broken_block = |error: hosts::HostsError| {
        let what = format!("{}: {HOSTS}: {error}", host.name);
        Refusal::new(RefusalId::HostsBlockTorn, what, "repair that line")
    };
    let before = found.unwrap_or_default();
    let wrong = misdirected(spec, host).into_iter();
    let wrong: Vec<_> = wrong.map(|it| line(it, it.name.as_str())).collect();
    if let Some(refusal) =
        name_conflict(BlockKind::Nodes, &host.name, before, &wrong).map_err(broken_block)?
    {
        return Err(refusal);
    }
    if all.is_empty() {
        return Ok(None);
    }
    let text = hosts::with_block(BlockKind::Nodes, before, &all).map_err(broken_block)?;
    if text == before {
        // The host prefers DNS to `/etc/hosts`, so there is nothing to do here.
        return Ok(None);
    }
    let what = format!(
        "/etc/hosts with the names of {}",
        counted(all.len(), "node")
    );
    Ok(Some(write(host, &what, HOSTS, found, text)))
}

#[cfg(test)]
mod tests {
    use etcdha_examples::unprepared_host;
    use etcdha_inventory::node_setup::KernelState;

    use super::*;
    use crate::commands::node_prepare::plan;
    use crate::commands::node_prepare::tests::{render_host, spec};

    #[test]
    fn names_that_a_server_gets_wrong_are_written_once() {
        let mut host = unprepared_host();
        host.kernel = KernelState::default();
        let Action::WriteFile(first) = &plan(&spec(), &[host.clone()]).unwrap().steps[0].action
        else {
            panic!("it is a file");
        };
        host.hosts = Some(first.contents.clone().into_bytes());
        assert_eq!(render_host(&host), "");
    }

    #[test]
    fn a_name_that_dns_answers_for_is_not_taken_over() {
        let mut host = unprepared_host();
        host.kernel = KernelState::default();
        let before = render_host(&host).replace("/etc/hosts\n", "");
        host.names[1].addresses = vec![[10, 9, 9, 9].into()];
        let left = plan(&spec(), &[host.clone()]).unwrap();
        assert!(left.is_empty() && left.notes[0].contains("the name m2"));
        // An outdated line of our own is corrected.
        host.hosts = Some(before.replace("10.0.0.12", "10.9.9.9").into_bytes());
        assert_eq!(render_host(&host), format!("/etc/hosts\n{before}"));
    }
}
