//! Reads from a cluster file which hosts have which role.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::{Bed, Host};

#[derive(Deserialize)]
struct File {
    topology: Option<String>,
    members: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    name: String,
    address: IpAddr,
    #[serde(default)]
    roles: Vec<String>,
    topology: Option<String>,
    state: Option<String>,
}

/// The hosts that must take part in a cluster.
#[derive(Debug, Default)]
pub(super) struct Declared<'a> {
    pub(super) hosts: Vec<&'a Host>,
    pub(super) members: Vec<&'a Host>,
    pub(super) masters: Vec<&'a Host>,
    /// The masters and the workers, each with the name of its Node.
    pub(super) nodes: Vec<(String, &'a Host)>,
}

impl<'a> Declared<'a> {
    pub(super) fn parse(bed: &'a Bed, text: &str) -> Result<Self> {
        let file: File = serde_saphyr::from_str(text).context("parse the cluster file")?;
        let mut declared = Self::default();
        for entry in &file.members {
            if entry.state.as_deref() == Some("absent") {
                continue;
            }
            let has_address =
                |host: &&Host| entry.address == host.address() || entry.address == host.address6();
            let host = bed.hosts().iter().find(has_address);
            let moved = || bed.hosts().iter().find(|host| has_now(host, entry.address));
            let host = host
                .or_else(moved)
                .with_context(|| format!("no host has {}", entry.address))?;
            let has = |role: &str| entry.roles.iter().any(|it| it == role);
            let topology = entry.topology.as_ref().or(file.topology.as_ref());
            let is_stacked = topology.is_none_or(|it| it == "stacked");
            let is_master = has("control-plane") || (entry.roles.is_empty() && is_stacked);
            declared.hosts.push(host);
            if has("etcd") || entry.roles.is_empty() {
                declared.members.push(host);
            }
            if is_master {
                declared.masters.push(host);
            }
            if is_master || has("worker") {
                declared.nodes.push((entry.name.clone(), host));
            }
        }
        ensure!(!declared.members.is_empty(), "the file declares no member");
        Ok(declared)
    }
}

pub(super) fn has_now(host: &Host, address: IpAddr) -> bool {
    let listed = host.run(&["ip", "-o", "address", "show", "to", &address.to_string()]);
    listed.is_ok_and(|output| !output.stdout.is_empty())
}
