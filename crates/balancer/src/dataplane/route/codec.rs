//! Builds and reads the few rtnetlink messages that we need, about routes and links.

use std::net::IpAddr;

use netlink_packet_core::{
    NLM_F_CREATE, NLM_F_REPLACE, NlaBuffer, NlasIterator, ParseableParametrized,
};
use netlink_packet_route::address::{AddressAttribute, AddressHeader, AddressMessage};
use netlink_packet_route::link::{LinkAttribute, LinkHeader, LinkMessage};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteHeader, RouteLwEncapType, RouteMessage, RouteProtocol,
    RouteScope, RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};

use crate::dataplane::netlink::{Malformed, Message, Request};

/// The sizes of `struct rtmsg`, `struct ifinfomsg` and `struct ifaddrmsg`.
const ROUTE_HEADER: usize = 12;
const LINK_HEADER: usize = 16;
const ADDRESS_HEADER: usize = 8;

/// `RT_TABLE_LOCAL`.
const TABLE_LOCAL: u8 = 255;

/// The protocol of our routes. The kernel leaves numbers from 5 up to programs, and no routing
/// daemon listed in `rtnetlink.h` or in iproute2's `rt_protos` uses this one.
pub(crate) const RTPROT_ETCDHA: RouteProtocol = RouteProtocol::Other(77);

/// A route of the table `local`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalRoute {
    /// The destination address.
    pub destination: IpAddr,
    /// The preferred source address.
    pub source: Option<IpAddr>,
    /// Who created it.
    pub protocol: RouteProtocol,
    /// The index of its link.
    pub link: u32,
}

/// `ip route replace local VIP dev LINK src SOURCE table local`.
pub(crate) fn set(vip: IpAddr, source: IpAddr, loopback: u32) -> Request {
    let mut route = our_route(vip, loopback);
    let source = RouteAttribute::PrefSource(source.into());
    route.attributes.push(source);
    Request {
        flags: NLM_F_CREATE | NLM_F_REPLACE,
        ..Request::of(&RouteNetlinkMessage::NewRoute(route))
    }
}

/// `ip route del local VIP dev LINK table local`; matches only a route that we created.
pub(crate) fn delete(vip: IpAddr, loopback: u32) -> Request {
    Request::of(&RouteNetlinkMessage::DelRoute(our_route(vip, loopback)))
}

/// `ip route show table local`. Dumps every route of one family; [`read_local`] filters by table.
pub(crate) fn list(address: IpAddr) -> Request {
    let mut route = RouteMessage::default();
    route.header.address_family = family_of(address);
    route.header.table = TABLE_LOCAL;
    Request::of(&RouteNetlinkMessage::GetRoute(route))
}

/// `ip route get ADDRESS`: how this node would reach an address.
pub(crate) fn get_route(address: IpAddr) -> Request {
    Request::of(&RouteNetlinkMessage::GetRoute(route_to(address)))
}

/// `ip link show`.
pub(crate) fn list_links() -> Request {
    Request::of(&RouteNetlinkMessage::GetLink(LinkMessage::default()))
}

/// `ip address show`.
pub(crate) fn list_addresses() -> Request {
    Request::of(&RouteNetlinkMessage::GetAddress(AddressMessage::default()))
}

fn our_route(vip: IpAddr, loopback: u32) -> RouteMessage {
    let mut route = route_to(vip);
    route.header.table = TABLE_LOCAL;
    route.header.protocol = RTPROT_ETCDHA;
    route.header.kind = RouteType::Local;
    // IPv6 has no scopes of routes.
    if vip.is_ipv4() {
        route.header.scope = RouteScope::Host;
    }
    route.attributes.push(RouteAttribute::Oif(loopback));
    route
}

fn route_to(address: IpAddr) -> RouteMessage {
    let mut route = RouteMessage::default();
    route.header.address_family = family_of(address);
    route.header.destination_prefix_length = prefix_of(address);
    route.attributes = vec![RouteAttribute::Destination(address.into())];
    route
}

/// Reads a route of a dump or of a notification. Returns `None` for other tables and for routes to
/// whole networks.
///
/// # Errors
/// The message is malformed.
pub fn read_local(message: Message<'_>) -> Result<Option<LocalRoute>, Malformed> {
    let header = RouteHeader::parse(message.body)?;
    if header.table != TABLE_LOCAL || header.kind != RouteType::Local {
        return Ok(None);
    }
    let (mut destination, mut source, mut link) = (None, None, 0);
    for attribute in route_attributes(message, &header)? {
        match attribute {
            RouteAttribute::Destination(address) => destination = ip_of(&address),
            RouteAttribute::PrefSource(address) => source = ip_of(&address),
            RouteAttribute::Oif(index) => link = index,
            _ => {}
        }
    }
    let destination = destination.filter(|it| header.destination_prefix_length == prefix_of(*it));
    Ok(destination.map(|destination| LocalRoute {
        destination,
        source,
        protocol: header.protocol,
        link,
    }))
}

/// Reads the source address from the response to `get_route`.
///
/// # Errors
/// The message is malformed.
pub fn read_source(message: Message<'_>) -> Result<Option<IpAddr>, Malformed> {
    let header = RouteHeader::parse(message.body)?;
    let attributes = route_attributes(message, &header)?;
    Ok(attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::PrefSource(address) => ip_of(address),
        _ => None,
    }))
}

/// Reads the index and the name of a link.
///
/// # Errors
/// The message is malformed.
pub fn read_link(message: Message<'_>) -> Result<(u32, String), Malformed> {
    let header = LinkHeader::parse(message.body)?;
    for attribute in readable_attributes(message, LINK_HEADER, header.interface_family)? {
        if let LinkAttribute::IfName(name) = attribute {
            return Ok((header.index, name));
        }
    }
    Err(Malformed::Missing("name of the link"))
}

/// Reads an IP address of a link, its prefix length, and the link's index. Returns `None` for an
/// address of another protocol.
///
/// # Errors
/// The message is malformed.
pub fn read_address(message: Message<'_>) -> Result<Option<(IpAddr, u8, u32)>, Malformed> {
    let header = AddressHeader::parse(message.body)?;
    let mut found = None;
    for attribute in readable_attributes(message, ADDRESS_HEADER, header.family)? {
        // On a point-to-point link, `Address` is the peer's address and `Local` is ours.
        match attribute {
            AddressAttribute::Local(address) => found = Some(address),
            AddressAttribute::Address(address) => found = found.or(Some(address)),
            _ => {}
        }
    }
    Ok(found.map(|address| (address, header.prefix_len, header.index)))
}

fn route_attributes(
    message: Message<'_>,
    header: &RouteHeader,
) -> Result<Vec<RouteAttribute>, Malformed> {
    let context = (header.address_family, RouteLwEncapType::None);
    readable_attributes(message, ROUTE_HEADER, context)
}

/// Parses the attributes one by one. The library's parser of a whole message fails if any of them
/// does, so that an alias in Latin-1 on somebody else's link would stop the front end.
fn readable_attributes<'a, T, Context: Copy>(
    message: Message<'a>,
    header: usize,
    context: Context,
) -> Result<Vec<T>, Malformed>
where
    T: ParseableParametrized<NlaBuffer<'a>, Context>,
{
    let all = NlasIterator::new(message.after_header(header)?)?;
    let readable = all.filter_map(|attribute| T::parse_with_param(&attribute, context).ok());
    Ok(readable.collect())
}

fn ip_of(address: &RouteAddress) -> Option<IpAddr> {
    match *address {
        RouteAddress::Inet(ip) => Some(ip.into()),
        RouteAddress::Inet6(ip) => Some(ip.into()),
        _ => None,
    }
}

fn family_of(ip: IpAddr) -> AddressFamily {
    match ip {
        IpAddr::V4(_) => AddressFamily::Inet,
        IpAddr::V6(_) => AddressFamily::Inet6,
    }
}

fn prefix_of(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 32 } else { 128 }
}
