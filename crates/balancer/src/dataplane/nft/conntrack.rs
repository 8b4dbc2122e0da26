//! Lists, looks up and deletes the conntrack entries of translated (DNAT) connections.

use std::net::{IpAddr, SocketAddr};

use etcdha_model::ServiceKey;

use super::expression::family_of;
use super::{CONNTRACK, attributes, header};
use crate::dataplane::netlink::{Attribute, Attributes, Malformed, Message, Request};

/// `IPCTNL_MSG_CT_GET` and `_DELETE`.
const GET: u16 = 1;
const DELETE: u16 = 2;
/// `CTA_*`.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const PROTOCOL_STATE: u16 = 4;
const ID: u16 = 12;
const ZONE: u16 = 18;
const TCP: u8 = 6;

/// A tracked connection to a virtual service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flow {
    /// The client's address.
    pub client: SocketAddr,
    /// The original destination.
    pub service: ServiceKey,
    /// The real server, which is the source of the replies.
    pub server: SocketAddr,
    /// True unless it is closing or closed.
    pub is_active: bool,
    /// The attributes that identify it to the kernel, as received.
    identity: Vec<(u16, Vec<u8>)>,
}

/// `conntrack -L`, for the address family of `family`.
pub(super) fn list(family: IpAddr) -> Request {
    Request {
        kind: CONNTRACK << 8 | GET,
        flags: 0,
        body: header(family_of(family), 0),
    }
}

/// `conntrack -G`: the connection from `client` to `service`.
pub(super) fn find(client: SocketAddr, service: ServiceKey) -> Request {
    let (source, destination) = match client {
        SocketAddr::V4(_) => (1, 2),
        SocketAddr::V6(_) => (3, 4),
    };
    let body = header(family_of(service.vip), 0).nested(ORIGINAL, |it| {
        it.nested(1, |it| {
            it.ip(source, client.ip()).ip(destination, service.vip)
        })
        .nested(2, |it| {
            it.u8(1, TCP).be16(2, client.port()).be16(3, service.port)
        })
    });
    Request {
        kind: CONNTRACK << 8 | GET,
        flags: 0,
        body,
    }
}

/// `conntrack -D`, of exactly this connection.
pub(super) fn delete(flow: &Flow) -> Request {
    let body = header(family_of(flow.service.vip), 0);
    Request {
        kind: CONNTRACK << 8 | DELETE,
        flags: 0,
        body: flow
            .identity
            .iter()
            .fold(body, |body, (kind, value)| match *kind {
                // The kernel requires nested attributes to be flagged as such.
                ORIGINAL => body.nested(ORIGINAL, |it| it.raw(value)),
                kind => body.bytes(kind, value),
            }),
    }
}

/// Reads a connection of a dump. Returns `None` if it is not TCP.
///
/// # Errors
/// The message is malformed.
pub fn read_flow(message: Message<'_>) -> Result<Option<Flow>, Malformed> {
    let attributes = attributes(message)?;
    let original = attributes.require(ORIGINAL, "original direction")?;
    let reply = attributes.require(REPLY, "reply direction")?;
    // Source and destination of the original direction, and source of the reply direction.
    let (Some(client), Some(service), Some(server)) = (
        read_endpoint(original.nested(), true)?,
        read_endpoint(original.nested(), false)?,
        read_endpoint(reply.nested(), true)?,
    ) else {
        return Ok(None);
    };
    let mut identity = Vec::new();
    for kind in [ORIGINAL, ID, ZONE] {
        let part = attributes.find(kind)?;
        identity.extend(part.map(|part| (kind, part.data.to_vec())));
    }
    Ok(Some(Flow {
        client,
        service: ServiceKey {
            vip: service.ip(),
            port: service.port(),
        },
        server,
        is_active: is_active(attributes)?,
        identity,
    }))
}

/// A connection is active if its state (`CTA_PROTOINFO_TCP`, `CTA_PROTOINFO_TCP_STATE`) is between
/// `TCP_CONNTRACK_SYN_SENT` and `TCP_CONNTRACK_CLOSE_WAIT`, inclusive.
fn is_active(attributes: Attributes<'_>) -> Result<bool, Malformed> {
    let Some(info) = attributes.find(PROTOCOL_STATE)? else {
        return Ok(false);
    };
    let Some(tcp) = info.nested().find(1)? else {
        return Ok(false);
    };
    let state = tcp.nested().value(1, Attribute::u8)?;
    Ok(state.is_some_and(|state| (1..=5).contains(&state)))
}

/// Reads the source or the destination of a tuple (`CTA_TUPLE_IP`, `CTA_TUPLE_PROTO`).
fn read_endpoint(tuple: Attributes<'_>, source: bool) -> Result<Option<SocketAddr>, Malformed> {
    let protocol = tuple.require(2, "protocol")?.nested();
    if protocol.value(1, Attribute::u8)? != Some(TCP) {
        return Ok(None);
    }
    let [ipv4, ipv6, port] = if source { [1, 3, 2] } else { [2, 4, 3] };
    let addresses = tuple.require(1, "addresses")?.nested();
    let ip = match addresses.value(ipv4, Attribute::ip)? {
        Some(ip) => Some(ip),
        None => addresses.value(ipv6, Attribute::ip)?,
    };
    let port = protocol.require(port, "port")?.be16()?;
    Ok(ip.map(|ip| SocketAddr::new(ip, port)))
}
