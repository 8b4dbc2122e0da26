//! Encodes and decodes the few rtnetlink messages that we need, about routes and links.

use std::net::IpAddr;

use crate::dataplane::netlink::{
    Attribute, Attributes, Encoder, Malformed, Message, Request, flags,
};

/// `RTM_*`.
const NEW_ROUTE: u16 = 24;
const DELETE_ROUTE: u16 = 25;
const GET_ROUTE: u16 = 26;
const GET_LINK: u16 = 18;
const GET_ADDRESS: u16 = 22;

/// `struct rtmsg` and `struct ifinfomsg`.
const ROUTE_HEADER: usize = 12;
const LINK_HEADER: usize = 16;
/// `struct ifaddrmsg`.
const ADDRESS_HEADER: usize = 8;

/// `RTA_*` and `IFLA_IFNAME`.
const DESTINATION: u16 = 1;
const OUT_LINK: u16 = 4;
const SOURCE: u16 = 7;
const TABLE: u16 = 15;
const LINK_NAME: u16 = 3;

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
/// `RT_TABLE_LOCAL`, `RT_SCOPE_HOST`, `RTN_LOCAL`.
const TABLE_LOCAL: u8 = 255;
const SCOPE_HOST: u8 = 254;
const KIND_LOCAL: u8 = 2;

/// The protocol of routes that the kernel creates for a link's address (`RTPROT_KERNEL`).
pub(crate) const RTPROT_KERNEL: u8 = 2;
/// The protocol of our routes. The kernel leaves numbers from 5 up to programs, and no routing
/// daemon listed in `rtnetlink.h` or in iproute2's `rt_protos` uses this one.
pub(crate) const RTPROT_ETCDHA: u8 = 77;

/// A route of the table `local`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalRoute {
    /// The destination address.
    pub destination: IpAddr,
    /// The preferred source address.
    pub source: Option<IpAddr>,
    /// Who created it: `RTPROT_ETCDHA`, `RTPROT_KERNEL` or another number.
    pub protocol: u8,
    /// The index of its link.
    pub link: u32,
}

/// `ip route replace local VIP dev LINK src SOURCE table local`.
pub(crate) fn set(vip: IpAddr, source: IpAddr, loopback: u32) -> Request {
    let mut request = local(NEW_ROUTE, vip, RTPROT_ETCDHA);
    request.flags = flags::CREATE | flags::REPLACE;
    request.body = request.body.u32(OUT_LINK, loopback).ip(SOURCE, source);
    request
}

/// `ip route del local VIP dev LINK table local`; matches only a route that we created.
pub(crate) fn delete(vip: IpAddr, loopback: u32) -> Request {
    let mut request = local(DELETE_ROUTE, vip, RTPROT_ETCDHA);
    request.body = request.body.u32(OUT_LINK, loopback);
    request
}

fn local(kind: u16, vip: IpAddr, protocol: u8) -> Request {
    let header = Header {
        prefix: prefix_of(vip),
        table: TABLE_LOCAL,
        protocol,
        // IPv6 has no scopes of routes.
        scope: if vip.is_ipv4() { SCOPE_HOST } else { 0 },
        kind: KIND_LOCAL,
    };
    Request {
        kind,
        flags: 0,
        body: header.encode(vip).ip(DESTINATION, vip),
    }
}

/// `ip route show table local`. Dumps every route of one family; [`read_local`] filters by table.
pub(crate) fn list(family_of: IpAddr) -> Request {
    let header = Header {
        prefix: 0,
        table: TABLE_LOCAL,
        protocol: 0,
        scope: 0,
        kind: 0,
    };
    Request {
        kind: GET_ROUTE,
        flags: 0,
        body: header.encode(family_of),
    }
}

/// `ip route get ADDRESS`: how this node would reach an address.
pub(crate) fn get_route(address: IpAddr) -> Request {
    let header = Header {
        prefix: prefix_of(address),
        table: 0,
        protocol: 0,
        scope: 0,
        kind: 0,
    };
    Request {
        kind: GET_ROUTE,
        flags: 0,
        body: header.encode(address).ip(DESTINATION, address),
    }
}

/// `ip link show`.
pub(crate) fn list_links() -> Request {
    Request {
        kind: GET_LINK,
        flags: 0,
        body: Encoder::new().raw(&[0; LINK_HEADER]),
    }
}

/// `ip address show`.
pub(crate) fn list_addresses() -> Request {
    Request {
        kind: GET_ADDRESS,
        flags: 0,
        body: Encoder::new().raw(&[0; ADDRESS_HEADER]),
    }
}

struct Header {
    prefix: u8,
    table: u8,
    protocol: u8,
    scope: u8,
    kind: u8,
}

impl Header {
    /// `struct rtmsg`: family, destination and source prefix, TOS, table, protocol, scope, type,
    /// flags.
    fn encode(&self, family_of: IpAddr) -> Encoder {
        let family = if family_of.is_ipv4() {
            AF_INET
        } else {
            AF_INET6
        };
        let head = [
            family,
            self.prefix,
            0,
            0,
            self.table,
            self.protocol,
            self.scope,
            self.kind,
        ];
        Encoder::new().raw(&head).raw(&[0; 4])
    }
}

/// Reads a route of a dump. Returns `None` for other tables and for routes to whole networks.
///
/// # Errors
/// The message is malformed.
pub fn read_local(message: Message<'_>) -> Result<Option<LocalRoute>, Malformed> {
    let (header, attributes) = split_header(message, ROUTE_HEADER)?;
    let table = attributes.value(TABLE, Attribute::u32)?;
    let table = table.unwrap_or(header[4].into());
    let destination = attributes.value(DESTINATION, Attribute::ip)?;
    let Some(destination) = destination else {
        return Ok(None);
    };
    if table != u32::from(TABLE_LOCAL)
        || header[7] != KIND_LOCAL
        || header[1] != prefix_of(destination)
    {
        return Ok(None);
    }
    Ok(Some(LocalRoute {
        destination,
        source: attributes.value(SOURCE, Attribute::ip)?,
        protocol: header[5],
        link: attributes.value(OUT_LINK, Attribute::u32)?.unwrap_or(0),
    }))
}

/// Reads the destination from a notification about a route of the table `local`. Returns `None` for
/// other notifications.
pub(crate) fn read_notification(message: Message<'_>) -> Option<IpAddr> {
    if ![NEW_ROUTE, DELETE_ROUTE].contains(&message.kind) {
        return None;
    }
    read_local(message).ok().flatten().map(|it| it.destination)
}

/// Reads the source address from the response to `get_route`.
///
/// # Errors
/// The message is malformed.
pub fn read_source(message: Message<'_>) -> Result<Option<IpAddr>, Malformed> {
    let (_, attributes) = split_header(message, ROUTE_HEADER)?;
    attributes.value(SOURCE, Attribute::ip)
}

/// Reads the index and the name of a link.
///
/// # Errors
/// The message is malformed.
pub fn read_link(message: Message<'_>) -> Result<(u32, String), Malformed> {
    let (header, attributes) = split_header(message, LINK_HEADER)?;
    let number = u32::from_ne_bytes([header[4], header[5], header[6], header[7]]);
    let name = attributes.require(LINK_NAME, "name of the link")?.text()?;
    Ok((number, name.to_owned()))
}

/// Reads an address of a link, its prefix length, and the link's index.
///
/// # Errors
/// The message is malformed.
pub fn read_address(message: Message<'_>) -> Result<(IpAddr, u8, u32), Malformed> {
    let (header, attributes) = split_header(message, ADDRESS_HEADER)?;
    let link = u32::from_ne_bytes([header[4], header[5], header[6], header[7]]);
    // On a point-to-point link, IFA_ADDRESS is the peer's address and IFA_LOCAL is ours.
    let address = match attributes.find(2)? {
        Some(address) => address,
        None => attributes.require(1, "address")?,
    };
    Ok((address.ip()?, header[1], link))
}

fn split_header(message: Message<'_>, header: usize) -> Result<(&[u8], Attributes<'_>), Malformed> {
    let body = message.body;
    let Some((head, rest)) = body.split_at_checked(header) else {
        return Err(Malformed::Length {
            length: header,
            available: body.len(),
        });
    };
    Ok((head, Attributes::new(rest)))
}

fn prefix_of(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 32 } else { 128 }
}
