//! Turns a running master's pod into the one that a new master needs.
//!
//! A value that is exactly the master's address says where the component listens, so it is
//! replaced. A URL with that address names a server or an identity, so it stays: a token's issuer,
//! for example, must be the same on all masters.

use std::net::{IpAddr, SocketAddr};

use etcdha_model::{Endpoint, Host};
use serde_json::Value;

use super::{Component, ComponentPod, environment_of, main_container, set_variable};
use crate::proxy_variables::bypass;

/// Flags whose values identify the cluster. Tokens would be rejected if they differed.
const IDENTITY_FLAGS: [&str; 3] = [
    "api-audiences",
    "service-account-issuer",
    "service-account-jwks-uri",
];

/// How the new master's host differs from the running master's.
#[derive(Clone, Debug)]
pub struct HostChange<'a> {
    /// The name of the running master's Node.
    pub old_name: &'a str,
    /// The name of the new master's Node.
    pub new_name: &'a str,
    /// The running master's addresses in the cluster file, its main one first.
    pub old_addresses: &'a [IpAddr],
    /// The new master's addresses, its main one first.
    pub new_addresses: &'a [IpAddr],
    /// Other addresses that the running master's host has. They have no counterpart.
    pub other_addresses: &'a [IpAddr],
    /// The hosts that must be reached without an HTTP proxy.
    pub direct_hosts: &'a [Host],
    /// True if the new master gets an etcd member of its own.
    pub is_stacked: bool,
    /// True if the new master takes the old one's place, so that it is expected to get the servers
    /// that ran on the old host itself.
    pub is_successor: bool,
}

/// A flag that can't be given to the new master.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAdaptable {
    /// It names an address of the running master for which the new one has no counterpart.
    #[error("--{flag} has the address {address}, and the new host's counterpart is unknown")]
    Address { flag: String, address: IpAddr },
    /// It names a server that runs only on the running master.
    #[error("--{flag} names a server on the host itself, which the new host does not have")]
    LocalServer { flag: String },
}

impl HostChange<'_> {
    /// Returns the new host's value for a value that is an address of the old host, with or without
    /// a port.
    ///
    /// # Errors
    /// The address has no counterpart.
    pub fn address_value(&self, value: &str) -> Result<Option<String>, IpAddr> {
        if let Ok(address) = value.parse() {
            return Ok(self.counterpart(address)?.map(|new| new.to_string()));
        }
        let Ok(socket) = value.parse::<SocketAddr>() else {
            return Ok(None);
        };
        let new = self.counterpart(socket.ip())?;
        Ok(new.map(|new| SocketAddr::new(new, socket.port()).to_string()))
    }

    fn counterpart(&self, address: IpAddr) -> Result<Option<IpAddr>, IpAddr> {
        if self.other_addresses.contains(&address) {
            return Err(address);
        }
        if !self.old_addresses.contains(&address) {
            return Ok(None);
        }
        let is_same_family = |other: &&IpAddr| other.is_ipv4() == address.is_ipv4();
        let mut old = self.old_addresses.iter().filter(is_same_family);
        let mut new = self.new_addresses.iter().filter(is_same_family);
        let position = old.position(|other| *other == address).unwrap_or_default();
        new.nth(position).copied().map(Some).ok_or(address)
    }

    /// Returns the new host's URL for one that leads to the old host.
    fn own_url(&self, url: &str) -> Option<String> {
        let (scheme, server) = server_of(url)?;
        let address = match server.host {
            Host::Ip(address) => self.counterpart(address).ok()??,
            Host::Dns(name) if name == self.old_name => *self.new_addresses.first()?,
            Host::Dns(_) => return None,
        };
        Some(format!(
            "{scheme}://{}",
            SocketAddr::new(address, server.port)
        ))
    }
}

impl ComponentPod {
    /// Returns the pod for the new host. `rendered` is what kubeadm would write for that host.
    pub fn adapted(&self, change: &HostChange<'_>, rendered: &Self) -> Result<Self, NotAdaptable> {
        let mut pod = self.clone();
        // The apiserver may advertise an address that the cluster file does not have, or that leads
        // to its host through NAT. Only the endpoint's address is the same on all masters.
        let advertised = self.flag("advertise-address");
        let advertised = advertised.and_then(|text| text.parse().ok());
        let advertised = advertised.filter(|address: &IpAddr| {
            !address.is_unspecified()
                && !change.old_addresses.contains(address)
                && !change.direct_hosts.contains(&Host::Ip(*address))
        });
        let substitute = advertised.zip(change.new_addresses.first().copied());
        for (name, values) in &mut pod.flags {
            for value in values {
                *value = match substitute {
                    Some((_, new)) if name == "advertise-address" => new.to_string(),
                    _ => adapted_flag(name, value, change)?,
                };
            }
        }
        if self.component == Component::Apiserver {
            pod.adapt_etcd_servers(change, rendered);
        }
        if self.has_election_off() {
            pod.flags.insert("leader-elect".into(), vec!["true".into()]);
        }
        adapt_fields(&mut pod.document, change);
        if let Some((old, new)) = substitute {
            let change = HostChange {
                old_addresses: &[old],
                new_addresses: &[new],
                other_addresses: &[],
                ..*change
            };
            adapt_fields(&mut pod.document, &change);
        }
        if let Some(container) = main_container(&mut pod.document, self.component)
            && let Some(list) = bypass(&environment_of(container), change.direct_hosts)
        {
            set_variable(container, list.variable, &list.after);
        }
        Ok(pod)
    }

    /// The addresses that its flags name, other than those that every host has.
    pub fn flag_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let values = self.flags.values().flatten();
        let addresses = values.filter_map(|value| {
            let socket = value.parse().map(|socket: SocketAddr| socket.ip());
            socket.or_else(|_| value.parse()).ok()
        });
        addresses.filter(|address: &IpAddr| !address.is_loopback() && !address.is_unspecified())
    }

    /// The flags that name a server at one of these addresses.
    pub fn flags_with_server_at(&self, addresses: &[IpAddr]) -> Vec<&str> {
        let is_there = |url: &str| {
            let server = server_of(url).map(|(_, server)| server.host);
            matches!(server, Some(Host::Ip(address)) if addresses.contains(&address))
        };
        let flags = self.flags.iter().filter(|(name, values)| {
            !IDENTITY_FLAGS.contains(&name.as_str())
                && *name != "etcd-servers"
                && values.iter().flat_map(|value| urls(value)).any(is_there)
        });
        flags.map(|(name, _)| name.as_str()).collect()
    }

    /// An apiserver that uses only its own member is followed by one that does the same. Any other
    /// list names the members of today, so kubeadm's is used, as `etcd repoint` expects.
    fn adapt_etcd_servers(&mut self, change: &HostChange<'_>, rendered: &Self) {
        let is_local = |url: &str| server_of(url).is_some_and(|(_, at)| at.host.is_loopback());
        let single = self.flag("etcd-servers");
        let single = single.filter(|list| change.is_stacked && !list.contains(','));
        let own = single.and_then(|url| {
            let kept = is_local(url).then(|| url.to_owned());
            kept.or_else(|| change.own_url(url))
        });
        let servers = own.or_else(|| rendered.flag("etcd-servers").map(str::to_owned));
        self.flags
            .extend(servers.map(|servers| ("etcd-servers".to_owned(), vec![servers])));
    }
}

fn adapted_flag(name: &str, value: &str, change: &HostChange<'_>) -> Result<String, NotAdaptable> {
    let is_local = |url| server_of(url).is_some_and(|(_, server)| server.host.is_loopback());
    let adapted = match name {
        _ if IDENTITY_FLAGS.contains(&name) => None,
        "external-hostname" if value == change.old_name => Some(change.new_name.to_owned()),
        "master" => change.own_url(value),
        "etcd-servers" => None,
        _ if !change.is_successor && urls(value).any(is_local) => {
            return Err(NotAdaptable::LocalServer {
                flag: name.to_owned(),
            });
        }
        _ => change
            .address_value(value)
            .map_err(|address| NotAdaptable::Address {
                flag: name.to_owned(),
                address,
            })?,
    };
    Ok(adapted.unwrap_or_else(|| value.to_owned()))
}

/// Replaces the old host's address in probes, annotations, variables and the flags of sidecars, and
/// its name in variables. An entry of `hostAliases` names a server, so it stays.
fn adapt_fields(value: &mut Value, change: &HostChange<'_>) {
    match value {
        Value::String(text) => {
            let start = text.find('=').map_or(0, |position| position + 1);
            if let Ok(Some(new)) = change.address_value(&text[start..]) {
                text.replace_range(start.., &new);
            }
        }
        Value::Array(list) => list.iter_mut().for_each(|item| adapt_fields(item, change)),
        Value::Object(fields) => {
            for (name, field) in fields {
                if name == "value" && *field == change.old_name {
                    *field = change.new_name.into();
                } else if name != "hostAliases" {
                    adapt_fields(field, change);
                }
            }
        }
        _ => {}
    }
}

/// Splits a value such as that of `--etcd-servers-overrides` into the parts that may be URLs.
fn urls(value: &str) -> impl Iterator<Item = &str> {
    value.split([',', ';', '#'])
}

/// Returns the scheme and the server of a URL.
pub(super) fn server_of(url: &str) -> Option<(&str, Endpoint)> {
    let (scheme, rest) = url.split_once("://")?;
    let authority = rest.split('/').next()?;
    let with_port = |_| format!("{authority}:443").parse();
    Some((scheme, authority.parse().or_else(with_port).ok()?))
}
