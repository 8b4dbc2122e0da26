//! Reads what a cluster file has to say about hosts that have no cluster yet.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{Host, probe};
use etcdha_model::{EtcdVersion, NodeName, SshDestination};

use crate::hosts::etcd_service;
use crate::hosts::files::operator_node;

/// Where etcd's own instructions put the program, and where packages do.
pub const USUAL_PROGRAMS: [&str; 2] = ["/usr/local/bin/etcd", "/usr/bin/etcd"];

/// Addresses from the ranges for documentation. They only select the default route.
const ELSEWHERE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

#[derive(Clone, Debug)]
pub struct EmptyHost {
    /// The first part of its host name, if a member may be called so.
    pub name: Option<NodeName>,
    pub address: Option<IpAddr>,
    /// Its etcd, if it has one in a usual place.
    pub program: Option<(PathBuf, EtcdVersion)>,
}

/// Reads the host that was reached at this ssh destination.
///
/// # Errors
/// The connection has failed.
pub fn read_empty_host(host: &Host, destination: &str) -> Result<EmptyHost, FileError> {
    let node = Node {
        host: host.clone(),
        ..operator_node()
    };
    let host_name = node
        .read(Path::new("/proc/sys/kernel/hostname"))?
        .unwrap_or_default();
    let host_name = String::from_utf8_lossy(&host_name).trim().to_lowercase();
    let short_name = host_name.split('.').next().filter(|it| *it != "localhost");
    let program = USUAL_PROGRAMS.iter().map(PathBuf::from).find_map(|path| {
        let release = etcd_service::release(&node, &path)?;
        Some((path, release))
    });
    Ok(EmptyHost {
        name: short_name.and_then(|name| name.parse().ok()),
        address: address(host, destination)?,
        program,
    })
}

/// Returns the address in the destination. If that is an alias, or is translated on the way, it
/// returns the one of the host's default route.
fn address(host: &Host, destination: &str) -> Result<Option<IpAddr>, FileError> {
    let named = SshDestination::parse(destination).and_then(|it| it.host.parse().ok());
    if let Some(named) = named
        && let Some(address) = probe::resolve(&Host::Local, &named)?
        && !address.is_loopback()
        && probe::can_listen(host, address)?
    {
        return Ok(Some(address));
    }
    for target in ELSEWHERE {
        if let Some(address) = probe::source_address(host, SocketAddr::new(target, 9))? {
            return Ok(Some(address));
        }
    }
    Ok(None)
}
