//! Encodes IPVS commands and decodes the responses.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use etcdha_model::{
    Forward, Persistence, RealServer, Scheduler, SchedulerFlags, ServiceKey, Settings,
};

use crate::dataplane::netlink::{
    Attribute, Attributes, Encoder, Malformed, Message, Request, generic_header,
    without_generic_header,
};
use crate::dataplane::state::{Counters, KernelServer, KernelService};

/// Name of the family (`IPVS_GENL_NAME`).
pub(crate) const FAMILY: &str = "IPVS";

/// `IPVS_CMD_*`.
mod command {
    pub(super) const NEW_SERVICE: u8 = 1;
    pub(super) const SET_SERVICE: u8 = 2;
    pub(super) const DEL_SERVICE: u8 = 3;
    pub(super) const GET_SERVICE: u8 = 4;
    pub(super) const NEW_DEST: u8 = 5;
    pub(super) const SET_DEST: u8 = 6;
    pub(super) const DEL_DEST: u8 = 7;
    pub(super) const GET_DEST: u8 = 8;
}

/// `IPVS_CMD_ATTR_*`.
const SERVICE: u16 = 1;
const DESTINATION: u16 = 2;
const TIMEOUT_TCP: u16 = 4;
const TIMEOUT_TCP_FIN: u16 = 5;
const TIMEOUT_UDP: u16 = 6;

/// `IPVS_SVC_ATTR_*`.
mod service {
    pub(super) const FAMILY: u16 = 1;
    pub(super) const PROTOCOL: u16 = 2;
    pub(super) const ADDRESS: u16 = 3;
    pub(super) const PORT: u16 = 4;
    pub(super) const FIREWALL_MARK: u16 = 5;
    pub(super) const SCHEDULER: u16 = 6;
    pub(super) const FLAGS: u16 = 7;
    pub(super) const TIMEOUT: u16 = 8;
    pub(super) const NETMASK: u16 = 9;
    pub(super) const STATS: u16 = 10;
    pub(super) const STATS64: u16 = 12;
}

/// `IPVS_DEST_ATTR_*`.
mod destination {
    pub(super) const ADDRESS: u16 = 1;
    pub(super) const PORT: u16 = 2;
    pub(super) const FORWARD: u16 = 3;
    pub(super) const WEIGHT: u16 = 4;
    pub(super) const UPPER_THRESHOLD: u16 = 5;
    pub(super) const LOWER_THRESHOLD: u16 = 6;
    pub(super) const ACTIVE: u16 = 7;
    pub(super) const INACTIVE: u16 = 8;
    pub(super) const STATS: u16 = 10;
    pub(super) const FAMILY: u16 = 11;
    pub(super) const STATS64: u16 = 12;
}

/// `IPVS_STATS_ATTR_*`.
const CONNECTIONS: u16 = 1;
const BYTES_IN: u16 = 4;
const BYTES_OUT: u16 = 5;

/// `IPVS_INFO_ATTR_VERSION`.
const INFO_VERSION: u16 = 1;

const AF_INET: u16 = 2;
const AF_INET6: u16 = 10;
const TCP: u16 = 6;

/// `IP_VS_SVC_F_*`. The kernel sets HASHED itself.
const PERSISTENT: u32 = 0x1;
const HASHED: u32 = 0x2;
const FALLBACK: u32 = 0x8;
const PORT: u32 = 0x10;

/// `IP_VS_CONN_F_FWD_MASK` and what it selects.
const FORWARD_MASK: u32 = 7;
const MASQUERADE: u32 = 0;
const TUNNEL: u32 = 2;
const ROUTE: u32 = 3;

/// Netmasks for per-client persistence: the whole address counts.
const NETMASK4: u32 = 0xffff_ffff;
const NETMASK6: u32 = 128;

/// A service entry of a dump.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DumpedService {
    /// A TCP service of one address and port.
    Tcp(ServiceKey, KernelService),
    /// Any other service: UDP, SCTP, or selected by a firewall mark. Never ours.
    Other,
}

/// Connection timeouts, shared by all services (ipvsadm `--set`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// For established TCP connections.
    pub tcp: Duration,
    /// For TCP connections after a FIN.
    pub tcp_fin: Duration,
    /// For UDP.
    pub udp: Duration,
}

fn request(family: u16, command: u8, body: impl FnOnce(Encoder) -> Encoder) -> Request {
    Request {
        kind: family,
        flags: 0,
        body: body(generic_header(command)),
    }
}

/// `ipvsadm --add-service`.
pub(crate) fn add_service(family: u16, key: ServiceKey, settings: Settings) -> Request {
    with_settings(family, command::NEW_SERVICE, key, settings)
}

/// `ipvsadm --edit-service`.
pub(crate) fn set_service(family: u16, key: ServiceKey, settings: Settings) -> Request {
    with_settings(family, command::SET_SERVICE, key, settings)
}

/// `ipvsadm --delete-service`.
pub(crate) fn delete_service(family: u16, key: ServiceKey) -> Request {
    request(family, command::DEL_SERVICE, |it| {
        it.nested(SERVICE, |it| identify(it, key))
    })
}

/// `ipvsadm --add-server`.
pub(crate) fn add_server(
    family: u16,
    key: ServiceKey,
    address: SocketAddr,
    server: RealServer,
) -> Request {
    with_server(family, command::NEW_DEST, key, address, Some(server))
}

/// `ipvsadm --edit-server`.
pub(crate) fn set_server(
    family: u16,
    key: ServiceKey,
    address: SocketAddr,
    server: RealServer,
) -> Request {
    with_server(family, command::SET_DEST, key, address, Some(server))
}

/// `ipvsadm --delete-server`.
pub(crate) fn delete_server(family: u16, key: ServiceKey, address: SocketAddr) -> Request {
    with_server(family, command::DEL_DEST, key, address, None)
}

/// `ipvsadm --list`: every service.
pub(crate) fn list_services(family: u16) -> Request {
    request(family, command::GET_SERVICE, |it| it)
}

/// Requests the servers of a service; the list is empty if there is no such service.
pub(crate) fn list_servers(family: u16, key: ServiceKey) -> Request {
    request(family, command::GET_DEST, |it| {
        it.nested(SERVICE, |it| identify(it, key))
    })
}

fn identify(encoder: Encoder, key: ServiceKey) -> Encoder {
    encoder
        .u16(service::FAMILY, family_of(key.vip))
        .u16(service::PROTOCOL, TCP)
        .bytes(service::ADDRESS, &padded_address(key.vip))
        .be16(service::PORT, key.port)
}

fn with_settings(family: u16, command: u8, key: ServiceKey, settings: Settings) -> Request {
    let mut flags = 0;
    let choices = [
        (settings.persistence.is_some(), PERSISTENT),
        (settings.scheduler_flags.fallback, FALLBACK),
        (settings.scheduler_flags.port, PORT),
    ];
    for (on, flag) in choices {
        flags |= if on { flag } else { 0 };
    }
    let timeout = settings.persistence.map_or(0, |it| it.timeout.as_secs());
    let netmask = if key.vip.is_ipv4() {
        NETMASK4
    } else {
        NETMASK6
    };
    // The flags are followed by a mask, which selects all of them.
    let flags = [flags.to_ne_bytes(), u32::MAX.to_ne_bytes()].concat();
    request(family, command, |it| {
        it.nested(SERVICE, |it| {
            identify(it, key)
                .text(service::SCHEDULER, settings.scheduler.as_str())
                .bytes(service::FLAGS, &flags)
                .u32(service::TIMEOUT, u32::try_from(timeout).unwrap_or(u32::MAX))
                .u32(service::NETMASK, netmask)
        })
    })
}

fn with_server(
    family: u16,
    command: u8,
    key: ServiceKey,
    address: SocketAddr,
    server: Option<RealServer>,
) -> Request {
    request(family, command, |it| {
        it.nested(SERVICE, |it| identify(it, key))
            .nested(DESTINATION, |it| {
                let it = it
                    .bytes(destination::ADDRESS, &padded_address(address.ip()))
                    .be16(destination::PORT, address.port())
                    .u16(destination::FAMILY, family_of(address.ip()));
                match server {
                    None => it,
                    Some(server) => it
                        .u32(destination::FORWARD, method(server.forward))
                        .u32(destination::WEIGHT, server.weight)
                        .u32(destination::UPPER_THRESHOLD, 0)
                        .u32(destination::LOWER_THRESHOLD, 0),
                }
            })
    })
}

/// Reads a service of a dump.
///
/// # Errors
/// The message is malformed.
pub fn read_service(message: Message<'_>) -> Result<DumpedService, Malformed> {
    let attributes = without_generic_header(message)?;
    let attributes = attributes.require(SERVICE, "service")?.nested();
    let number = |kind| attributes.value(kind, Attribute::u16);
    if attributes.find(service::FIREWALL_MARK)?.is_some() || number(service::PROTOCOL)? != Some(TCP)
    {
        return Ok(DumpedService::Other);
    }
    let family = number(service::FAMILY)?.ok_or(Malformed::Missing("address family"))?;
    let vip = ip(attributes.require(service::ADDRESS, "address")?, family)?;
    let port = attributes.require(service::PORT, "port")?.be16()?;
    let service = KernelService {
        settings: read_settings(attributes, vip)?,
        servers: BTreeMap::new(),
        counters: read_counters(attributes, service::STATS64, service::STATS)?,
    };
    Ok(DumpedService::Tcp(ServiceKey { vip, port }, service))
}

/// Returns `None` for a configuration that [`Settings`] can't represent.
fn read_settings(attributes: Attributes<'_>, vip: IpAddr) -> Result<Option<Settings>, Malformed> {
    let name = attributes
        .require(service::SCHEDULER, "scheduler")?
        .text()?;
    let scheduler = Scheduler::ALL.into_iter().find(|it| it.as_str() == name);
    let flags = attributes.require(service::FLAGS, "flags")?;
    // The mask follows.
    let flags = flags.data.get(..4).unwrap_or(flags.data);
    let flags = Attribute {
        kind: service::FLAGS,
        data: flags,
    }
    .u32()?
        & !HASHED;
    let number = |kind| attributes.value(kind, Attribute::u32);
    let timeout = number(service::TIMEOUT)?.unwrap_or(0);
    let netmask = number(service::NETMASK)?;
    let host_netmask = [NETMASK4, NETMASK6][usize::from(vip.is_ipv6())];
    let persistent = flags & PERSISTENT != 0;
    let is_unsupported = flags & !(PERSISTENT | FALLBACK | PORT) != 0
        || (persistent && netmask != Some(host_netmask));
    let Some(scheduler) = scheduler.filter(|_| !is_unsupported) else {
        return Ok(None);
    };
    Ok(Some(Settings {
        scheduler,
        persistence: persistent.then_some(Persistence {
            timeout: Duration::from_secs(timeout.into()),
        }),
        scheduler_flags: SchedulerFlags {
            fallback: flags & FALLBACK != 0,
            port: flags & PORT != 0,
        },
    }))
}

/// Reads a server of a dump. Falls back to the address family of `vip`, because kernels before 3.18
/// do not report the server's.
///
/// # Errors
/// The message is malformed.
pub fn read_server(
    message: Message<'_>,
    vip: IpAddr,
) -> Result<(SocketAddr, KernelServer), Malformed> {
    let attributes = without_generic_header(message)?;
    let attributes = attributes.require(DESTINATION, "server")?.nested();
    let number = |kind| attributes.value(kind, Attribute::u32);
    let family = attributes.value(destination::FAMILY, Attribute::u16)?;
    let address = attributes.require(destination::ADDRESS, "address of the server")?;
    let address = ip(address, family.unwrap_or(family_of(vip)))?;
    let port = attributes
        .require(destination::PORT, "port of the server")?
        .be16()?;
    let forward = number(destination::FORWARD)?.ok_or(Malformed::Missing("forwarding method"))?;
    let limits = [destination::UPPER_THRESHOLD, destination::LOWER_THRESHOLD];
    let limits = limits
        .map(number)
        .into_iter()
        .collect::<Result<Vec<_>, _>>()?;
    let has_no_limits = limits.into_iter().all(|limit| limit.unwrap_or(0) == 0);
    let forward = match forward & FORWARD_MASK {
        MASQUERADE => Some(Forward::Masquerade),
        TUNNEL => Some(Forward::Tunnel),
        ROUTE => Some(Forward::Route),
        _ => None,
    };
    let server = KernelServer {
        weight: number(destination::WEIGHT)?.unwrap_or(0),
        forward: forward.filter(|_| has_no_limits),
        active: number(destination::ACTIVE)?.unwrap_or(0),
        inactive: number(destination::INACTIVE)?.unwrap_or(0),
        counters: read_counters(attributes, destination::STATS64, destination::STATS)?,
    };
    Ok((SocketAddr::new(address, port), server))
}

/// Counters have 64 bits since Linux 4.1; before that, the connection counter has 32.
fn read_counters(
    attributes: Attributes<'_>,
    wide: u16,
    narrow: u16,
) -> Result<Counters, Malformed> {
    let nest = match attributes.find(wide)? {
        Some(nest) => Some(nest),
        None => attributes.find(narrow)?,
    };
    let Some(nest) = nest else {
        return Ok(Counters::default());
    };
    let number = |kind| {
        let value = nest.nested().value(kind, |it| match it.data.len() {
            4 => it.u32().map(u64::from),
            _ => it.u64(),
        });
        value.map(Option::unwrap_or_default)
    };
    Ok(Counters {
        connections: number(CONNECTIONS)?,
        bytes_in: number(BYTES_IN)?,
        bytes_out: number(BYTES_OUT)?,
    })
}

/// Reads the version of IPVS, such as 1.2.1.
///
/// # Errors
/// The message is malformed.
pub fn read_version(message: Message<'_>) -> Result<[u8; 3], Malformed> {
    let version = without_generic_header(message)?
        .require(INFO_VERSION, "version")?
        .u32()?;
    let [_, major, minor, patch] = version.to_be_bytes();
    Ok([major, minor, patch])
}

/// Reads the timeouts.
///
/// # Errors
/// The message is malformed.
pub fn read_timeouts(message: Message<'_>) -> Result<Timeouts, Malformed> {
    let attributes = without_generic_header(message)?;
    let seconds = |kind| attributes.require(kind, "time limit")?.u32().map(u64::from);
    Ok(Timeouts {
        tcp: Duration::from_secs(seconds(TIMEOUT_TCP)?),
        tcp_fin: Duration::from_secs(seconds(TIMEOUT_TCP_FIN)?),
        udp: Duration::from_secs(seconds(TIMEOUT_UDP)?),
    })
}

fn method(forward: Forward) -> u32 {
    match forward {
        Forward::Masquerade => MASQUERADE,
        Forward::Tunnel => TUNNEL,
        Forward::Route => ROUTE,
    }
}

fn family_of(ip: IpAddr) -> u16 {
    if ip.is_ipv4() { AF_INET } else { AF_INET6 }
}

/// Pads an address to sixteen bytes; an IPv4 address takes the first four.
fn padded_address(ip: IpAddr) -> [u8; 16] {
    match ip {
        IpAddr::V6(ip) => ip.octets(),
        IpAddr::V4(ip) => {
            let mut bytes = [0; 16];
            bytes[..4].copy_from_slice(&ip.octets());
            bytes
        }
    }
}

fn ip(attribute: Attribute<'_>, family: u16) -> Result<IpAddr, Malformed> {
    let bytes = <[u8; 16]>::try_from(attribute.data);
    let bytes = bytes.map_err(|_| Malformed::Missing("address of sixteen bytes"))?;
    match family {
        AF_INET => Ok(Ipv4Addr::new(bytes[0], bytes[1], bytes[2], bytes[3]).into()),
        AF_INET6 => Ok(Ipv6Addr::from(bytes).into()),
        other => Err(Malformed::Invalid(format!("address family {other}"))),
    }
}
